// The Lua scripts that ping a Redis node and manage its membership: the codec of each, and how they are run.
import { type ClusterRecord, tagsOf } from '../../coordinator/members/cluster-record.js';
import type {
  ClusterConfiguration,
  ControlCommand,
  ControlOutcome,
  ControlReply,
  NodeReplyStatus,
} from '../../coordinator/nodes/redis-node.js';
import type { Outcome } from '../connection.js';
import { shownKey } from '../node-keys.js';
import { type Details, readControlReply } from './reply.js';

/** Serialises the membership record for a Redis node. The two numbers that Lua scripts compare precede the JSON. */
export function recordText(record: ClusterRecord): string {
  return `${record.foundedUs} ${record.generation} ${JSON.stringify(record)}`;
}

/** Parses a stored record. Throws on malformed JSON. */
export function readRecord(text: string): ClusterRecord | undefined {
  return text === '' ? undefined : (JSON.parse(text.slice(text.indexOf('{'))) as ClusterRecord);
}

/** The configuration as servers of release 0.1.0 keep it. */
export function configurationText({ hash, generation }: ClusterConfiguration): string {
  return `${hash}/${generation}`;
}

type ControlKind = ControlCommand['kind'];

/** The codec of a control script, which takes plain arguments and replies `[status, ...details]`. */
interface ControlScript<K extends ControlKind> {
  readonly name: K;
  args(command: Extract<ControlCommand, { kind: K }>): readonly string[];
  outcome(details: Details): Extract<ControlOutcome, { kind: K }>;
}

/** The codec of a script that scans one page of keys per call. Its first argument and detail are cursors. */
interface PagedScript<K extends ControlKind> {
  readonly name: K;
  /** Combines the pages, each without its cursor. */
  outcome(pages: readonly (readonly string[])[]): Extract<ControlOutcome, { kind: K }>;
  /** Whether the scan can stop because further pages cannot change the outcome. */
  enough(pages: readonly (readonly string[])[]): boolean;
}

/** The codec of `lua/pulse.lua`, a ping. Its reply has only the Redis node's status, which includes its clock. */
const pulse: ControlScript<'pulse'> = {
  name: 'pulse',
  args: () => [],
  outcome: () => ({ kind: 'pulse' }),
};

/**
 * The codec of `lua/poll.lua`, with which a server regularly reads a Redis node's membership state. That state is the
 * cluster record (the agreed list of voting nodes) and the node's tag: a random id of its data, replaced whenever that
 * data may be incomplete. A node votes only while the record lists its tag. The tag is stored in the stamp, a key with
 * a TTL that each poll renews.
 */
const poll: ControlScript<'poll'> = {
  name: 'poll',
  args: ({ tag, maxTtlMs, server, sees, skipIfExpired, sentinels, ...group }) => [
    // Used only if the node has no valid tag.
    tag,
    String(Math.ceil(maxTtlMs)),
    // This server's id, and the voting nodes that it reaches. Other servers read that list as `seenByOthers`.
    server,
    sees.join(' '),
    // If set, an expired stamp is not restored and the reply's values are empty: a clock jump may have expired it.
    skipIfExpired === true ? '1' : '0',
    // For a group, the text by which the script recognises a record with this server's Sentinels.
    sentinels === undefined ? '' : `"sentinels":${JSON.stringify(sentinels)}`,
    String(group.confirmedUs ?? 0),
    String(group.confirmedWithinMs ?? ''),
    group.keyTemplate ?? '',
  ],
  outcome(details) {
    return {
      kind: 'poll',
      record: readRecord(details.text()),
      // The time until every lease that this node has accepted has expired.
      longestLeaseMs: details.number(),
      // A setting: the greatest `maxTtlMs` of the servers that may have leases. It bounds any lost lease.
      greatestTtlMs: details.number(),
      hasV1Servers: details.text() === 'yes',
      seenByOthers: details.text().split(' ').filter(Boolean),
      // Another database of this Redis that has a record of the same cluster. Its servers would not see these locks.
      otherDatabase: details.numberIfAny(),
      keyTemplate: details.text(),
      masksLeftMs: details.number(),
    };
  },
};

/** Gives the node's data a new tag, so that the node loses its vote as if it had lost that data. */
const retag: ControlScript<'retag'> = {
  name: 'retag',
  args: ({ tag }) => [tag],
  outcome: () => ({ kind: 'retag' }),
};

/**
 * Phase 1 of Paxos, by which the Redis nodes choose the next cluster record (the list of voting nodes). The node
 * promises to reject proposals below `number` and returns the last one that it accepted, or refuses and returns the
 * number that it has already promised (`above`). A node takes part only if it has the expected `stamp`, the ids of its
 * current record and of its data: a node that lost its data has forgotten its promises.
 */
