import { expect } from 'chai';
import { feature } from '#support/features/feature.js';

feature('holdfast tick', (deployment) => {
  it('runs a tick on one of two machines, and leaves the record that the library reads', async () => {
    const at = new Date(Math.floor(Date.now() / 60_000) * 60_000);
    const schedule = ['--cron', `${at.getUTCMinutes()} ${at.getUTCHours()} * * *`, '--time-zone', 'UTC'];
    const args = ['tick', 'tick/nightly', ...schedule, '--within', '1h', '--since', '1970-01-01'];
    const runs = await Promise.all([1, 2].map(() => deployment.cli(...args, '--', 'printenv', 'HOLDFAST_TICK')));
    for (const { code, stderr } of runs) expect(code, stderr).to.equal(0);
    expect(runs.map(({ stdout }) => stdout)).to.have.members([`${at.toISOString()}\n`, '']);
    const options = { at, catchUp: { withinMs: 3_600_000, since: new Date(0) } };
    const outcome = await (await deployment.connect()).runScheduled('tick/nightly', options, () => 1);
    expect(outcome).to.include({ ran: false, reason: 'claimed' });
  });
});
