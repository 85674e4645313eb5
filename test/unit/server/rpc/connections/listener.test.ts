import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Listener } from '../../../../../server/src/rpc/connections/listener.js';

describe('Listener', () => {
  it('passes on a few connections per turn, and the newest of a burst before most others (L7)', async () => {
    const where = { address: { kind: 'tcp', host: '127.0.0.1', port: 0 }, flag: '--listen' } as const;
    const passed: (number | undefined)[] = [];
    let passedAtEnd = 0;
    const listener = await Listener.open(where, 1_000, {
      accept: ({ remotePort }) => void passed.push(remotePort),
      onBurst: () => () => {
        passedAtEnd = passed.length;
      },
    });
    const { port } = listener.address as { port: number };
    const clients = Array.from({ length: 400 }, () => connect(port, '127.0.0.1').on('error', () => undefined));
    try {
      await eventually(PATIENCE_MS, 'all connections', () => (passed.length === clients.length ? true : undefined));
      expect(passed.indexOf(clients.at(-1)?.localPort)).to.be.within(0, 350);
      expect(passed.indexOf(clients[0]?.localPort)).to.equal(0);
      expect(passedAtEnd, 'the burst lasts until the last group').to.be.at.least(400 - 64);
    } finally {
      await listener.destroy();
    }
  });

  it('holds calls back while connections arrive, but only until the next group (L7)', async () => {
    const where = { address: { kind: 'tcp', host: '127.0.0.1', port: 0 }, flag: '--listen' } as const;
    let passed = 0;
    let passedAtResume: Promise<number> | undefined;
    const listener: Listener = await Listener.open(where, 1_000, {
      accept: () => {
        passed += 1;
      },
      onBurst: () => {
        queueMicrotask(() => {
          passedAtResume ??= listener.nextGroup()?.then(() => passed);
        });
        return () => undefined;
      },
    });
    try {
      expect(listener.nextGroup(), 'before the burst').to.equal(undefined);
      const { port } = listener.address as { port: number };
      for (let count = 0; count < 200; count += 1) connect(port, '127.0.0.1').on('error', () => undefined);
      await eventually(
        PATIENCE_MS,
        'the end of the burst',
        () => (passed === 200 && !listener.nextGroup()) || undefined,
      );
      expect(await passedAtResume).to.be.within(1, 64);
    } finally {
      await listener.destroy();
    }
  });

  it('goes on collecting a burst while the process is throttled (L7)', async () => {
    const where = { address: { kind: 'tcp', host: '127.0.0.1', port: 0 }, flag: '--listen' } as const;
    const { cpuUsage } = process;
    let passed = 0;
    let firstGroup: Promise<number> | undefined;
    const pauseEachTurn = () => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 70);
      if (passed === 0) setImmediate(pauseEachTurn).unref();
    };
    const listener: Listener = await Listener.open(where, 1_000, {
      accept: () => {
        passed += 1;
        firstGroup ??= Promise.resolve().then(() => passed);
      },
      onBurst: () => {
        pauseEachTurn();
        return () => undefined;
      },
    });
    try {
      // Other threads, such as the garbage collector's, would add to the count while this one is paused.
      process.cpuUsage = () => ({ user: 0, system: 0 });
      const { port } = listener.address as { port: number };
      for (let count = 0; count < 6; count += 1) connect(port, '127.0.0.1').on('error', () => undefined);
      await eventually(PATIENCE_MS, 'all connections', () => passed === 6 || undefined);
      expect(await firstGroup).to.equal(6);
    } finally {
      process.cpuUsage = cpuUsage;
      await listener.destroy();
    }
  });

  it('passes a burst of connections on in groups, each with what its client sent', async () => {
    const groups: number[] = [];
    let inGroup = 0;
    const where = { address: { kind: 'tcp', host: '127.0.0.1', port: 0 }, flag: '--listen' } as const;
    const bursts: string[] = [];
    const onBurst = (): (() => void) => {
      bursts.push('began');
      return () => void bursts.push('ended');
    };
    const accept = (socket: Socket): void => {
      inGroup += 1;
      if (inGroup === 1) {
        process.nextTick(() => {
          groups.push(inGroup);
          inGroup = 0;
        });
      }
      socket.once('data', (data) => socket.end(data));
    };
    const listener = await Listener.open(where, 100, { accept, onBurst });
    try {
      const { port } = listener.address as { port: number };
      const sent = Array.from({ length: 50 }, (_, index) => `call ${index}`);
      const echo = async (text: string): Promise<string> => {
        const socket = connect(port, '127.0.0.1');
        socket.write(text);
        return String(await once(socket, 'data'));
      };
      expect(await Promise.all(sent.map(echo))).to.deep.equal(sent);
      expect(Math.max(...groups)).to.be.above(1);
      await new Promise(setImmediate);
      expect(bursts.join(' ')).to.match(/^(began ended ?)+$/);
    } finally {
      await listener.destroy();
    }
  });
});
