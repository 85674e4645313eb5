import { ClientClosedError, connect } from '@holdfast/client';
import { expect } from 'chai';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('once, with records at an embedded server', () => {
  it('stops waiting for the server when the client closes', async () => {
    const server = await startServer();
    const client = await connect(server.address);
    await server.stop();
    const waiting = client.once('closed', { waitMs: 600_000 }, () => expect.fail('called')).catch((error) => error);
    await client.close();
    expect(await waiting).to.be.instanceOf(ClientClosedError);
  });

  it('records work that finished while the server crashed and restarted', async () => {
    const first = await startServer();
    const { address, dataDir } = first;
    const worker = await connect(address);
    let second: ServerProcess | undefined;
    const { result } = await worker.once('effect', {}, async () => {
      await first.kill();
      second = await startServer({ dataDir, args: ['--listen', address] });
      return 'done meanwhile';
    });
    expect(result).to.equal('done meanwhile');
    await second?.kill();
    const third = await startServer({ dataDir, args: ['--listen', address] });
    const again = await worker.once('effect', {}, () => expect.fail('it was done'));
    expect(again).to.deep.equal({ result: 'done meanwhile', replayed: true });
    await worker.close();
    await third.stop();
    await first.stop();
  });
});
