import { expect } from 'chai';
import { EmbeddedInMemory } from '#support/stores/embedded-in-memory.js';
import { acquireEntry, grantee, resource, TTL_MS } from '#support/stores/store-entries.js';
import { expectRising, tokenOf } from '#support/stores/store-operations.js';
import type { AcquireAnswer } from '../../../../../server/src/core/ports/index.js';
import { MAX_NOMINEES } from '../../../../../server/src/store/embedded/leases/lease-table.js';

const NAME = 'a';

describe('the embedded store after a crash', () => {
  let subject: EmbeddedInMemory;
  beforeEach(() => {
    subject = new EmbeddedInMemory('by hand');
  });

  /** Persists holder `h` and nominees `n1` and `n2`, hands off `times` times without committing, then crashes. */
  async function crashedAfterHandOffs(times: 0 | 1 | 2): Promise<readonly bigint[]> {
    const tokens = [await subject.granted(NAME, 'h')];
    subject.nominate(NAME, 'n1', 'n2');
    await subject.commit();
    const line = ['h', 'n1', 'n2'];
    for (let done = 0; done < times; done += 1) {
      const from = { secret: line[done] ?? '', token: tokens[done] ?? 0n };
      tokens.push(await subject.on.handedOff(NAME, from, grantee(line[done + 1] ?? '')));
    }
    subject.crash();
    return tokens;
  }

  for (const times of [0, 1, 2] as const) {
    it(`lets the last holder resume by its token after ${times} unwritten hand-offs, and nobody else`, async () => {
      const tokens = await crashedAfterHandOffs(times);
      const line = ['h', 'n1', 'n2'];
      const token = tokens[times] ?? 0n;
      for (const waiter of line.slice(times + 1)) {
        expect((await subject.on.acquire(NAME, grantee(waiter, { secret: 'new' }), [waiter])).kind).to.equal('held');
        expect((await subject.adopted(NAME, waiter, token)).kind).to.equal('lost');
      }
      expect(await subject.adopted(NAME, line[times] ?? '', token)).to.deep.equal({ kind: 'adopted', token });
      expect(await subject.on.extend(NAME, `${line[times]} again`, token)).to.equal('renewed');
      expect((await subject.on.acquire(NAME, grantee('x'))).kind).to.equal('held');
    });
  }

  it('does not bring back an expired reader beside the writer that followed it (S1)', async () => {
    // Among this many leases, the sweep does not reach the reader before the crash.
    const others = Array.from({ length: 2_000 }, (_, index) =>
      acquireEntry(`other ${index}`, grantee(`o${index}`, { ttlMs: 10 * TTL_MS })),
    );
    const reader = {
      ...acquireEntry(NAME, grantee('r')),
      claims: [{ resource: resource(NAME), mode: 'shared' as const }],
    };
    const answers = subject.on.batch.acquire([...others.slice(0, 1_000), reader, ...others.slice(1_000)]);
    await subject.commit();
    await answers;
    subject.clock.stall(2 * TTL_MS);
    await subject.granted(NAME, 'w');
    subject.crash();
    const holders = [...subject.store.storedLeases()].filter((lease) => lease.resource.startsWith(resource(NAME)));
    expect(holders.map(({ clientName }) => clientName)).to.deep.equal(['client w']);
  });

  it('does not give the resource back to a first holder whose grant was passed on undelivered', async () => {
    const [, second = 0n] = await crashedAfterHandOffs(1);
    // The request of `h` is open again: the core passed its grant on because it came too late to be of use.
    expect((await subject.on.acquire(NAME, grantee('h', { secret: 'new' }), ['h'])).kind).to.equal('held');
    expect((await subject.on.acquire(NAME, grantee('h'))).kind).to.equal('held');
    expect((await subject.adopted(NAME, 'h', second)).kind).to.equal('lost');
  });

  it('replaces an undelivered grant instead of waiting for it to expire (S2, S6)', async () => {
    const token = await subject.granted(NAME, 'h');
    subject.crash();
    const again = subject.on.batch.acquire([acquireEntry(NAME, grantee('h', { secret: 'new' }), ['h'])]);
    await subject.commit();
    expectRising([token, tokenOf((await again)[0] as AcquireAnswer)]);
  });

  it('after an adoption lets only greater tokens be adopted', async () => {
    const [first = 0n, second = 0n, third = 0n] = await crashedAfterHandOffs(2);
    expect((await subject.adopted(NAME, 'n1', second)).kind).to.equal('adopted');
    expect((await subject.adopted(NAME, 'h', first)).kind).to.equal('lost');
    subject.crash();
    expect((await subject.adopted(NAME, 'n2', third)).kind).to.equal('adopted');
    expect(await subject.on.extend(NAME, 'n1 again', second)).to.equal('lost');
    expect((await subject.adopted(NAME, 'n1 again', second)).kind).to.equal('lost');
  });

  it('blocks the resource for the longest TTL of any candidate, and no longer (L3)', async () => {
    await subject.granted(NAME, 'h');
    subject.store.nominate([{ resource: resource(NAME), to: grantee('n', { ttlMs: 3 * TTL_MS }) }]);
    await subject.commit();
    subject.crash();
    await subject.clock.advance(3 * TTL_MS);
    expect((await subject.on.acquire(NAME, grantee('x'))).kind).to.equal('held');
    await subject.pastExpiry();
    await subject.granted(NAME, 'x');
  });

  it('frees the resource only when all candidates have released', async () => {
    await crashedAfterHandOffs(1);
    expect(await subject.on.release(NAME, 'h')).to.equal('released');
    expect(await subject.on.release(NAME, 'h')).to.equal('gone');
    expect(await subject.on.release(NAME, 'n2')).to.equal('released');
    expect((await subject.on.acquire(NAME, grantee('x'))).kind).to.equal('held');
    expect(await subject.on.release(NAME, 'n1')).to.equal('released');
    await subject.granted(NAME, 'x');
  });

  it('answers gone when expired candidates release, and frees the resource', async () => {
    await crashedAfterHandOffs(1);
    await subject.pastExpiry();
    for (const candidate of ['h', 'n2', 'n1']) expect(await subject.on.release(NAME, candidate)).to.equal('gone');
    await subject.granted(NAME, 'x');
  });

  it('grants a higher token to a retrying candidate once all others have released (S2, S6)', async () => {
    const [, , last = 0n] = await crashedAfterHandOffs(2);
    expect(await subject.on.release(NAME, 'h')).to.equal('released');
    // This request is still waiting, although its successor has already acquired and released.
    expect((await subject.on.acquire(NAME, grantee('n1'))).kind).to.equal('held');
    expect(await subject.on.release(NAME, 'n2')).to.equal('released');
    expectRising([last, await subject.granted(NAME, 'n1')]);
  });

  it('remembers released candidates across a second crash', async () => {
    await crashedAfterHandOffs(0);
    expect(await subject.on.release(NAME, 'h')).to.equal('released');
    expect(await subject.on.release(NAME, 'n1')).to.equal('released');
    await subject.granted('other', 'x');
    subject.crash();
    expect(await subject.on.release(NAME, 'n2')).to.equal('released');
    await subject.granted(NAME, 'x');
  });

  it('recovers only the holder after a clean shutdown', async () => {
    const token = await subject.granted(NAME, 'h');
    subject.nominate(NAME, 'n1', 'n2');
    await subject.commit();
    const next = await subject.on.handedOff(NAME, { secret: 'h', token }, grantee('n1'));
    await subject.stop();
    expect(subject.disk.resources.get(resource(NAME))).to.deep.include({ nominees: [] });
    expect(await subject.adopted(NAME, 'n1', next)).to.deep.equal({ kind: 'adopted', token: next });
  });

  it('hands off from a resumed holder with increasing tokens (S2)', async () => {
    const [, token = 0n] = await crashedAfterHandOffs(1);
    await subject.adopted(NAME, 'n1', token);
    subject.nominate(NAME, 'm');
    await subject.commit();
    const next = await subject.on.handedOff(NAME, { secret: 'n1 again', token }, grantee('m'));
    expect(next > token).to.equal(true);
    subject.crash();
    expect((await subject.adopted(NAME, 'm', next)).kind).to.equal('adopted');
  });

  it('honours the longest TTL that a holder ever had, across extensions and adoptions (S3)', async () => {
    const token = await subject.granted(NAME, 'h');
    const renewed = subject.on.extend(NAME, 'h', token, 4 * TTL_MS);
    await subject.commit();
    expect(await renewed).to.equal('renewed');
    await subject.adopted(NAME, 'h', token, 1);
    subject.crash();
    await subject.clock.advance(4 * TTL_MS);
    expect((await subject.on.acquire(NAME, grantee('x'))).kind).to.equal('held');
  });

  it('accepts a hand-off from an expired holder if the resource was not granted since', async () => {
    const token = await subject.granted(NAME, 'h');
    subject.nominate(NAME, 'n');
    await subject.commit();
    await subject.pastExpiry();
    expect((await subject.on.handedOff(NAME, { secret: 'h', token }, grantee('n'))) > token).to.equal(true);
  });

  it('never uses a planned token for a grant that follows an expiry (S2, S4)', async () => {
    const token = await subject.granted(NAME, 'h');
    subject.nominate(NAME, 'n', 'm');
    await subject.commit();
    await subject.pastExpiry();
    const next = await subject.granted(NAME, 'n');
    subject.crash();
    expect((await subject.adopted(NAME, 'h', token)).kind).to.equal('lost');
    expect(await subject.adopted(NAME, 'n', next)).to.deep.equal({ kind: 'adopted', token: next });
  });

  it('limits the number of nominations', async () => {
    await subject.granted(NAME, 'h');
    for (let index = 0; index < 3 * MAX_NOMINEES; index += 1) subject.nominate(NAME, `n${index}`);
    await subject.commit();
    expect(subject.disk.resources.get(resource(NAME))?.nominees).to.have.length(MAX_NOMINEES);
  });

  it('lists the durable holder', async () => {
    const [token] = await crashedAfterHandOffs(1);
    const [lease] = subject.store.storedLeases();
    expect(lease).to.include({ token, clientName: 'client h' });
  });

  it('issues higher tokens after restoring a backup, because the clock has advanced', async () => {
    const before = new Map(subject.disk.resources);
    const lastToken = subject.disk.lastToken;
    const tokens = [await subject.granted(NAME, 'h'), await subject.granted('b', 'g')];
    await subject.clock.advance(10);
    subject.disk.resources.clear();
    for (const [key, state] of before) subject.disk.resources.set(key, state);
    subject.disk.lastToken = lastToken;
    subject.crash();
    const token = await subject.granted(NAME, 'x');
    expect(tokens.every((earlier) => earlier < token)).to.equal(true);
  });
});
