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

  it('is refused in the variable, and used as given in the flag', async () => {
    await using client = await connect(server.address, { namespace: 'billing ' });
    await client.acquire('nightly');
    const run = (...flags: readonly string[]) =>
      runHoldfast(['run', 'nightly', ...flags, '--', 'true'], {
        server: server.address,
        env: { HOLDFAST_NAMESPACE: 'billing ' },
      });
    const stray = await run();
    expect(stray.code).to.equal(64);
    expect(stray.stderr).to.match(/"billing " has blanks .* no locks with "billing"\. .* pass it as --namespace/);
    expect(await run('--namespace', 'billing ')).to.include({ code: 75 });
    expect(await run('--namespace', 'billing')).to.include({ code: 0, stderr: '' });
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
