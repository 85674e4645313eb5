import { HoldfastError } from '../../errors.js';
import { SystemClock } from '../../runtime/system-clock.js';
import type { Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import type { ListedNode } from '../calls/admin-calls.js';
import { type AdminCommand, type AdminResult, listNodes, sendAdminCommand } from '../calls/admin-calls.js';
import { roughDuration } from '../duration.js';
import { runningKeyHint, runningKeyLock } from '../explain/related-leases.js';
import { firstServer } from '../first-server.js';
import { escaped } from '../output/escape.js';
import { nodeState, problemLines, quorumLines } from '../output/quorum.js';
import { type Column, TextTable } from '../output/text-table.js';

type AdminOptions = ServerOptions & { readonly order: AdminCommand };

/** Runs `holdfast ls --nodes`: prints the store's nodes as a table or one JSON object. */
export async function nodesCommand(options: ServerOptions, { json, output }: Io): Promise<void> {
  const clock = new SystemClock();
  const store = await firstServer(options, (server) => listNodes(server, clock.wallMs() + options.connectTimeoutMs));
  const { generation, nodes, problem, quorum } = store;
  if (json) {
    output.write(`${JSON.stringify({ quorum, generation, problem, nodes }, null, 2)}\n`);
    return;
  }
  // The generation rises with each change of the store's nodes or settings, and is 0 if the store has none.
  const members = generation === 0 ? '' : `; generation ${generation} of the members`;
  const verdict = quorumLines(store).map((line) => `${line}${members}`);
  output.write([...nodeLines(nodes), ...verdict, ...problemLines(store), ''].join('\n'));
}

/** Sends an admin command and prints the result. */
export async function adminCommand(options: AdminOptions, { json, output }: Io): Promise<void> {
  const clock = new SystemClock();
  // `order` is the operator's command, such as `revoke`, with its arguments.
  const { order, namespace = '', connectTimeoutMs } = options;
  const done = await firstServer(options, (server) =>
    sendAdminCommand(server, order, namespace, clock.wallMs() + connectTimeoutMs),
  ).catch(async (error: unknown) => {
    if (order.kind === 'revoke' && error instanceof HoldfastError && error.code === 'REFUSED') {
      const lock = await runningKeyLock(options, order.name);
      if (lock !== undefined) error.message += `; ${runningKeyHint('revoke', lock, namespace)}`;
    }
    throw error;
  });
  output.write(json ? `${JSON.stringify(resultJson(done))}\n` : `${escaped(done.message)}\n`);
}

/**
 * Formats a result for `--json`. `token` is that of a revoked lease, and `nextToken` is the lowest that a later lease
 * can have. Tokens are strings because JSON parsers round large numbers.
 */
function resultJson({ message, token, nextToken, freeWithinMs }: AdminResult): object {
  return {
    message,
    ...(token !== undefined && { token: String(token), nextToken: String(nextToken ?? token + 1n) }),
    ...(freeWithinMs !== undefined && { freeWithinMs: Number(freeWithinMs) }),
  };
}

/**
 * A node that may have lost data is quarantined, and does not vote on grants for `quarantineLeftMs`. `memory` is not a
 * size, but a random id of the data on the node, which changes after a restart, a wipe or a clock jump.
 */
const COLUMNS: readonly Column<ListedNode>[] = [
  { head: 'NODE', cell: ({ node }) => node, align: 'left' },
  { head: 'ADDRESS', cell: ({ address }) => address, align: 'left' },
  { head: 'STATE', cell: nodeState, align: 'left' },
  { head: 'VOTES IN', cell: ({ quarantineLeftMs: ms }) => (ms === undefined ? '' : roughDuration(ms)), align: 'right' },
  { head: 'VERSION', cell: ({ version }) => version, align: 'left' },
  { head: 'CLOCK', cell: ({ clockOffsetMs: ms }) => (ms === undefined ? '' : offsetText(ms)), align: 'right' },
  { head: 'ROUND TRIP', cell: ({ roundTripMs: ms }) => (ms === undefined ? '' : `${ms.toFixed(1)}ms`), align: 'right' },
  { head: 'TAG', cell: ({ memory }) => memory, align: 'left' },
  { head: 'DETAIL', cell: ({ detail }) => detail, align: 'left' },
];

/** Formats nodes as a text table. */
function nodeLines(nodes: readonly ListedNode[]): readonly string[] {
  return new TextTable(COLUMNS).lines(nodes);
}

/** `+0.3ms`, `-12.0ms` */
function offsetText(ms: number): string {
  return `${ms < 0 ? '' : '+'}${ms.toFixed(1)}ms`;
}
