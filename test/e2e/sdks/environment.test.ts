import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { SDKS, type Sdk, usesHttp } from '#support/sdks/clients.js';
import { Worker, withEachSdk } from '#support/sdks/worker.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('every SDK that is configured from the environment', () => {
  let server: ServerProcess;

  before(async () => {
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
  });
  afterEach(() => Worker.killAll());
  after(() => server.stop());

  const fromEnv = (sdk: Sdk, namespace: string): Worker => {
    const address = usesHttp(sdk) ? { HOLDFAST_HTTP_SERVER: server.httpUrl } : { HOLDFAST_SERVER: server.address };
    return new Worker(sdk, [], { names: [sdk], fromEnv: true }, { ...address, HOLDFAST_NAMESPACE: namespace });
  };

  it('uses a namespace with a blank and a quote inside', () =>
    withEachSdk(async (sdk) => {
      const namespace = "ada's shop";
      const worker = fromEnv(sdk, namespace);
      await worker.next('held');
      await new Worker('go', [server], { names: [sdk], namespace, wait: 0 }).ends('held');
      await worker.finish();
    }));

  for (const namespace of ['billing ', '"billing"']) {
    it(`refuses the namespace [${namespace}], but takes it as an option`, () =>
      withEachSdk(async (sdk) => {
        const { message } = await fromEnv(sdk, namespace).ends('refused');
        expect(message)
          .to.contain(`invalid HOLDFAST_NAMESPACE: ${JSON.stringify(namespace)} has blanks or quotes`)
          .and.to.contain('no locks with "billing"');
        const worker = new Worker(sdk, [server], { names: [sdk], namespace });
        await worker.next('held');
        await using client = await connect(server.address, { namespace });
        expect(await client.holders(sdk), sdk).to.have.lengthOf(1);
        await worker.finish();
        expect(worker.log, sdk).to.deep.equal([]);
      }));
  }

  it('takes HTTP addresses without a scheme, in either variable with one, and with a trailing comma', async () => {
    const { host } = new URL(server.httpUrl);
    for (const env of [{ HOLDFAST_HTTP_SERVER: `${host}, ` }, { HOLDFAST_SERVER: `HTTP://${host}` }]) {
      const workers = SDKS.filter(usesHttp).map((sdk) => new Worker(sdk, [], { names: [sdk], fromEnv: true }, env));
      await Promise.all(workers.map((worker) => worker.finish()));
    }
  });
});
