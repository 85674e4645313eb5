import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { runHoldfast } from '#support/holdfast-command.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('a namespace with stray characters', () => {
  let server: ServerProcess;

  beforeEach(async () => {
    server = await startServer();
  });
  afterEach(() => server.stop());

  it('is used by holdfast as given, with a warning', async () => {
    await using client = await connect(server.address, { namespace: 'billing ' });
    await client.acquire('nightly');
    const run = (namespace: string) =>
      runHoldfast(['run', 'nightly', '--', 'true'], { server: server.address, env: { HOLDFAST_NAMESPACE: namespace } });
    const stray = await run('billing ');
    expect(stray.code).to.equal(75);
    expect(stray.stderr).to.include('uses "billing ", which shares no locks with "billing"');
    expect(await run('billing')).to.include({ code: 0, stderr: '' });
  });

  it('is reported by doctor beside the namespace that was meant', async () => {
    const namespaces = [undefined, ' default', 'shop', '"shop"', 'alone ', 'other', 'other'];
    const clients = await Promise.all(namespaces.map((namespace) => connect(server.address, { namespace })));
    const { code, stdout } = await runHoldfast(['doctor'], { server: server.address });
    await Promise.all(clients.map((client) => client.close()));
    expect(stdout.match(/(?<=^warning +namespaces: ).*(?= differ only)/gm)).to.have.members([
      '" default" and "default"',
      '"\\"shop\\"" and "shop"',
    ]);
    expect(code).to.equal(0);
  });
});
