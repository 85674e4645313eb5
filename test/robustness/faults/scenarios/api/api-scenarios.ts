import { acquire, type FrameKind, WireClient } from '#support/wire/wire-client.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { ONE_SERVER } from '../../harness/plan.js';
import { SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import type { Scenario } from '../scenario.js';
import { LASTING_TTL_MS, R } from '../steps.js';
import { CROWD_SCENARIOS } from './crowd-scenarios.js';
import { WAITER_SCENARIOS } from './waiter-scenarios.js';

const BAD_TTLS_MS = [-1, 0, 1, Number.NaN, 2 ** 31, 2 ** 63];
/** The invalid TTLs that a frame can encode, and the limits of the field. */
const BAD_TTLS_ON_WIRE = [-1n, 0n, 1n, 2n ** 31n, 2n ** 63n - 1n, -(2n ** 63n)];

/** Builds a frame with this TTL, bypassing client validation. */
function withTtl(ttlMs: bigint): FrameKind {
  const asked = acquire(`of ${ttlMs} ms in a frame`);
  if (asked.$case !== 'acquire') throw new Error(asked.$case);
  return { ...asked, value: { ...asked.value, ttlMs } };
}

/** Checks that each refusal names the invalid value and the allowed range. */
async function expectWireRefusals(stage: Stage, address: string): Promise<void> {
  const wire = new WireClient(address);
  try {
    const stream = await wire.openSession();
    for (const [index, ttlMs] of BAD_TTLS_ON_WIRE.entries()) {
      stream.write({ id: 2 + index, kind: withTtl(ttlMs) });
      const { kind } = await stream.answer(2 + index);
      const words = kind?.$case === 'failed' ? (kind.value.status?.message ?? '') : kind?.$case;
      const isNamed = /acquire\.ttl_ms is .*; allowed: 200 to 2000/.test(words ?? '');
      stage.check('I10', `a frame with ${ttlMs} ms: ${words}`, isNamed);
    }
  } finally {
    wire.close();
  }
}

const J1: Scenario = {
  id: 'J1',
  title: `TTLs of ${BAD_TTLS_MS.join(', ')} ms, through the client and in raw frames`,
  control: {
    without: 'TTL validation in the client and the server',
    edits: [
      {
        file: 'client/src/client.ts',
        original: 'if (ttlMs !== undefined) checkTtl(ttlMs, limits);',
        replacement: 'if (ttlMs === null) checkTtl(ttlMs, limits);',
      },
      {
        file: 'server/src/core/acquire/request-check.ts',
        original: 'checkTtl(request.ttlMs ?? limits.defaultTtlMs, limits) ??',
        replacement: '',
      },
    ],
    breaks: /^I10: .*: grant/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...ONE_SERVER, clients: 1 });
    const { address } = deployment.server();
    const client = deployment.client(1);
    await client.connect(address);
    stage.faultBegins('bad times to live', ['InvalidArgumentError']);
    for (const ttlMs of BAD_TTLS_MS) {
      const words = (await client.refusal(`of ${ttlMs} ms`, ttlMs)) ?? 'granted';
      const isNamed = /InvalidArgumentError: ttlMs .*200 to 2000/.test(words);
      stage.check('I10', `${ttlMs} ms: ${words}`, isNamed);
    }
    await expectWireRefusals(stage, address);
    stage.faultEnds('bad times to live', [R], STEP_TIMEOUT_MS);
    await client.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
    return () =>
      `${BAD_TTLS_MS.length + BAD_TTLS_ON_WIRE.length} refused, each with what is allowed; the next request served`;
  },
};

const J18: Scenario = {
  id: 'J18',
  title: 'an extension after the release',
  control: {
    without: 'the rejection of released leases by the client, the server and the quorum',
    edits: [
      {
        file: 'client/src/session/leases.ts',
        original: '    if (!this.check(lease)) {\n      pending.failed(lease.error);',
        replacement: "    if (lease.how !== 'released' && !this.check(lease)) {\n      pending.failed(lease.error);",
      },
      {
        file: 'client/src/session/leases.ts',
        original: 'if (lease.extensions.length === 0 || !outbox.open || !held.has(id)) return;',
        replacement: 'if (lease.extensions.length === 0 || !outbox.open) return;',
      },
      {
        file: 'server/src/core/leases/extensions.ts',
        original: "if (request?.state !== 'held' || request.abandoned) {",
        replacement: 'if (request === undefined) {',
      },
      ...guard('repair-after-quorum'),
    ],
    breaks: /^S4: it stands again/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...ONE_SERVER, nodes: 5, clients: 1, maxTtlMs: LASTING_TTL_MS });
    const client = deployment.client(1);
    await client.connect(deployment.server().address);
    await client.acquire(R, LASTING_TTL_MS);
    const before = await client.tryExtend(R);
    stage.check('S6', `an extension while it is held: ${before}`, before === undefined);
    const released = client.release(R);
    const words = (await client.tryExtend(R)) ?? 'extended';
    const outcome = await released;
    await stage.noLocksLeft([R], SLACK_MS, LASTING_TTL_MS);
    const left = (await deployment.locks(R)).filter((value) => value !== null).length;
    stage.check('S4', `it stands again, at ${left} nodes`, left === 0);
    stage.check('S4', `the extension: ${words}`, words.includes('LeaseLostError') && outcome === 'released');
    return () => `${words}; 0 keys left`;
  },
};

export const API_SCENARIOS: readonly Scenario[] = [
  J1,
  WAITER_SCENARIOS.J12,
  CROWD_SCENARIOS.J15,
  WAITER_SCENARIOS.J16,
  J18,
];
