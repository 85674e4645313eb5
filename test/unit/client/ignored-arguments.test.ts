import { inspect } from 'node:util';
import { expect } from 'chai';
import { ClientHarness, rejectionOf } from '#support/client/harness.js';
import { gracePeriodOf } from '../../../client/src/arguments/close-options.js';

/** Returns the process warnings that a call emits. */
function warningsOf(call: () => unknown): string {
  const { emitWarning } = process;
  const warnings: unknown[] = [];
  process.emitWarning = (warning) => void warnings.push(warning);
  try {
    call();
  } finally {
    process.emitWarning = emitWarning;
  }
  return warnings.join('\n');
}

describe('Arguments without effect', () => {
  for (const [argument, gracePeriodMs, warning] of [
    [3_000, 0, /bare value 3000; .*finishWithinMs/],
    [AbortSignal.abort(), 0, /the AbortSignal given as its options/],
    ['20s', 0, /bare value "20s"/],
    [{ finishWithin: 3_000, reason: 'deploy' }, 0, /"finishWithin"; it releases all leases at once/],
    [{ finishWithinMs: '3000', reason: 'deploy' }, 0, /"finishWithinMs"; it releases all leases at once/],
    [{ finishWithinMs: 3_000, timeoutMs: 1 }, 3_000, /"timeoutMs"; its only option is finishWithinMs/],
  ] as const) {
    it(`are reported by close(${inspect(argument, { breakLength: Infinity })})`, () => {
      expect(warningsOf(() => expect(gracePeriodOf(argument)).to.equal(gracePeriodMs))).to.match(warning);
    });
  }

  it('are not reported when close is a callback', () => {
    const error = Object.assign(new Error('failed'), { code: 'EPIPE' });
    for (const argument of [undefined, null, 0, 'SIGTERM', true, error, () => 1, { server: {}, log: {} }]) {
      expect(warningsOf(() => expect(gracePeriodOf(argument)).to.equal(0))).to.equal('');
    }
  });

  it('are refused by the other methods', async () => {
    const harness = await ClientHarness.connected();
    const { client } = harness;
    const { lease } = await harness.hold('r');
    const ignore = (): void => undefined;
    for (const [target, method, args, message] of [
      [lease, lease.extend, [60_000], 'the argument of extend is 60000'],
      [lease, lease.on, ['lost', ignore], 'event is "lost"'],
      [client, client.on, ['error', ignore], 'event is "error"'],
      [client, client.using, ['s', ignore, { ttlMs: 60_000 }], 'given before the function'],
      [client, client.acquire, ['t', new AbortController().signal], 'options of acquire is "AbortSignal"'],
    ] as const) {
      const error = await rejectionOf((async () => await Reflect.apply(method, target, args))());
      expect(error).to.include({ code: 'INVALID_ARGUMENT' }).and.have.property('message').that.includes(message);
    }
  });
});
