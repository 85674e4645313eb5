import { type Client, connect, idempotent } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { fencedTransaction, postgresOnce } from '@holdfast/client/postgres';
import { expect } from 'chai';
import { type ServerProcess, startServer } from '#support/server-process.js';

function* rows(): Generator<number> {
  yield 7;
}

describe('a generator function as work', () => {
  let server: ServerProcess;
  let client: Client;

  before(async () => {
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
    client = await connect(server.address);
  });
  after(async () => {
    await client.close();
    await server.stop();
  });

  it('is refused at every entry point, before a lease or a connection is requested', async () => {
    await client.acquire(['held', 'intent:held']);
    const lock = await new LockClient(server.httpUrl ?? '').acquire('handle', { ttlMs: 30_000 });
    const pool = { connect: () => expect.fail('connected'), query: () => expect.fail('queried') };
    for (const work of [
      rows,
      async function* () {
        yield 7;
      }.bind(undefined),
    ] as (() => never)[]) {
      const calls = [
        () => client.using('held', { waitMs: 0 }, work),
        () => client.once('held', { waitMs: 0 }, work),
        () => client.runScheduled('held', { at: new Date() }, work),
        () => client.runPartitions('held', 1, { signal: AbortSignal.abort() }, work),
        () => lock.using(work),
        () => postgresOnce(pool).once('held', {}, work),
        () => fencedTransaction(pool, new Map([['a', 1n]]), work, { withinMs: 1_000 }),
        async () => idempotent(client, { caller: () => 'ann' }, work),
      ];
      for (const call of calls)
        expect(await call().catch(String), String(call)).to.include('generator function refused');
    }
  });

  it('differs from a function that returns an iterator', async () => {
    expect([...(await client.using('rows', () => rows()))]).to.deep.equal([7]);
  });
});
