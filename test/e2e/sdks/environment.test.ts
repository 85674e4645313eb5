import { expect } from 'chai';
import { SDKS, usesHttp } from '#support/sdks/clients.js';
import { Worker, withEachSdk } from '#support/sdks/worker.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('every SDK that is configured from the environment', () => {
  let server: ServerProcess;

  before(async () => {
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
  });
  afterEach(() => Worker.killAll());
  after(() => server.stop());

  for (const [namespace, isSuspicious] of [
    ['billing ', true],
    ['"billing"', true],
    ["ada's shop", false],
  ] as const) {
    it(`uses the namespace [${namespace}] ${isSuspicious ? 'with' : 'without'} a warning`, () =>
      withEachSdk(async (sdk) => {
        const address = usesHttp(sdk) ? { HOLDFAST_HTTP_SERVER: server.httpUrl } : { HOLDFAST_SERVER: server.address };
        const env = { ...address, HOLDFAST_NAMESPACE: namespace };
        const worker = new Worker(sdk, [], { names: [sdk], fromEnv: true }, env);
        await worker.next('held');
        await new Worker('go', [server], { names: [sdk], namespace, wait: 0 }).ends('held');
        await worker.finish();
        const warning = `stray characters in the namespace: this client uses ${JSON.stringify(namespace)}`;
        expect(worker.output.includes(warning), worker.output).to.equal(isSuspicious);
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
