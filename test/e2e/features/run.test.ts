import { type Client, checkSequencer } from '@holdfast/client';
import { expect } from 'chai';
import { feature } from '#support/features/feature.js';

feature('holdfast run', (deployment) => {
  let client: Client;

  beforeEach(async () => {
    client = await deployment.connect({ name: 'the other' });
  });

  it('passes the token, lease id and name to the command, and returns its exit code', async () => {
    const script = 'echo "$HOLDFAST_TOKEN $HOLDFAST_LEASE_ID $HOLDFAST_NAME $1"; exit 5';
    const { code, stdout, stderr } = await deployment.cli('run', 'env', '--', 'sh', '-c', script, 'sh', '--json');
    expect(code).to.equal(5);
    expect(stderr).to.equal('');
    expect(stdout).to.match(/^[1-9]\d{15,} [0-9a-f]{8}-[0-9a-f]{4}-7[0-9a-f-]{21} env --json\n$/);
  });

  it('passes a sequencer for its lock', async () => {
    const { stdout } = await deployment.cli('run', 'sent', '--', 'printenv', 'HOLDFAST_SEQUENCER', 'HOLDFAST_TOKEN');
    const [sequencer, token] = stdout.split('\n');
    expect(checkSequencer(sequencer, { lock: 'sent' })).to.equal(BigInt(token));
  });

  it('releases the lock when the command ends', async () => {
    await deployment.cli('run', 'back', '--', 'true');
    const lease = await client.tryAcquire('back');
    expect(lease?.state).to.equal('held');
    await lease?.release();
  });

  it('exits with 75 if the lock is taken, or waits for it with --wait', async () => {
    const lease = await client.acquire('run/taken');
    const { token } = lease;
    const waiting = deployment.startCli('run', lease.name, '--wait', '20s', '--', 'printenv', 'HOLDFAST_TOKEN');
    expect(await deployment.cli('run', lease.name, '--', 'echo', 'never')).to.include({ code: 75, stdout: '' });
    await waiting.wrote('is not free');
    await lease.release();
    const { code, stdout } = await waiting.ended;
    expect(code).to.equal(0);
    expect(BigInt(stdout.trim()) > token).to.equal(true);
  });

  it('exits with --conflict-exit-code if another client holds the lock in any way', async () => {
    await client.acquire('run/conflict');
    await client.acquire('run/read', { mode: 'shared' });
    await client.acquire({ name: 'run/permit', of: 1 });
    await (await client.acquire('run/kept', { holdLeastMs: 50_000 })).release();
    const calls = [
      ['run/conflict', '--wait', '200ms'],
      ['run/read'],
      ['run/permit', '--permits-of', '1'],
      ['run/kept'],
    ];
    for (const args of calls) {
      const run = await deployment.cli('run', ...args, '--conflict-exit-code', '0', '--', 'echo', 'never');
      expect(run, run.stderr).to.include({ code: 0, stdout: '' });
    }
  });

  it('stops the command at --max-hold', async () => {
    const { code, stderr } = await deployment.cli('run', 'run/hung', '--max-hold', '2s', '--', 'sleep', '600');
    expect([code, stderr.includes('maximum hold reached')], stderr).to.deep.equal([76, true]);
  });
});
