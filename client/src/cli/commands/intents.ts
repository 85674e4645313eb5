import { compactJson } from '../../once/exact-json.js';
import { storedKey } from '../../once/key.js';
import { type Definition, defineCommand } from '../args/definition.js';
import { readName } from '../args/names.js';
import { UsageError } from '../args/usage-error.js';

const settle: Definition = defineCommand({
  name: 'settle',
  description: 'Resolve an unknown outcome. Fails while an attempt is running.',
  argument: ['<key>', 'The idempotency key.'],
  flags: {
    '--done <result>': 'Mark the work as done. Retries get this result (JSON or text).',
    '--not-done':
      'Mark the work as not done, so the next call runs it. Also clears a finished command of holdfast once.',
  },
  epilogue: `Example: holdfast intents settle report-2026-12-21 --done '{"exitCode":0}'`,
  read: ({ argument, flags: { done, notDone = false }, server }) => {
    if ((done === undefined) !== notDone) {
      throw new UsageError('outcome required: pass either --done RESULT or --not-done');
    }
    const key = readName('the key', argument && storedKey(argument));
    return { key, result: done === undefined ? undefined : jsonText(done), ...server() };
  },
  run: async (options, io) => (await import('../intents/intents-command.js')).settleCommand(options, io),
});

export const intents: Definition = defineCommand({
  name: 'intents',
  description: 'List the idempotency records on the server.',
  argument: ['[prefix]', 'Only keys that begin with this.', ''],
  flags: {
    '--all-namespaces': 'Records of every namespace.',
    '--unfinished': 'Only records that are in progress or have an unknown outcome.',
  },
  read: ({ argument: prefix, flags, server }) => {
    const { allNamespaces = false, unfinished = false } = flags;
    return { prefix, allNamespaces, unfinished, ...server() };
  },
  run: async (options, io) => (await import('../intents/intents-command.js')).intentsCommand(options, io),
  subcommands: [
    settle,
    defineTransfer('export', {
      description: 'Print every record of every namespace as JSON Lines, to move to another store. Stop writers first.',
    }),
    defineTransfer('import', {
      description: 'Add exported records. Never overwrites a record; unfinished ones become unknown.',
      argument: ['[file]', 'The output of intents export, or - for stdin.', '-'],
    }),
  ],
});

function defineTransfer(operation: 'export' | 'import', help: Omit<Definition, 'name'>): Definition {
  return defineCommand({
    name: operation,
    ...help,
    read: ({ argument: file = '-', isGiven, server }) => {
      if (!isGiven('unfinished') && !isGiven('namespace')) return { operation, file, ...server() };
      throw new UsageError(`intents ${operation} covers every record: remove --namespace and --unfinished`);
    },
    // The process must not exit before a slow reader has the whole export.
    run: async (options, io) => {
      process.exitCode = await (await import('../intents/transfer-command.js')).transferCommand(options, io);
    },
  });
}

/** Normalises JSON text, or encodes any other text as a JSON string. */
function jsonText(text: string): string {
  try {
    return compactJson(text);
  } catch {
    return JSON.stringify(text);
  }
}
