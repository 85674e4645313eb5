import { type Definition, defineCommand } from '../args/definition.js';
import { requireYes } from '../args/usage-error.js';
import { HOUR_MS, readDuration } from '../duration.js';

const MAX_WAIT_MS = 48 * HOUR_MS;
const NODE = ['<id>', 'The logical name of the node, as in ls --nodes.'] as const;

const init: Definition = defineCommand({
  name: 'init',
  description:
    'Initialise a new Redis quorum, skipping the initial quarantine. Refused unless all nodes answer and all are empty.',
  read: ({ server }) => ({ order: { kind: 'init' } as const, ...server() }),
  run: async (options, io) => (await import('../actions/admin-command.js')).adminCommand(options, io),
});

const replace: Definition = defineCommand({
  name: 'replace',
  description:
    'Replace a node with the Redis instance now at its configured address. ' +
    'The new node votes after its quarantine.',
  argument: NODE,
  read: ({ argument: nodeId, server }) => ({ order: { kind: 'replace', nodeId } as const, ...server() }),
  run: async (options, io) => (await import('../actions/admin-command.js')).adminCommand(options, io),
});

const reconfigure: Definition = defineCommand({
  name: 'reconfigure',
  description:
    'Apply the configuration of this server to the cluster: nodes, window, clock drift and key template. ' +
    'Servers with a different configuration stop granting leases.',
  flags: { '--without <ids>': 'Comma-separated nodes to remove. Drop them from --redis-nodes afterwards.' },
  read: ({ flags, server }) => {
    const without = (flags.without ?? '').split(',').flatMap((id) => id.trim() || []);
    return { order: { kind: 'reconfigure', without } as const, ...server() };
  },
  run: async (options, io) => (await import('../actions/admin-command.js')).adminCommand(options, io),
});

const reset: Definition = defineCommand({
  name: 'reset',
  description: 'Reset the metadata of a node and quarantine it, as after data loss. Its locks are kept.',
  argument: NODE,
  flags: { '--yes': 'Confirm that the node cannot vote during its quarantine.' },
  read: ({ argument: nodeId, flags, server }) => {
    requireYes(flags.yes, `admin node reset takes the vote of ${nodeId} away until its quarantine is over`);
    return { order: { kind: 'reset', nodeId } as const, ...server() };
  },
  run: async (options, io) => (await import('../actions/admin-command.js')).adminCommand(options, io),
});

const wait: Definition = defineCommand({
  name: 'wait',
  description: 'Wait until one Redis node can restart without losing a lease.',
  flags: {
    '--settle <duration>': {
      help: 'How long all nodes must have voted: at least the longest TTL in use.',
      default: '1m',
    },
    '--timeout <duration>': { help: 'How long to wait before exiting with 69.', default: '10m' },
  },
  read: ({ flags, server }) => {
    const settleMs = readDuration('--settle', flags.settle, 0, MAX_WAIT_MS);
    return { settleMs, timeoutMs: readDuration('--timeout', flags.timeout, settleMs, MAX_WAIT_MS), ...server() };
  },
  run: async (options, io) => (await import('../actions/wait-command.js')).waitCommand(options, io),
});

const node: Definition = { name: 'node', description: 'Manage one node.', subcommands: [reset] };

/** A node is one Redis instance. One that may have lost data is quarantined: it does not vote on grants for a while. */
export const admin: Definition = {
  name: 'admin',
  description: 'Manage the nodes of the store.',
  subcommands: [init, replace, reconfigure, node, wait],
};
