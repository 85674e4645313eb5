import { type AcquireOptions, connect, InvalidArgumentError } from '@holdfast/client';
import { expect } from 'chai';
import { ClientHarness, rejectionOf } from '#support/client/harness.js';

const nothing = (): void => undefined;
/** Bypasses type checks, as a JavaScript caller can. */
const untyped = (value: unknown): AcquireOptions => value as AcquireOptions;

describe('options', () => {
  let harness: ClientHarness;
  beforeEach(async () => {
    harness = await ClientHarness.connected();
  });

  const calls: Readonly<Record<string, (options: unknown) => Promise<unknown>>> = {
    connect: (options) => connect('localhost:7420', options as { name: string }),
    acquire: (options) => harness.client.acquire('a', untyped(options)),
    tryAcquire: (options) => harness.client.tryAcquire('a', untyped(options)),
    using: (options) => harness.client.using('a', untyped(options), nothing),
  };

  for (const [call, make] of Object.entries(calls)) {
    it(`of ${call} are refused when there is no such option`, async () => {
      const error = await rejectionOf(make({ zzz: 5 }));
      expect(error).to.be.instanceOf(InvalidArgumentError).and.include({ field: 'zzz', value: '5' });
      expect(error.message).to.match(new RegExp(`^${call} has no option "zzz"; it has [a-zA-Z, ]+$`));
    });

    for (const [value, shown] of [
      [5000, '5000'],
      ['x', '"x"'],
      [null, 'null'],
      [[], '[]'],
    ] as const) {
      it(`of ${call} cannot be ${shown}`, async () => {
        const error = await rejectionOf(make(value));
        expect(error).to.be.instanceOf(InvalidArgumentError).and.include({ field: 'options', value: shown });
        expect(error.message).to.include(`options is ${shown}; it must be an object such as { `);
      });
    }
  }

  for (const [call, key, meant] of [
    ['acquire', 'ttl', 'ttlMs'],
    ['acquire', 'wait', 'waitMs'],
    ['acquire', 'TTLMS', 'ttlMs'],
    ['using', 'waitMS', 'waitMs'],
    ['tryAcquire', 'autoextend', 'autoExtend'],
    ['connect', 'conectTimeoutMs', 'connectTimeoutMs'],
    ['connect', 'nmae', 'name'],
  ] as const) {
    it(`of ${call} are suggested for the typo ${key}`, async () => {
      const error = await rejectionOf(calls[call]?.({ [key]: 3 }) ?? Promise.resolve());
      expect(error.message).to.include(`${call} has no option "${key}" (did you mean ${meant}?); it has `);
    });
  }

  it('are not sent to the server when they are wrong', async () => {
    await rejectionOf(harness.client.acquire('a', untyped({ ttl: 5 })));
    expect(harness.stream.sent('acquire')).to.deep.equal([]);
  });

  it('come before the function to run', async () => {
    const error = await rejectionOf(harness.client.using('a', {}, untyped(5) as () => void));
    expect(error.message).to.equal('fn is 5; it must be a function to run under the lease');
  });

  it('follow one name or several distinct names', async () => {
    for (const [names, message] of [
      [7, 'name is 7; it must be a string of 1 to 256 bytes'],
      [['a', 7], 'name is 7; it must be a string of 1 to 256 bytes'],
      [Object.assign(['a'], { 2: 'b' }), 'name is undefined; it must be a string of 1 to 256 bytes'],
      [['a', 'b', 'a'], 'name is "a"; it must be in the list only once'],
      [new Set(['a']), "name is Set(1) { 'a' }; it must be a string, or an array of them"],
      [[], 'name is []; it must be a name, or a list of at least one'],
    ] as const) {
      expect((await rejectionOf(harness.client.acquire(names as unknown as string))).message).to.equal(message);
    }
  });

  it('suggest an alternative to an invalid combination', async () => {
    const permit = { name: 'a', of: 5 };
    const { client } = harness;
    for (const [call, expected] of [
      [
        client.acquire('a', { mode: 'shared', holdLeastMs: 9 }),
        /^holdLeastMs is 9; .*: release it later, or take it ex/,
      ],
      [client.acquire(permit, { mode: 'shared' }), /^mode is "shared"; it must be omitted for a permit/],
      [client.acquire([permit] as never), /^one of several is .*: acquire each semaphore and each mode separately$/],
    ] as const) {
      expect((await rejectionOf(call)).message).to.match(expected);
    }
  });

  it('accept only Holdfast leases in under', async () => {
    const error = await rejectionOf(harness.client.acquire('a', untyped({ under: ['x'] })));
    expect(error.message).to.equal("under is [ 'x' ]; it must be a lease, the id of one, or a list");
  });

  it('deduplicate under ids ignoring case, and cap their number', async () => {
    const ids = Array.from(
      { length: 3_000 },
      (_, index) => `0189abcd-0000-7000-8000-${String(index).padStart(12, '0')}`,
    );
    await harness.hold('a', { under: ids.flatMap((id) => [id.toUpperCase(), id]) });
    expect(harness.stream.last('acquire').value.under?.leaseIds).to.deep.equal(ids.slice(0, 64));
  });

  it('distinguish client names from resource names in errors', async () => {
    const ofClient = await rejectionOf(connect('localhost:7420', { name: '' }));
    expect(ofClient).to.include({ field: 'name', value: '""' });
    expect(ofClient.message).to.equal('the client name is ""; it must be 1 to 256 bytes long; it has 0');
    const ofResource = await rejectionOf(harness.client.acquire(''));
    expect(ofResource.message).to.equal('name is ""; it must be 1 to 256 bytes long; it has 0');
  });
});
