import { mock } from 'node:test';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { type ServerProcess, startServer } from '#support/server-process.js';

const never = (): void => undefined;

/** Fake clocks and timers as test libraries install them. Some freeze every time source. */
const FAKES: Readonly<Record<string, () => () => void>> = {
  'timers and dates of node:test': () => {
    mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate', 'Date'], now: new Date('2040-01-01') });
    return () => mock.timers.reset();
  },
  'every clock there is': () => {
    const { Date: RealDate, queueMicrotask: realMicrotask, setImmediate: realImmediate } = globalThis;
    const realNow = performance.now;
    const realDateNow = RealDate.now;
    Object.assign(globalThis, { queueMicrotask: never, setImmediate: never });
    RealDate.now = () => 0;
    performance.now = () => 0;
    return () => {
      Object.assign(globalThis, { queueMicrotask: realMicrotask, setImmediate: realImmediate });
      RealDate.now = realDateNow;
      performance.now = realNow;
    };
  },
};

describe('a client in a test suite that fakes', () => {
  let server: ServerProcess;
  let client: Client;

  before(async () => {
    server = await startServer();
    client = await connect(server.address);
  });
  after(async () => {
    await client.close();
    await server.stop();
  });

  for (const [what, fake] of Object.entries(FAKES)) {
    it(`${what} is unaffected`, async () => {
      const held = await client.acquire('held', { ttlMs: 60_000 });
      const restore = fake();
      try {
        expect(held.state).to.equal('held');
        expect(held.remainingMs()).to.be.within(30_000, 60_000);
        expect(await client.tryAcquire('held')).to.equal(undefined);
        expect((await held.release()).outcome).to.equal('released');
        const another = await connect(server.address);
        expect(await another.using('held', ({ state }) => state)).to.equal('held');
        await another.close();
      } finally {
        restore();
      }
      expect(await client.using('held', { waitMs: 1_000 }, ({ state }) => state)).to.equal('held');
    });
  }
});
