// Sends every call outside the session stream with one field after the other at the ends of its range. The caller may
// do everything, so that no value stops at a permission check. HTTP and gRPC share the handlers, but only JSON can carry
// half a surrogate pair.
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createFileRegistry, fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { expect } from 'chai';
import { feature } from '#support/features/feature.js';
import { ROOT } from '#support/project-root.js';

const NUMBERS = [-1n, 0n, 1_000n, ...[31n, 32n, 53n, 63n, 64n].flatMap((bits) => [2n ** bits - 1n, 2n ** bits])];
const TEXTS = ['', '\0', '\ud800', 'NULL', '*[%_\\"{,}', '"'.repeat(256), '\\'.repeat(1_024), '€'.repeat(341)];
const POSITIONS = ['\0', 'a\0b\u0001', 'a\0b\u0002x', `a\0b\u0002${'9'.repeat(40)}`, `a\0${'€'.repeat(9_000)}`];
const DATES = ['0001-01-01T00:00:00Z', '1970-01-01T00:00:00Z', '9999-12-31T23:59:59.999999999Z'];

/** A lock of the caller, under which it has begun an attempt. */
interface Own {
  readonly name: string;
  readonly key: string;
  readonly attempt: { namespace: string; key: string; leaseId: string; token: number };
}

const namespace = 'false';
const [result, failure] = [{ json: '1' }, { message: 'no', json: '1' }];
const page = { pageSize: 1, pageToken: '' };
const locks = ({ name, key }: Own): object[] =>
  [
    { names: [name] },
    { sharedNames: [`${name}/shared`] },
    { permit: { name, of: 2, resizable: true } },
    { permit: { name: `${name}/weighted`, weight: 2, capacity: 2 } },
  ].map((kind) => ({ ...kind, namespace, key }));
const resource = ({ name }: Own): object => ({ namespace, name });
const record = (): object => ({
  ...{ namespace, key: randomUUID(), state: 4, fingerprint: 'a', leaseId: randomUUID(), token: 1, clientName: 'a' },
  ...{ begunAt: new Date(), finishedAt: new Date(), result, exitCode: 1, keepMs: 60_000, maySettle: true },
});

/** Valid requests of each method, which together have all its fields. */
const REQUESTS: Readonly<Record<string, (own: Own) => readonly object[]>> = {
  Acquire: () => {
    const [exclusive, ...others] = locks({ name: randomUUID(), key: randomUUID() } as Own);
    const times = { ttlMs: 60_000, waitMs: 1, waitedMs: 1, maxHoldMs: 60_000, holdLeastMs: 1 };
    return [{ ...exclusive, ...times, clientName: 'a', value: 'a', reportWaiting: true }, ...others];
  },
  Extend: (own) => locks(own).map((lock) => ({ ...lock, ttlMs: 60_000 })),
  Move: (own) => locks(own).map((lock) => ({ ...lock, ttlMs: 60_000, newKey: randomUUID(), token: own.attempt.token })),
  Release: (own) => locks(own).map((lock) => ({ ...lock, lost: true })),
  BatchLocks: (own) => [{ extensions: [{ ...locks(own)[0], ttlMs: 60_000 }], releases: [locks(own)[2]] }],
  GetHolders: (own) => [resource(own)],
  Watch: (own) => [
    { ...resource(own), progress: true, lockOnly: true },
    { namePrefix: 'a' },
    { leases: { namePrefix: 'a', allNamespaces: true } },
  ],
  Begin: ({ attempt }) => [{ attempt, fingerprint: 'a', clientName: 'a', takeOver: true, keepMs: 60_000 }],
  BeginRerun: ({ attempt }) => [{ attempt, clientName: 'a', takeOver: true }],
  Complete: ({ attempt }) => [
    { attempt, result },
    { attempt, result: { missing: 'a' } },
  ],
  Fail: ({ attempt }) => [{ attempt, failure }],
  Settle: ({ attempt }) => [
    { attempt, done: result, clientName: 'a' },
    { attempt, notDone: {} },
  ],
  Get: ({ key }) => [{ namespace, key, reusedBy: 'a' }],
  Batch: ({ attempt, key }) => [{ calls: [{ get: { namespace, key } }, { fail: { attempt } }] }],
  Import: () => [{ intents: [record()] }],
  List: () => [{ namespace: '', keyPrefix: '', unfinished: false, ...page }],
  Export: () => [{ pageToken: '' }],
  GetTicks: () => [{ cron: '0 0 29 2 *', timeZone: 'Europe/Berlin', atMs: 1 }],
  DeclareJob: () => [
    { namespace, name: 'a', cron: '0 0 29 2 *', timeZone: 'Europe/Berlin', sinceMs: 1 },
    { namespace, name: 'b', everyMs: 1_000, startedForMs: 1 },
  ],
  RetireJob: () => [{ namespace, name: 'b' }],
  RevokeLease: (own) => [{ ...resource(own), now: false }],
  RevokeHolder: (own) => [{ ...resource(own), leaseId: own.attempt.leaseId, token: own.attempt.token, now: true }],
  ForgetResource: (own) => [{ ...resource(own), always: false }],
  ResetNode: () => [{ nodeId: 'none' }],
  ReplaceNode: () => [{ nodeId: 'none' }],
  ReconfigureCluster: () => [{ without: ['none'] }],
  // These come last, because they show what the other calls have left behind.
  ExplainResource: (own) => [resource(own)],
  ListLeases: () => [{ namespace: '', namePrefix: '', ...page }],
  ListJobs: () => [{ namespace: '', name: '', namePrefix: '', pageToken: '' }],
  ListSessions: () => [page],
  ListWaits: () => [{ mostWaitersFirst: true }],
  GetOverview: () => [{}],
  Diagnose: () => [{ allowPartial: true }],
};

