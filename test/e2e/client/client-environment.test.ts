import { join } from 'node:path';
import { connectFromEnv } from '@holdfast/client';
import { expect } from 'chai';
import { type SecuredServer, startSecuredServer } from '#support/secured-server.js';

describe('connectFromEnv', () => {
  const { env } = process;
  let server: SecuredServer;

  before(async () => {
    server = await startSecuredServer();
  });
  beforeEach(() => {
    process.env = {
      HOLDFAST_SERVER: ` ${server.address}, ${server.address}`,
      HOLDFAST_NAMESPACE: 'billing',
      HOLDFAST_CA: join(server.folder, 'ca.pem'),
      HOLDFAST_ACCESS_TOKEN_FILE: join(server.folder, 'invoicer.token'),
      HOLDFAST_ACCESS_TOKEN: '',
      HOLDFAST_TOKEN: '17',
    };
  });
  afterEach(() => {
    process.env = env;
  });
  after(() => server.stop());

  it('reads the address, namespace, token and TLS settings, and lets options override them', async () => {
    await using client = await connectFromEnv();
    await using other = await connectFromEnv({ namespace: 'other' });
    const leases = [await client.acquire('a'), await other.acquire('a')];
    expect(leases.map(({ namespace }) => namespace)).to.deep.equal(['billing', 'other']);
    expect(await connectFromEnv({ token: 'wrong' }).catch(String)).to.include('AccessDeniedError');
  });

  for (const namespace of ['billing ', '"billing"', "'billing'"]) {
    it(`refuses the namespace ${namespace} in the variable, and keeps it in the option`, async () => {
      process.env['HOLDFAST_NAMESPACE'] = namespace;
      expect(await connectFromEnv().catch(String)).to.include(`${JSON.stringify(namespace)} has blanks or quotes`);
      await using client = await connectFromEnv({ namespace });
      expect((await client.acquire('a')).namespace).to.equal(namespace);
    });
  }

  for (const [variable, value] of Object.entries({
    HOLDFAST_SERVER: 'http://localhost:7422',
    HOLDFAST_NAMESPACE: 'a\n',
    HOLDFAST_TLS: 'maybe',
    HOLDFAST_CA: '/no/such/file',
    HOLDFAST_ACCESS_TOKEN: 'beside the file',
  })) {
    it(`names an invalid ${variable}`, async () => {
      process.env[variable] = value;
      expect(await connectFromEnv().catch(String))
        .to.include('InvalidArgumentError')
        .and.include(variable);
    });
  }
});