const prepare: ControlScript<'prepare'> = {
  name: 'prepare',
  args: ({ stamp, number }) => [stamp, String(number)],
  outcome(details) {
    if (details.text() !== 'yes') return { kind: 'prepare', promised: false, above: details.numberIfAny() };
    const number = details.numberIfAny();
    const record = readRecord(details.text());
    const accepted = number === undefined || record === undefined ? undefined : { number, record };
    return { kind: 'prepare', promised: true, accepted };
  },
};

/** Phase 2: the node accepts the record unless it has promised a higher number. */
const accept: ControlScript<'accept'> = {
  name: 'accept',
  args: ({ stamp, number, record }) => [stamp, String(number), recordText(record)],
  outcome: (details) => ({ kind: 'accept', accepted: details.text() === 'yes' }),
};

/**
 * Stores a chosen record on a node, if it is newer than the node's and lists the node's tag (the id of its data). The
 * tags are padded with spaces, so that the script can search for a whole tag. Servers of release 0.1.0 ignore records,
 * and stop if the stored configuration, `earlier`, differs from their own.
 */
const install: ControlScript<'install'> = {
  name: 'install',
  args: ({ record, earlier }) => [
    recordText(record),
    record.key,
    ` ${tagsOf(record).join(' ')} `,
    configurationText(earlier),
  ],
  outcome: () => ({ kind: 'install' }),
};

/** The codec of `lua/copy.lua`, which runs one step of copying the locks to a quarantined node. */
const copy: ControlScript<'copy'> = {
  name: 'copy',
  args: ({ stamp, input }) => [stamp, JSON.stringify(input)],
  outcome: (details) => ({ ...JSON.parse(details.text()), kind: 'copy' }),
};

const EXAMPLES = 3;

/** The codec of `lua/census.lua`, which looks for keys of an earlier cluster before `holdfast admin init`. */
const census: PagedScript<'census'> = {
  name: 'census',
  outcome: (pages) => ({ kind: 'census', found: pages.flat().slice(0, EXAMPLES).map(shownKey) }),
  enough: (pages) => pages.flat().length >= EXAMPLES,
};

/**
 * The codec of `lua/reset.lua`, which makes a Redis node discard its membership and the highest token of each lock, as
 * data loss would. Each page reports how many keys it deleted.
 */
const reset: PagedScript<'reset'> = {
  name: 'reset',
  outcome: (pages) => ({ kind: 'reset', forgottenKeys: pages.flat().reduce((sum, count) => sum + Number(count), 0) }),
  enough: () => false,
};

/** The admin scripts that scan a node's keys, one page per call. */
export const PAGED_SCRIPTS = { census, reset } as const satisfies {
  readonly [K in ControlCommand['kind']]?: PagedScript<K>;
};

type PagedKind = keyof typeof PAGED_SCRIPTS;
type PlainKind = Exclude<ControlCommand['kind'], PagedKind>;

/** The ping and membership scripts, which take a single call. */
export const CONTROL_SCRIPTS: { readonly [K in PlainKind]: ControlScript<K> } = {
  pulse,
  poll,
  retag,
  prepare,
  accept,
  install,
  copy,
};

type RunScript = (name: ControlKind, args: readonly string[]) => Promise<Outcome>;

/** Runs a ping or membership command as a Lua script on one Redis node, with all pages of a scan. Never rejects. */
export async function runControlCommand(command: ControlCommand, run: RunScript): Promise<ControlReply> {
  try {
    switch (command.kind) {
      case 'census':
      case 'reset':
        return await runPaged(command.kind, run);
      default:
        return await runPlain(command.kind, command, run);
    }
  } catch (error) {
    const message = error instanceof Error ? error.message : String(error);
    return { kind: 'fault', fault: { kind: 'error', message: `had a protocol error: ${message}` } };
  }
}

async function runPlain<K extends PlainKind>(
  kind: K,
  command: Extract<ControlCommand, { kind: K }>,
  run: RunScript,
): Promise<ControlReply> {
  const script = CONTROL_SCRIPTS[kind];
  const outcome = await run(kind, script.args(command));
  if (outcome.kind === 'fault') return outcome;
  const { status, details } = readControlReply(outcome.reply);
  return { kind: 'done', status, outcome: script.outcome(details) };
}

/** A Redis scan starts and ends at cursor 0. */
const FIRST_CURSOR = '0';

async function runPaged(kind: PagedKind, run: RunScript): Promise<ControlReply> {
  const script = PAGED_SCRIPTS[kind];
  const pages: (readonly string[])[] = [];
  let cursor = FIRST_CURSOR;
  let latest: NodeReplyStatus;
  do {
    const outcome = await run(kind, [cursor]);
    if (outcome.kind === 'fault') return outcome;
    const { status, details } = readControlReply(outcome.reply);
    latest = status;
    // `details` reads the reply's values in order: first the next cursor, then the page.
    cursor = details.text();
    pages.push(details.rest());
  } while (cursor !== FIRST_CURSOR && !script.enough(pages));
  return { kind: 'done', status: latest, outcome: script.outcome(pages) };
}
