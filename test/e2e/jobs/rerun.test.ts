import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { Deployment } from '#support/deployment.js';
import { type CommandRun, type RunningCommand, startHoldfast } from '#support/holdfast-command.js';

const HOUR = 3_600_000;
const ECHO = ['sh', '-c', 'echo "ran $HOLDFAST_TICK"'];
const iso = (ms: number): string => new Date(ms).toISOString();

for (const store of ['embedded', 'postgres'] as const) {
  describe(`the past ticks of a job on the store ${store}`, () => {
    const deployment = new Deployment({ store, servers: 1 });
    const nightMs = Math.floor(Date.now() / 60_000) * 60_000 - 2 * HOUR;
    const night = iso(nightMs);
    before(() => deployment.start());
    after(() => deployment.stop());

    const start = (...args: readonly string[]): RunningCommand =>
      startHoldfast(args, { server: deployment.server().address });
    const holdfast = (...args: readonly string[]): Promise<CommandRun> => start(...args).ended;
    function tick(name: string, atMs: number, ...command: readonly string[]): Promise<CommandRun> {
      const at = new Date(atMs);
      const schedule = ['--cron', `${at.getUTCMinutes()} ${at.getUTCHours()} * * *`, '--time-zone', 'UTC'];
      return holdfast('tick', name, ...schedule, '--within', '6h', '--since', '2026-01-01', '--', ...command);
    }
    const rerun = (name: string, ...args: readonly string[]): Promise<CommandRun> =>
      holdfast('tick', name, '--rerun', night, ...args);
    const rows = async (name: string): Promise<readonly string[]> =>
      JSON.parse((await holdfast('jobs', name, '--json')).stdout).map(
        ({ at, error = '', outcome, state }: Record<string, string>) => `${at} ${state} ${outcome} ${error}`.trim(),
      );

    it('runs a failed tick again as that tick, once, and keeps its record if the command cannot start', async () => {
      await tick('billing', nightMs, 'false');
      expect((await holdfast('doctor')).stdout).to.include(
        `holdfast tick billing --namespace default --rerun ${night} --`,
      );
      expect((await rerun('billing', '--', '/no/such/command')).code).to.equal(127);
      expect(await rows('billing')).to.deep.equal([`${night} failed failed the command exited with 1`]);
      const both = await Promise.all([rerun('billing', '--', ...ECHO), rerun('billing', '--', ...ECHO)]);
      expect(both.map(({ code, stdout }) => `${code} ${stdout}`)).to.have.members([`0 ran ${night}\n`, '0 ']);
      expect(await rows('billing')).to.deep.equal([`${night} ok done`]);
    });

    it("holds the job's lock, is unknown after a signal, and then runs only on request", async () => {
      await tick('mail', nightMs, 'false');
      const running = start('tick', 'mail', '--rerun', night, '--', 'sh', '-c', 'echo begun; exec sleep 600');
      await running.wrote('begun');
      expect((await holdfast('run', 'mail', '--', 'true')).code).to.equal(75);
      running.signal('SIGTERM');
      await running.ended;
      expect(await rerun('mail', '--', ...ECHO)).to.include({ code: 79, stdout: '' });
      expect((await rerun('mail', '--if-unknown', 'retry', '--', '/no/such/command')).code).to.equal(127);
      expect(await rows('mail')).to.deep.equal([`${night} failed unknown`]);
      expect(await rerun('mail', '--if-unknown', 'retry', '--', ...ECHO)).to.include({
        code: 0,
        stdout: `ran ${night}\n`,
      });
    });

    it('counts the first tick of a command that cannot start as missed, and reruns no other time', async () => {
      expect((await tick('export', nightMs, '/no/such/command')).code).to.equal(127);
      expect((await holdfast('jobs', 'export')).stdout).to.match(new RegExp(`${night} +missed\n[^]*overdue`));
      for (const ms of [nightMs + 1, nightMs - 24 * HOUR, nightMs + 24 * HOUR])
        expect(await holdfast('tick', 'export', '--rerun', iso(ms), '--', ...ECHO)).to.include({
          code: 78,
          stdout: '',
        });
      expect(await rerun('export', '--', ...ECHO)).to.include({ code: 0, stdout: `ran ${night}\n` });
    });

    it('does not run a night again under a changed schedule, from the shell or in the library', async () => {
      await tick('moved', nightMs, 'true');
      const moved = await tick('moved', nightMs - HOUR, ...ECHO);
      expect(moved).to.include({ code: 78, stdout: '' });
      expect(moved.stderr).to.include('period already run');
      const client = await connect(deployment.server().address);
      const options = { at: new Date(nightMs - HOUR), catchUp: { withinMs: 6 * HOUR, since: new Date(0) } };
      const refusal = await client.runScheduled('moved', options, () => expect.fail('ran')).catch((error) => error);
      await client.close();
      expect(refusal).to.include({ reason: 'ORDER_REFUSED' });
      expect(await rows('moved')).to.deep.equal([`${night} ok done`]);
    });
  });
}
