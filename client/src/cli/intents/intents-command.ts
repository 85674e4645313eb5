import { HoldfastError, InProgressError, WaitTimeoutError } from '../../index.js';
import { leaseName } from '../../once/once.js';
import type { ServerIntent } from '../../transport/intent-calls.js';
import type { Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import { withRecords } from '../open-session.js';
import { escaped } from '../output/escape.js';
import { type Column, TextTable } from '../output/text-table.js';

type IntentsOptions = ServerOptions & Readonly<{ prefix: string; allNamespaces: boolean; unfinished: boolean }>;
/** `result` is JSON text, or `undefined` if nothing was done. */
type SettleOptions = ServerOptions & { readonly key: string; readonly result: string | undefined };

const DEFAULT_NAMESPACE = 'default';

const NAMESPACE: Column<ServerIntent> = {
  head: 'NAMESPACE',
  cell: ({ namespace }) => escaped(namespace),
  align: 'left',
};
const COLUMNS: readonly Column<ServerIntent>[] = [
  { head: 'KEY', cell: ({ key }) => escaped(key), align: 'left' },
  { head: 'STATE', cell: ({ state }) => stateText(state), align: 'left' },
  { head: 'BEGUN', cell: ({ begunAt }) => begunAt.toISOString(), align: 'left' },
  { head: 'ENDED', cell: ({ finishedAt }) => finishedAt?.toISOString() ?? '', align: 'left' },
  { head: 'BY', cell: ({ clientName }) => escaped(clientName), align: 'left' },
  { head: 'EXIT', cell: ({ exitCode }) => String(exitCode ?? ''), align: 'right' },
];

/** Runs `holdfast intents`: prints idempotency records as a table or one JSON array. */
export async function intentsCommand(options: IntentsOptions, { json, output }: Io): Promise<void> {
  const { allNamespaces, namespace = DEFAULT_NAMESPACE, prefix: keyPrefix, unfinished } = options;
  const query = { namespace: allNamespaces ? '' : namespace, keyPrefix, unfinished };
  const format = json ? jsonArray() : textTable(allNamespaces);
  await withRecords(options, async (_client, records) => {
    for await (const page of records.list(query)) if (page.length > 0) output.write(format.page(page));
  });
  output.write(format.end());
}

interface Format {
  page(intents: readonly ServerIntent[]): string;
  end(): string;
}

function textTable(withNamespaces: boolean): Format {
  const table = new TextTable<ServerIntent>([...(withNamespaces ? [NAMESPACE] : []), ...COLUMNS]);
  let end = 'no intents\n';
  return {
    page: (intents) => {
      end = '';
      return `${table.lines(intents).join('\n')}\n`;
    },
    end: () => end,
  };
}

/** Streams all pages as one JSON array. */
function jsonArray(): Format {
  let before = '[\n';
  let end = '[]\n';
  return {
    page: (intents) => {
      const text = `${before}${intents.map(jsonOf).join(',\n')}`;
      before = ',\n';
      end = '\n]\n';
      return text;
    },
    end: () => end,
  };
}

/**
 * Runs `holdfast intents settle`, with which an operator records whether the work of an interrupted `once` call was
 * done. Holds the idempotency key's lease meanwhile, so that no attempt at the work runs concurrently.
 */
export async function settleCommand(options: SettleOptions, { json, output }: Io): Promise<void> {
  const { key, result, namespace = DEFAULT_NAMESPACE } = options;
  const message = await withRecords(options, async (client, records) => {
    // The lease name of a long key is a hash. The server needs the key to check permissions, so it goes in the value.
    const name = leaseName(key);
    const lease = await client
      .acquire(name, { waitMs: 0, value: name.endsWith(key) ? undefined : key })
      .catch((error: unknown) => {
        if (!(error instanceof WaitTimeoutError)) throw error;
        throw new InProgressError(`${key} is in progress: ${error.message}`, { cause: error });
      });
    const attempt = { namespace, key, attemptId: lease.id, token: lease.token };
    // `before` is the key's record as it was before this call.
    const { settled, before } = await records.settle(
      attempt,
      client.name,
      result === undefined ? undefined : { json: result },
    );
    await lease.release();
    if (settled)
      return `${key} is settled: ${result === undefined ? 'not done, so the next attempt runs' : 'it was done'}`;
    const why = before === undefined ? 'no record exists' : `it has ended already: ${stateText(before.state)}`;
    throw new HoldfastError('REFUSED', `${key} cannot be settled: ${why}`, false);
  });
  output.write(json ? `${JSON.stringify({ message })}\n` : `${message}\n`);
}

function stateText(state: ServerIntent['state']): string {
  return state.replace('_', ' ');
}

/** Formats a record for `--json`. Tokens are strings because JSON parsers round large numbers. */
function jsonOf(intent: ServerIntent): string {
  const { namespace, key, state, begunAt, finishedAt, clientName, leaseId, token, fingerprint } = intent;
  const common = { namespace, key, state, begunAt, finishedAt, clientName, leaseId, token: String(token), fingerprint };
  return JSON.stringify({ ...common, exitCode: intent.exitCode });
}
