import { connect, HoldfastError } from '@holdfast/client';
import { expect } from 'chai';
import { Deployment } from '#support/deployment.js';

describe('once, with records at servers that share a store', () => {
  let deployment: Deployment;
  afterEach(() => deployment.stop());

  it('completes at another server when the first one dies', async () => {
    deployment = await new Deployment({ store: 'postgres', servers: 2 }).start();
    const [one, other] = [deployment.server(1), deployment.server(2)];
    const client = await connect([one.address, other.address]);
    const { result } = await client.once('invoice 7', {}, async () => {
      await one.kill();
      return 'sent';
    });
    expect(result).to.equal('sent');
    const later = await connect(other.address);
    const again = await later.once('invoice 7', {}, () => expect.fail('it was done'));
    expect(again).to.deep.equal({ result: 'sent', replayed: true });
    const { rows } = await deployment.database.client.query('select key, outcome from holdfast.intents');
    expect(rows).to.deep.equal([{ key: 'invoice 7', outcome: '{"kind":"done","json":"\\"sent\\""}' }]);
    await Promise.all([client.close(), later.close()]);
  });

  it('is refused on Redis, with an error that names the requirement', async () => {
    deployment = await new Deployment({ store: 'redis', nodes: 1, cluster: 'default' }).start();
    const server = await deployment.launch();
    const client = await connect(server.address);
    const error = await client.once('a', {}, () => 1).catch((reason: unknown) => reason);
    expect(error).to.be.instanceOf(HoldfastError);
    expect(error).to.include({ code: 'REFUSED', reason: 'INTENTS_NOT_KEPT' });
    expect(String(error)).to.match(/Redis can lose acknowledged writes: start it with --intents-url/);
    await client.close();
  });
});