const METHODS = [
  ...createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync(join(ROOT, 'proto/gen/holdfast.binpb')))),
]
  .flatMap((type) => (type.kind === 'service' && type.typeName.startsWith('holdfast.') ? type.methods : []))
  .filter(({ name }) => name !== 'Session');

/** Returns the paths of a request's values. */
function pathsIn(value: unknown): string[][] {
  if (typeof value !== 'object' || value instanceof Date) return [[]];
  return Object.entries(value ?? {}).flatMap(([key, inner]) => pathsIn(inner).map((path) => [key, ...path]));
}

/** Returns copies of `value` with each extreme at `path`. */
function extremesAt(value: unknown, [key, ...rest]: readonly string[]): readonly unknown[] {
  if (key === undefined) {
    if (typeof value === 'string') return [...TEXTS, 'x'.repeat(60_000)];
    return typeof value === 'number' ? NUMBERS.map(String) : value instanceof Date ? DATES : [!value];
  }
  const tokens = key === 'pageToken' ? POSITIONS.map((text) => Buffer.from(text).toString('base64url')) : [];
  const inner = [...extremesAt((value as Record<string, unknown>)[key], rest), ...tokens];
  return inner.map((each) => Object.assign(Array.isArray(value) ? [] : {}, value, { [key]: each }));
}

feature(
  'false fields',
  (deployment) => {
    /** Makes a call, and returns its status and body. Of a watch, reads the first message. */
    async function call(replica: number, name: string, request: unknown): Promise<{ status: number; text: string }> {
      const { parent } = METHODS.find((method) => method.name === name) ?? expect.fail(name);
      const json = Buffer.from(JSON.stringify(request));
      const envelope = Buffer.alloc(name === 'Watch' ? 5 : 0);
      if (name === 'Watch') envelope.writeUInt32BE(json.length, 1);
      const response = await fetch(`${deployment.replica(replica).httpUrl}/${parent.typeName}/${name}`, {
        method: 'POST',
        headers: { 'content-type': name === 'Watch' ? 'application/connect+json' : 'application/json' },
        body: Buffer.concat([envelope, json]),
      });
      if (name !== 'Watch') return { status: response.status, text: await response.text() };
      for await (const chunk of response.body ?? [])
        return { status: response.status, text: String(Buffer.from(chunk)) };
      return expect.fail('the watch sent nothing');
    }

    async function succeed(replica: number, name: string, request: object) {
      const { status, text } = await call(replica, name, request);
      expect(status, `${name}: ${text}`).to.equal(200);
      return JSON.parse(text);
    }

    async function begin(space: string, method?: string): Promise<Own> {
      const key = method === 'BeginRerun' ? `holdfast-job/${randomUUID()}@8000000000000` : randomUUID();
      const name = `intent:${key}`;
      const { leaseId, token } = await succeed(0, 'Acquire', { namespace: space, names: [name], key, ttlMs: 60_000 });
      const attempt = { namespace: space, key, leaseId, token: Number(token) };
      await succeed(1, 'Begin', { attempt });
      return { name, key, attempt };
    }

    /** Another team's calls, which share the store's batches with the false ones. */
    async function workHonestly(): Promise<void> {
      const { attempt, key, name } = await begin('honest');
      const lock = { namespace: 'honest', names: [name], key };
      await succeed(1, 'Extend', lock);
      expect(await succeed(1, 'Complete', { attempt, result })).to.deep.equal({ recorded: true });
      await succeed(1, 'Release', lock);
    }

    it('are tried for every field', async () => {
      const own = await begin(namespace);
      for (const { input, name } of METHODS) {
        const tried = REQUESTS[name]?.(own).flatMap(Object.keys) ?? [];
        expect(tried, name).to.include.members(input.fields.map(({ jsonName }) => jsonName));
      }
    });

    for (const [name, requestsOf] of Object.entries(REQUESTS)) {
      it(`of ${name} fail no other call, and are no fault of the server or the store`, async () => {
        const own = await begin(namespace, name);
        for (const [index, request] of requestsOf(own).entries()) {
          const vary = async (path: readonly string[], at: number): Promise<unknown> =>
            // Each variant gets a new name or attempt, so that the store does not refuse it as a repetition.
            extremesAt(requestsOf('attempt' in request ? await begin(namespace, name) : own)[index], path)[at];
          const variants = await Promise.all(
            pathsIn(request).flatMap((path) => extremesAt(request, path).map((_, at) => vary(path, at))),
          );
          const calls = Promise.all([request, ...variants].map((each) => call(1, name, each)));
          const [answers] = await Promise.all([calls, workHonestly()]);
          expect(answers[0]?.text, 'the valid request').to.not.match(
            /MESSAGE_UNDECODABLE|"field":"(?!node_id|without)/,
          );
          const faults = answers.filter(({ text }) => /"(INTERNAL|STORE_UNAVAILABLE)"/.test(text));
          expect(faults).to.deep.equal([]);
        }
        const events = deployment.servers.flatMap(({ logs }) => logs.map(({ event }) => event));
        expect(events).to.not.include('defect').and.not.include('store_unavailable');
        expect(deployment.running).to.deep.equal(deployment.servers);
      });
    }
  },
  { serverArgs: () => ['--max-name-bytes', '1024'] },
);
