import { hash, randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { type CommandRun, runHoldfast } from '#support/holdfast-command.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { SnippetFolder } from '#support/snippets.js';
import { HEADER } from '../../../client/src/cli/intents/export-file.js';
import { tickKey } from '../../../client/src/jobs/tick-key.js';

describe('monitoring jobs', () => {
  const longAgo = new Date(Date.now() - 30 * 3_600_000);
  let folder: SnippetFolder;
  let server: ServerProcess;
  const holdfast = (...args: readonly string[]): Promise<CommandRun> => runHoldfast(args, { server: server.address });
  const check = async (name: string, period = '1d'): Promise<unknown> =>
    (await holdfast('jobs', name, '--expect-within', period)).code;

  before(async () => {
    folder = new SnippetFolder();
    server = await startServer({ args: ['--intents-keep', '2d'] });
    const tick = (name: string, fields: object, earlierMs = 0): object => {
      const attempt = { fingerprint: '', leaseId: randomUUID(), token: '1', clientName: 'biller', begunAt: longAgo };
      return { namespace: 'default', key: tickKey(name, longAgo.getTime() - earlierMs), ...attempt, ...fields };
    };
    const failed = { state: 'failed', finishedAt: longAgo, failure: { message: 'no database' } };
    const done = { state: 'done', finishedAt: longAgo, result: {} };
    const aheadMs = -100 * 3_600_000;
    const records = [
      ...Array.from({ length: 60 }, (_, index) => tick('ahead-failing', done, aheadMs + index)),
      tick('ahead-failing', failed),
      tick('ahead-only', failed, aheadMs),
      tick('ahead-working', failed, aheadMs),
      tick('ahead-working', { ...done, finishedAt: new Date() }),
      tick('billing', failed),
      tick('crashed', { state: 'unknown' }),
      tick('slow', { state: 'done', finishedAt: new Date(), result: {} }),
      ...Array.from({ length: 60 }, (_, index) => tick('slow', failed, index + 1)),
      tick('slow', { ...failed, namespace: 'shop' }),
      tick('stopped', { state: 'unknown', namespace: 'shop' }),
    ];
    const file = join(folder.path, 'records');
    writeFileSync(
      file,
      [HEADER, ...records, { records: records.length }].map((line) => JSON.stringify(line)).join('\n'),
    );
    const imported = await holdfast('intents', 'import', file);
    expect(imported.code, imported.stderr).to.equal(0);
  });
  after(async () => {
    folder.remove();
    await server.stop();
  });

  it('doctor names the jobs of every namespace whose latest tick failed or is unknown', async () => {
    const { code, stdout } = await holdfast('doctor');
    expect(code).to.equal(0);
    expect(stdout).to.match(/job slow: .* failed\n.*holdfast jobs slow --namespace shop/);
    expect(stdout).to.match(/job stopped: .* unknown outcome/);
    expect(stdout).not.to.include('slow --namespace default');
  });

  it('--expect-within counts a run from its end, and a settled tick from its start', async () => {
    const settled = await holdfast('intents', 'settle', tickKey('crashed', longAgo.getTime()), '--done', 'null');
    expect(settled.code).to.equal(0);
    const checks = [check('slow'), check('crashed'), check('crashed', '2d'), check('missing')];
    expect(await Promise.all(checks)).to.deep.equal([0, 80, 0, 80]);
  });

  it('is not misled by the records of future ticks', async () => {
    expect(await Promise.all([check('ahead-working'), check('ahead-failing')])).to.deep.equal([0, 80]);
    const { stdout } = await holdfast('doctor');
    expect(stdout.match(/(?<=job )ahead-\w+(?=: its latest tick)/g)).to.deep.equal(['ahead-failing', 'ahead-only']);
    expect(stdout.match(/job ahead-\w+: .* early on biller/g)).to.have.lengthOf(3);
  });

  it("recovers after the guide's rerun of a failed night", async () => {
    const page = 'docs/guides/monitoring-jobs.md';
    const [command, script] = blocksOf(page, pageText(page)).filter(({ words }) => words.includes('rerun'));
    writeFileSync(join(folder.path, 'billing.mjs'), 'export const bill = (night) => console.log(night.toISOString());');
    writeFileSync(join(folder.path, 'rerun.mjs'), script?.text ?? expect.fail('the guide has no rerun'));
    const [, ...args] = (command?.text ?? '').replace(/\S+Z/, longAgo.toISOString()).trim().split(' ');
    expect(await check('billing')).to.equal(80);
    const rerun = await holdfast(...args.with(-1, join(folder.path, args.at(-1) ?? '')));
    expect(rerun).to.include({ code: 0, stdout: `${longAgo.toISOString()}\n` });
    expect(await check('billing')).to.equal(0);
    expect((await holdfast('doctor')).stdout).not.to.include('job billing');
  });

  it('--expect-within reports a missing permission', async () => {
    const [token, tokens, permissions] = [randomUUID(), join(folder.path, 'tokens'), join(folder.path, 'permissions')];
    writeFileSync(tokens, `biller sha256:${hash('sha256', token)}\n`);
    writeFileSync(permissions, 'biller acquire default/*\nbiller inspect default/intent:holdfast-job/mail@*\n');
    const secured = await startServer({ args: ['--tokens', tokens, '--permissions', permissions] });
    const monitor = (name: string): Promise<CommandRun> =>
      runHoldfast(['jobs', name, '--expect-within', '1h', '--access-token', token], { server: secured.address });
    const [denied, allowed] = await Promise.all([monitor('billing'), monitor('mail')]).finally(() => secured.stop());
    expect([denied.code, allowed.code]).to.deep.equal([77, 80]);
    expect(denied.stderr).to.include('inspect');
  });
});
