import { connect } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { startServer } from '#support/server-process.js';

describe('The error for a configurable limit', () => {
  it('names its flag', async () => {
    const limits = ['--max-sessions', '3', '--max-requests-per-session', '1', '--max-waiters-per-resource', '1'];
    const server = await startServer({ args: ['--http-listen', '127.0.0.1:0', '--max-unary-locks', '1', ...limits] });
    try {
      await using holder = await connect(server.address);
      await using waiter = await connect(server.address);
      const locks = new LockClient(server.httpUrl);
      await holder.acquire('a');
      expect(await holder.tryAcquire('b').catch(String)).to.include('--max-requests-per-session');
      waiter.acquire('a').catch(() => undefined);
      await using third = await connect(server.address);
      const full = await eventually(PATIENCE_MS, 'a full queue', async () => {
        const refusal = await third.acquire('a', { waitMs: 50 }).catch(String);
        return String(refusal).includes('too many') ? refusal : undefined;
      });
      expect(full).to.include('--max-waiters-per-resource');
      expect(await connect(server.address).catch(String)).to.include('--max-sessions');
      await locks.acquire('c');
      expect(await locks.tryAcquire('d').catch(String)).to.include('--max-unary-locks');
    } finally {
      await server.stop();
    }
  });
});
