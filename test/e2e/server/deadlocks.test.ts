import { type Client, connect, DeadlockError, type Lease, WaitTimeoutError } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { listed } from '#support/listed.js';

const WAIT_MS = 15_000;
/** The detection bound plus slack for a loaded machine. */
const FOUND_MS = 1_000 + 2_000;

const STORES = [
  ['a database', { store: 'postgres', servers: 2 }],
  ['Redis nodes', { store: 'redis', nodes: 5, servers: 2 }],
] as const;

for (const [store, config] of STORES) {
  describe(`deadlocks of clients at two servers over ${store}`, () => {
    const pair = new Deployment(config);
    let one: Client;
    let two: Client;

    before(async () => {
      await pair.start();
      const [here = '', there = ''] = pair.addresses;
      [one, two] = await Promise.all([connect(here, { name: 'one' }), connect(there, { name: 'two' })]);
    });
    after(async () => {
      await Promise.all([one?.close(), two?.close()]);
      await pair.stop();
    });

    /** Makes each client request the other's resource, and returns both outcomes. */
    async function crossed(a: Lease, b: Lease): Promise<readonly unknown[]> {
      const ask = async (client: Client, own: Lease, other: Lease): Promise<unknown> => {
        try {
          const lease = await client.acquire(other.name, { waitMs: WAIT_MS, under: own });
          await lease.release();
          return 'granted';
        } catch (error) {
          return error;
        } finally {
          await own.release();
        }
      };
      return Promise.all([ask(one, a, b), ask(two, b, a)]);
    }

    it('are detected within a second, and one client receives the cycle (L5) (timed)', async () => {
      const [a, b] = await Promise.all([one.acquire('a'), two.acquire('b')]);
      const startedMs = performance.now();
      const outcomes = await crossed(a, b);
      expect(performance.now() - startedMs).to.be.below(FOUND_MS);
      expect(outcomes.filter((outcome) => outcome === 'granted')).to.have.length(1);
      const error = outcomes.find((outcome) => outcome !== 'granted');
      if (!(error instanceof DeadlockError)) throw error;
      const links = error.cycle.map(({ client, waitsFor, heldBy, leaseId }) => [client, waitsFor, heldBy, leaseId]);
      expect(links).to.have.deep.members([
        ['one', 'b', 'two', b.id],
        ['two', 'a', 'one', a.id],
      ]);
    });

    it('have one victim each when many long cycles form at once (L5) (timed)', async () => {
      const [CYCLES, LENGTH] = [5, 20];
      const victimsOf = async (_: unknown, cycleIndex: number): Promise<readonly number[]> => {
        const name = (at: number): string => `Stühle/${cycleIndex}/${at % LENGTH}`;
        const client = (at: number): Client => (at % 2 === 0 ? one : two);
        const leases = await Promise.all(Array.from({ length: LENGTH }, (_each, at) => client(at).acquire(name(at))));
        const startedMs = performance.now();
        const asVictim = (error: unknown): readonly number[] => {
          if (!(error instanceof DeadlockError)) throw error;
          expect(performance.now() - startedMs).to.be.below(WAIT_MS);
          return [error.cycle.length];
        };
        // After the victim, the others are granted one by one. On a busy machine, that takes most of the time.
        const ends = leases.map((under, at) =>
          client(at)
            .using(name(at + 1), { under, waitMs: PATIENCE_MS }, () => [])
            .catch(asVictim)
            .finally(() => under.release()),
        );
        return (await Promise.all(ends)).flat();
      };
      const victims = await Promise.all(Array.from({ length: CYCLES }, victimsOf));
      expect(victims).to.deep.equal(new Array(CYCLES).fill([LENGTH]));
    });

    it('are explained but not refused when requests declare no parent lease', async () => {
      const nested = (client: Client, outer: string, inner: string): Promise<unknown> =>
        client.using(outer, async () => {
          holding += 1;
          await eventually(PATIENCE_MS, 'both hold something', () => holding === 2 || undefined);
          return client.using(inner, { waitMs: 5_000 }, () => undefined).catch((error: unknown) => error);
        });
      let holding = 0;
      const ends = Promise.all([nested(one, 'c', 'd'), nested(two, 'd', 'c')]);
      const cycleIndex = await eventually(PATIENCE_MS, 'it stands in the listing', async () => {
        const [lease] = (await listed(pair.addresses[0] ?? '')).filter(({ name }) => name === 'c');
        return lease?.suspectedDeadlock.length ? lease.suspectedDeadlock : undefined;
      });
      expect(cycleIndex.map(({ client, waitsFor, heldBy }) => [client, waitsFor, heldBy])).to.have.deep.members([
        ['one', 'd', 'two'],
        ['two', 'c', 'one'],
      ]);
      const errors = (await ends).filter((end) => end !== undefined);
      for (const error of errors) if (!(error instanceof WaitTimeoutError)) throw error;
      // On a busy machine a wait may time out before the server's final response arrives.
      const received = errors.filter((error) => (error as WaitTimeoutError).suspectedDeadlock.length > 0);
      expect(received).not.to.deep.equal([]);
      for (const { message } of received as WaitTimeoutError[]) {
        expect(message).to.include('it looks like a deadlock: this request waits for');
      }
    });
  });
}

for (const [store, config] of STORES) {
  describe(`transfers between 20 accounts by 50 clients at two servers over ${store}, in any order`, () => {
    const [ACCOUNTS, CLIENTS, TRANSFERS] = [20, 50, 2];
    const pair = new Deployment(config);

    before(() => pair.start());
    after(() => pair.stop());

    it('all complete without deadlock or overlap on an account (S1, L2, L5)', async () => {
      const balances = new Array<number>(ACCOUNTS).fill(100);
      const inUse = new Set<number>();
      const transfer = async (client: Client, from: number, to: number): Promise<void> => {
        await using both = await client.acquire([`accounts/${from}`, `accounts/${to}`], { waitMs: 60_000 });
        expect([from, to].filter((account) => inUse.has(account))).to.deep.equal([]);
        for (const account of [from, to]) inUse.add(account);
        const [before = 0, beforeThere = 0] = [balances[from], balances[to]];
        // Yield between read and write, so that an overlapping holder would cause a lost update.
        await new Promise((resolve) => setImmediate(resolve));
        [balances[from], balances[to]] = [before - 1, beforeThere + 1];
        for (const account of [from, to]) inUse.delete(account);
        both.assertHeld();
      };
      const work = async (index: number): Promise<void> => {
        await using client = await connect(pair.addresses[index % 2] ?? '', { name: `client ${index}` });
        for (let turn = 0; turn < TRANSFERS; turn += 1) {
          const from = (index * 7 + turn * 3) % ACCOUNTS;
          await transfer(client, from, (from + 1 + ((index * 5 + turn * 11) % (ACCOUNTS - 1))) % ACCOUNTS);
        }
      };
      await Promise.all(Array.from({ length: CLIENTS }, (_, index) => work(index)));
      expect(balances.reduce((sum, balance) => sum + balance)).to.equal(ACCOUNTS * 100);
    });
  });
}
