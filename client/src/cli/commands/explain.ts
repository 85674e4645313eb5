import { type Definition, defineCommand } from '../args/definition.js';
import { readName } from '../args/names.js';

export const explain: Definition = defineCommand({
  name: 'explain',
  description: 'Show the holders, expiry and waiters of a resource, and how to free it.',
  argument: ['<name>', 'The resource.'],
  read: ({ argument, server }) => ({ name: readName('the resource', argument), ...server() }),
  run: async (options, io) => (await import('../explain/explain-command.js')).explainCommand(options, io),
});
