import type { Mutant } from '../mutant.js';

const FACTORY = 'acquire/request-factory';
const RESUMPTION = 'sessions/resumption';
const MOVED = 'sessions/moved-requests';
const OTHER_TEAM = 'changes nothing for a team whose names it may not acquire';

function trust(id: string, title: string, file: string, edit: readonly [string, string], test: string): Mutant {
  const [original, replacement] = edit;
  return { id: `trust-${id}`, title, edits: [{ file: `server/src/core/${file}.ts`, original, replacement }], test };
}

/** Mutants of the checks in server/src/core/sessions/README.md. Those for the stores are with theirs. */
export const TRUST_MUTANTS: readonly Mutant[] = [
  trust(
    'keep-held',
    'a withdrawn permission costs no lease',
    RESUMPTION,
    ["if (found.kind === 'found') this.#resumeHeld", 'if (false) this.#resumeHeld'],
    'keeps every kind of lease without the permission, and beyond all limits',
  ),
  trust(
    'keep-hold',
    'a withdrawn permission costs no minimum hold',
    MOVED,
    ["found.kind === 'found' ? found : this.#allowRetaking(session, claimed)", 'this.#allowRetaking(session, claimed)'],
    'keeps its own minimum hold without the permission and beyond its rate',
  ),
  {
    ...trust(
      'keep-release',
      'a withdrawn permission costs no release',
      RESUMPTION,
      ['attachment.unproven.set(requestId, search);', ''],
      'honours a release that arrives while the store is read',
    ),
    tests: ['test/unit/server/core/sessions/trust.test.ts'],
  },
  {
    ...trust(
      'held-contested',
      "a claim on another identity's name is read before it is adopted",
      RESUMPTION,
      [' && !isContested', ''],
      'is not adopted unread if another identity holds its lock',
    ),
    tests: ['test/unit/server/core/sessions/trust.test.ts'],
  },
  trust(
    'one-door',
    'a restarted request is admitted',
    RESUMPTION,
    [
      'this.#requests.readmit(reply.session, known, entry.request)',
      'this.#requests.restore(reply.session, known.id, entry.request, undefined)',
    ],
    OTHER_TEAM,
  ),
  trust(
    'restart-permission',
    'an unchanged request needs the permission to restart',
    FACTORY,
    ['const failure = this.checkPermission(session, keys, request.value);', 'const failure = undefined;'],
    'needs the permission again to restart an unchanged request',
  ),
  trust(
    'restart-limits',
    'only a request that was admitted skips the limits',
    FACTORY,
    ['if (isAdmitted) created.admittedKeys', 'created.admittedKeys'],
    'admits a request that was first listed as held',
  ),
  trust(
    'open-rate',
    'a listed request counts towards the rate',
    RESUMPTION,
    ['session.isArriving ? undefined : session.quota.request()', 'undefined'],
    'counts unknown requests towards the rate, unless the session brings them from another server',
  ),
  trust(
    'open-wait',
    'a request without a wait does not become a waiter',
    'model/lease-request',
    ['this.waitMs > 1 ? waitMs : 0', 'waitMs'],
    'does not turn a request without a wait into a waiter',
  ),
  trust(
    'held-read',
    'a lease on a forbidden name is read before it is restored',
    RESUMPTION,
    ['permission !== undefined && !isContested', '!isContested'],
    OTHER_TEAM,
  ),
  trust(
    'held-hash',
    "only the caller's hash proves a lease",
    'sessions/own-records',
    ['wholeLease(own, claimed)', 'wholeLease(lists.flat(), claimed)'],
    OTHER_TEAM,
  ),
  trust(
    'held-token',
    'a token that no store can hold is lost',
    RESUMPTION,
    ['entry.token > MAX_TOKEN', 'false'],
    'is lost with a token that no store can hold, and is not sent to the store',
  ),
  trust(
    'given-up-permission',
    'a minimum hold on a free name needs the permission',
    MOVED,
    ['this.requests.permissionFor(session, resources, request.value)', "{ kind: 'permitted' }"],
    OTHER_TEAM,
  ),
  trust(
    'given-up-rate',
    'a minimum hold on a free name counts towards the rate',
    MOVED,
    ['session.quota.request() !== undefined', 'false'],
    'takes free names no faster than its rate',
  ),
  trust(
    'message-hash',
    'a message about a session needs the hash of its secret',
    'core-context',
    ['session?.credentials.secretHash === secretHash ? session : undefined', 'session'],
    'frees no permit of that session',
  ),
  trust(
    'borrowed-id',
    "another identity's use of a session id locks nobody out",
    'sessions/sessions',
    ['? substitute : chosen', '? chosen : chosen'],
    OTHER_TEAM,
  ),
];
