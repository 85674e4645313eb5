import { lines, type Mutant } from '../mutant.js';

const LIKE_REDIS = 'give the same replies and store the same keys';

/** Mutants of the model of a Redis node that the simulator uses. */
export const NODE_MODEL_MUTANTS: readonly Mutant[] = [
  {
    id: 'readers-model',
    title: 'readers exclude a writer (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: '  if (there !== undefined) return refuse(ctx, entry, there);',
        replacement: '  if (there !== undefined && !isShared(there)) return refuse(ctx, entry, there);',
      },
    ],
    test: LIKE_REDIS,
    firstSeed: 13,
  },
  {
    id: 'writers-model',
    title: 'a writer excludes readers (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: '  if (there !== undefined && !isShared(there)) return refuse(ctx, entry, there);',
        replacement: '',
      },
    ],
    test: LIKE_REDIS,
    firstSeed: 13,
  },
  {
    id: 'acquire-adopts-model',
    title: 'an acquire never adopts an existing value (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: lines("  if (mine !== undefined) return { kind: 'mine', hash: mine, token: tokenOf(there) };", ''),
        replacement: lines(
          '  if (mine !== undefined) {',
          '    ctx.keys.replace(key, entry.value);',
          "    return { kind: 'ok' };",
          '  }',
          '',
        ),
      },
    ],
    test: LIKE_REDIS,
    firstSeed: 1,
  },
  {
    id: 'adopt-owner-model',
    title: 'an adoption replaces only a presented value (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: lines(
          "  if (there !== entry.value && !entry.presented.some((value) => value === there)) return { kind: 'lost' };",
          '',
        ),
        replacement: '',
      },
    ],
    test: LIKE_REDIS,
    firstSeed: 12,
  },
  {
    id: 'adoption-swap-model',
    title: 'an adoption swaps the value (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: '    ctx.keys.replace(entry.key, entry.value);',
        replacement: '',
      },
    ],
    test: 'swaps the secret on a quorum, so the old secret’s server loses the lease (B4b)',
    firstSeed: 1,
  },
  {
    id: 'all-adopted-model',
    title: 'a multi-resource lease is adopted atomically (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: '!values.some((value) => isAt(ctx, key, value))',
        replacement: 'false',
      },
    ],
    test: 'of a multi-resource lock is atomic per node, and is completed key by key',
  },
  {
    id: 'all-or-none-model',
    title: 'a node grants all resources of a lease or none (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: '    for (const key of taken) rollBack(ctx, key, entry);',
        replacement: '',
      },
    ],
    test: 'leaves no key behind if one is held, even on a node that did not answer (S1)',
    firstSeed: 8,
  },
  {
    id: 'ballot-model',
    title: 'a node accepts only tokens above its ballot (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: "  if (ballot !== undefined && token <= ballot) return { kind: 'low', ballot };",
        replacement: '',
      },
    ],
    test: 'accepts rising tokens within its window, one holder at a time',
    firstSeed: 13,
  },
  {
    id: 'ballot-set-model',
    title: 'an accept raises the ballot (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: lines('  setBallot(ctx, lock, tokenOf(value));', '  ctx.keys.set(lock'),
        replacement: '  ctx.keys.set(lock',
      },
    ],
    test: 'keeps a ballot until its time has passed it, however far its clock went back (S2)',
    firstSeed: 13,
  },
  {
    id: 'extend-owner-model',
    title: 'only the holder extends a lease (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: lines("  if (!isStored(ctx, entry.value, there)) return { kind: 'lost' };", ''),
        replacement: '',
      },
    ],
    test: 'extends, adopts and repairs, and never shortens an expiry',
    firstSeed: 23,
  },
  {
    id: 'hand-off-owner-model',
    title: 'only the holder hands off a lease (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: lines("  if (there !== undefined && !isOwn) return { kind: isMask(there) ? 'masked' : 'held' };", ''),
        replacement: '',
      },
    ],
    test: LIKE_REDIS,
    firstSeed: 1,
  },
  {
    id: 'mine-by-hash-model',
    title: 'ownership requires both the secret and the token (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: lines('  if (there === undefined || value === there) return value === there;', ''),
        replacement: lines(
          "  if (there === undefined || value.split(':')[0] === there.split(':')[0]) return there !== undefined;",
          '',
        ),
      },
    ],
    test: LIKE_REDIS,
    firstSeed: 114,
  },
  {
    id: 'never-shorten-model',
    title: 'an extension never shortens (model)',
    edits: [
      {
        file: 'test/support/redlock/keyspace.ts',
        original: 'Math.max(kept.expiresAtMs, this.#nowMs() + Math.ceil(expiresInMs))',
        replacement: 'this.#nowMs() + Math.ceil(expiresInMs)',
      },
    ],
    test: 'never shortens an expiry (S3)',
    firstSeed: 1,
  },
  {
    id: 'node-time-model',
    title: 'a node’s time never goes back (model)',
    edits: [
      {
        file: 'test/support/redlock/script-context.ts',
        original: 'return Math.max(ctx.clockUs, Number(ctx.keys.get(BOOKKEEPING.highestUs) ?? 0));',
        replacement: 'return ctx.clockUs;',
      },
    ],
    test: LIKE_REDIS,
    firstSeed: 37,
  },
  {
    id: 'release-owner-model',
    title: 'a release deletes its own value only (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: 'if (there !== undefined && !isShared(there) && entry.values.some(isMine)) {',
        replacement: 'if (there !== undefined && !isShared(there)) {',
      },
    ],
    test: 'touches no other token of the same secret',
    firstSeed: 1,
  },
  {
    id: 'repair-at-ballot-model',
    title: 'a lease is restored only if the ballot is unchanged (model)',
    edits: [
      { file: 'test/support/redlock/model-operations.ts', original: 'ballot !== entry.ballot || ', replacement: '' },
    ],
    test: 'repairs nothing if the lock has changed since the node’s vote',
  },
  {
    id: 'tombstone-model',
    title: 'a release blocks late acquires with its token (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: "  if (entry.tombstone === 0) return { kind: 'gone' };",
        replacement: "  if (entry.tombstone >= 0) return { kind: 'gone' };",
      },
    ],
    test: 'keeps a delayed acquire from restoring the lease',
    firstSeed: 111,
  },
  {
    id: 'window-high-model',
    title: 'a node rejects tokens far ahead of its clock (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: lines("  if (token > now + windowUs) return { kind: 'ahead' };", ''),
        replacement: '',
      },
    ],
    test: 'accepts rising tokens within its window, one holder at a time',
  },
  {
    id: 'window-low-model',
    title: 'a node rejects tokens far behind its clock (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: lines("  if (token < now - windowUs) return { kind: 'behind' };", ''),
        replacement: '',
      },
    ],
    test: 'accepts rising tokens within its window, one holder at a time',
    firstSeed: 1,
  },
  {
    id: 'window-model',
    title: 'a node rejects tokens outside the window around its clock (model)',
    edits: [
      {
        file: 'test/support/redlock/model-operations.ts',
        original: lines(
          "  if (token > now + windowUs) return { kind: 'ahead' };",
          "  if (token < now - windowUs) return { kind: 'behind' };",
        ),
        replacement: '',
      },
    ],
    test: 'accepts rising tokens within its window, one holder at a time',
    firstSeed: 1,
  },
  {
    id: 'member-model',
    title: 'a node votes only with the expected membership stamp',
    edits: [
      {
        file: 'test/support/redlock/script-context.ts',
        original: 'expectedStamps?.[ctx.node] === stamp && tagOf',
        replacement: 'tagOf',
      },
      {
        file: 'server/src/store/redlock/coordinator/members/cluster-view.ts',
        original: 'this.#voterSet.stamps[id] === of',
        replacement: 'this.#voterSet.stamps[id] !== undefined',
      },
    ],
    test: LIKE_REDIS,
    firstSeed: 1,
  },
  {
    id: 'agreement-promise-model',
    title: 'a node rejects proposals below its promise',
    edits: [
      {
        file: 'test/support/redlock/model-control.ts',
        original: ' || number < acceptorStateOf(ctx).promised',
        replacement: '',
      },
    ],
    test: 'is not accepted below the promised proposal number',
  },
];
