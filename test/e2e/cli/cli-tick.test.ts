import { hash, randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { parse } from 'yaml';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import {
  type CommandRun,
  localHoldfastCommand,
  type RunningCommand,
  startHoldfast,
} from '#support/holdfast-command.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { run, SnippetFolder } from '#support/snippets.js';
import { TcpProxy } from '#support/tcp-proxy.js';

const HOUR_MS = 3_600_000;
const OWED = ['--within', '6h', '--since', '2026-01-01'];
const ECHO = 'echo "ran $HOLDFAST_TICK"';
const catchUp = { withinMs: 6 * HOUR_MS, since: new Date(0) };

const iso = (ms: number): string => new Date(ms).toISOString();
const lastMinute = (): number => Math.floor(Date.now() / 60_000) * 60_000;
/** The flags of a daily job that has a tick at this time. */
function daily(ms: number): readonly string[] {
  const at = new Date(ms);
  return ['--cron', `${at.getUTCSeconds()} ${at.getUTCMinutes()} ${at.getUTCHours()} * * *`, '--time-zone', 'UTC'];
}

describe('holdfast tick', () => {
  let server: ServerProcess;
  let client: Client;
  let folder: SnippetFolder;
  let atMs: number;

  before(async () => {
    server = await startServer();
    client = await connect(server.address, { name: 'library' });
    folder = new SnippetFolder();
  });
  beforeEach(() => {
    atMs = lastMinute();
  });
  after(async () => {
    folder.remove();
    await client.close();
    await server.stop();
  });

  /** Starts a machine of a daily job whose tick is `atMs`. Later flags override earlier ones. */
  const start = (name: string, script: string, flags: readonly string[] = [], at = server.address): RunningCommand =>
    startHoldfast(['tick', name, ...daily(atMs), ...OWED, ...flags, '--', 'sh', '-c', script], { server: at });
  const tick = (...args: Parameters<typeof start>): Promise<CommandRun> => start(...args).ended;
  const holdfast = (...args: readonly string[]): Promise<CommandRun> =>
    startHoldfast(args, { server: server.address }).ended;
  const records = async (name: string): Promise<readonly Record<string, string>[]> =>
    JSON.parse((await holdfast('jobs', name, '--json')).stdout);
  const waiterOf = (name: string): Promise<unknown> =>
    eventually(PATIENCE_MS, `a waiter for ${name}`, async () => {
      const { stdout } = await holdfast('explain', name, '--json');
      return stdout.includes('the-waiter') || undefined;
    });

  it('lists a failed tick, fails every later machine, and does not repeat the command', async () => {
    expect((await tick('failing', 'exit 3')).code).to.equal(3);
    const next = await tick('failing', ECHO, ['--if-unknown', 'retry']);
    expect(next).to.include({ code: 81, stdout: '' });
    expect(next.stderr).to.include('the command exited with 3');
    const [record] = await records('failing');
    expect(record).to.include({ at: iso(atMs), outcome: 'failed', error: 'the command exited with 3' });
  });

  it('leaves the outcome unknown after a signal, even if the command exits with 0', async () => {
    const evicted = start('evicted', "trap 'exit 0' TERM; echo begun; sleep 600 & wait", ['--if-unknown', 'retry']);
    await evicted.wrote('begun');
    evicted.signal('SIGTERM');
    expect(await evicted.ended).to.include({ code: 79, stdout: 'begun\n' });
    const next = await tick('evicted', ECHO);
    expect(next).to.include({ code: 79, stdout: '' });
    expect(next.stderr).to.include('holdfast intents settle holdfast-job/evicted@');
    expect(await tick('evicted', ECHO, ['--if-unknown', 'retry'])).to.include({
      code: 0,
      stdout: `ran ${iso(atMs)}\n`,
    });
  });

  it('leaves the outcome unknown after a kill, exit code 137 or the maximum hold', async () => {
    const codes = async (name: string, script: string, ...flags: readonly string[]): Promise<unknown> => [
      (await tick(name, script, flags)).code,
      (await tick(name, ECHO)).code,
    ];
    expect(await codes('killed', 'kill -KILL $$')).to.deep.equal([137, 79]);
    expect(await codes('step', 'exit 137')).to.deep.equal([137, 79]);
    expect(await codes('hung', 'sleep 600', '--max-hold', '2s', '--if-unknown', 'retry')).to.deep.equal([76, 79]);
  });

  it('leaves the tick owed if its command cannot start', async () => {
    const missing = await holdfast('tick', 'unstarted', ...daily(atMs), ...OWED, '--', '/no/such/program');
    expect(missing.code).to.equal(127);
    expect((await tick('unstarted', ECHO, ['--kill-after', '1m'])).code).to.equal(64);
    expect(await tick('unstarted', ECHO)).to.include({ code: 0, stdout: `ran ${iso(atMs)}\n` });
  });

  it('waits for an earlier run of the job, and leaves the tick owed if a signal ends that wait', async () => {
    const earlier = await client.acquire('serial');
    const stopped = start('serial', ECHO, ['--name', 'the-waiter']);
    await waiterOf('serial');
    stopped.signal('SIGTERM');
    expect(await stopped.ended).to.include({ code: 143, stdout: '' });
    const next = start('serial', 'echo "$HOLDFAST_TOKEN"', ['--name', 'the-waiter']);
    await waiterOf('serial');
    const { token } = earlier;
    await earlier.release();
    const { code, stdout } = await next.ended;
    expect(code).to.equal(0);
    expect(Number(stdout)).to.be.above(Number(token));
  });

  it('gives up with 75 when the next tick is due while an earlier run continues', async () => {
    await using _earlier = await client.acquire('blocked');
    const flags = ['--cron', '*/3 * * * * *', '--tolerance', '2s'];
    expect(await tick('blocked', ECHO, flags)).to.include({ code: 75, stdout: '' });
  });

  it("waits beyond the window for a library's run of the tick, and reports its record", async () => {
    atMs -= HOUR_MS;
    let waiter: RunningCommand | undefined;
    await client.runScheduled('shared', { at: new Date(atMs), catchUp }, async () => {
      waiter = start('shared', ECHO, ['--within', '1m']);
      await waiter.wrote('is running at library');
    });
    const { code, stdout, stderr } = await (waiter ?? expect.fail('the library did not run the tick')).ended;
    expect([code, stdout]).to.deep.equal([0, '']);
    expect(stderr).to.include('was done by library').and.include('before this start');
  });

  it('waits for a tick that is within the tolerance', async () => {
    atMs = Math.ceil(Date.now() / 1_000) * 1_000 + 3_000;
    expect(await tick('early', ECHO)).to.include({ code: 0, stdout: `ran ${iso(atMs)}\n`, stderr: '' });
    const [record] = await records('early');
    expect(Date.parse(record?.['begunAt'] ?? '')).to.be.at.least(atMs);
  });

  it('waits for its tick after a start that is an hour early, and reports the night before', async () => {
    atMs += HOUR_MS;
    const said = async (name: string, ...flags: readonly string[]): Promise<string> => {
      const early = start(name, ECHO, flags);
      await early.wrote(`at ${iso(atMs)} is due in`);
      early.signal('SIGTERM');
      const { code, stdout, stderr } = await early.ended;
      expect([code, stdout]).to.deep.equal([143, '']);
      return stderr;
    };
    expect(await said('summer')).to.include(`${iso(atMs - 24 * HOUR_MS)} has no record`);
    // The night before goes first while it is owed.
    const owed = await tick('summer', `${ECHO}; exit 3`, ['--within', '24h']);
    expect(owed).to.include({ code: 3, stdout: `ran ${iso(atMs - 24 * HOUR_MS)}\n` });
    expect(await said('summer', '--within', '24h')).to.include('the command exited with 3');
  });

  it('runs the tick for which it has started early', async () => {
    atMs = Math.ceil(Date.now() / 1_000) * 1_000 + 4_000;
    expect(await tick('ahead', ECHO, ['--tolerance', '500ms'])).to.include({ code: 0, stdout: `ran ${iso(atMs)}\n` });
  });

  it("refuses AWS's form of an expression, and warns of others that schedulers read differently", async () => {
    const aws = await tick('aws', ECHO, ['--cron', '0 3 * * ? *']);
    expect(aws.stderr).to.include('Write "0 3 * * * *" to keep these ticks, or "0 3 * * *" for the other meaning');
    expect(aws).to.include({ code: 64, stdout: '' });
    expect((await tick('days', ECHO, ['--cron', '0 3 */2 * MON'])).stderr).to.include('ambiguous schedule: days');
  });

  it('fails if the scheduler starts it two hours before its tick, as with another zone', async () => {
    atMs += 2 * HOUR_MS;
    const { code, stdout, stderr } = await tick('zone', ECHO);
    expect([code, stdout]).to.deep.equal([82, '']);
    expect(stderr).to.match(/was due 22h \dm before this start.*\n.*its window has passed/);
  });

  it('runs a tick that is not after --since only within the tolerance, and without a record', async () => {
    atMs = Math.floor(Date.now() / 1_000) * 1_000;
    const flags = ['--since', '2200-01-01', '--tolerance', '28s'];
    const first = await tick('rollout', ECHO, flags);
    expect(first).to.include({ code: 0, stdout: `ran ${iso(atMs)}\n` });
    expect(first.stderr).to.include('gets no record');
    expect(await tick('rollout', ECHO, flags)).to.include({ code: 82, stdout: '' });
    atMs -= 60_000;
    expect(await tick('rollout', ECHO, flags)).to.include({ code: 82, stdout: '' });
  });

  it('keeps connecting while the tick is owed, and then exits with 69', async () => {
    const proxy = await TcpProxy.start(server.address);
    proxy.cut(true);
    const hasty = ['--connect-timeout', '200ms', '--tolerance', '500ms'];
    const patient = start('outage', ECHO, hasty, proxy.address);
    const missed = await tick('outage', ECHO, [...hasty, '--within', '1s'], proxy.address);
    await patient.wrote('trying for another');
    proxy.cut(false);
    const caughtUp = await patient.ended.finally(() => proxy.stop());
    expect(missed).to.include({ code: 69, stdout: '' });
    expect(caughtUp).to.include({ code: 0, stdout: `ran ${iso(atMs)}\n` });
  });

  it('names the flag that the server refuses', async () => {
    for (const flags of [
      ['--cron', '0 3 30 2 *'],
      ['--time-zone', 'Europe/Bonn'],
      ['--ttl', '1h'],
      ['--within', '300d'],
    ]) {
      const { code, stderr } = await tick('refused', ECHO, flags);
      expect(code, stderr).to.equal(64);
      expect(stderr).to.include(`${flags[0]} `);
    }
  });

  it('prints the permission line that a denied job needs', async () => {
    const [token, tokens, permissions] = [randomUUID(), join(folder.path, 'tokens'), join(folder.path, 'permissions')];
    writeFileSync(tokens, `biller sha256:${hash('sha256', token)}\n`);
    writeFileSync(permissions, 'biller acquire default/denied\n');
    const secured = await startServer({ args: ['--tokens', tokens, '--permissions', permissions] });
    const notOwed = ['--since', new Date().toISOString()];
    const ticks = [[], notOwed].map((flags) =>
      tick('denied', ECHO, ['--access-token', token, ...flags], secured.address),
    );
    for (const denied of await Promise.all(ticks).finally(() => secured.stop())) {
      expect(denied).to.include({ code: 77, stdout: '' });
      expect(denied.stderr.match(/<identity> schedule default\/denied/g), denied.stderr).to.have.length(1);
    }
  });

  it('is the remedy for a --hold-at-least that is too long', async () => {
    const flags = ['held', '--ttl', '30s', '--hold-at-least', '10m'];
    for (const { stderr } of await Promise.all([
      holdfast('run', ...flags, '--', 'true'),
      holdfast('acquire', ...flags),
    ])) {
      expect(stderr).to.match(/--hold-at-least is 10m; .* to 1m .*--max-ttl.* use holdfast tick/);
    }
  });

  describe('as the manual shows it', () => {
    const pages = ['docs/guides/scheduled-jobs.md', 'docs/guides/monitoring-jobs.md', 'docs/reference/cli.md'];
    const blocks = pages.flatMap((page) => blocksOf(page, pageText(page)));
    const block = (part: string): string =>
      blocks.find(({ text }) => text.includes(part))?.text ?? expect.fail(`no block with ${part}`);

    /** Runs a line of the manual in a shell, with the job's tick moved to the present. */
    function runLine(line: string): Promise<string> {
      const { program, args } = localHoldfastCommand();
      const format = { timeZone: 'Europe/Berlin', hour: 'numeric', minute: 'numeric' } as const;
      const [hour, minute] = new Date(atMs).toLocaleTimeString('en-GB', format).split(':').map(Number);
      const script = line
        .replace(/\S*holdfast tick/, `"${program}" ${args.join(' ')} --server ${server.address} tick`)
        .replace('0 3 * * *', `${minute} ${hour} * * *`)
        .replace('/opt/billing/run', `sh -c '${ECHO}'`);
      return run('sh', '-c', script);
    }

    it('runs a night once from a crontab, a timer and a CronJob', async () => {
      const { spec } = parse(block('kind: CronJob'));
      const [{ command, args }] = spec.jobTemplate.spec.template.spec.containers;
      expect(args).to.include.members([spec.schedule, spec.timeZone]);
      const lines = [
        /^0 3 \* \* \* (.*)$/m.exec(block('PATH='))?.[1],
        /^ExecStart=(.*\\\n.*)$/m.exec(block('OnCalendar='))?.[1],
        [...command, ...args].map((word: string) => (word.includes(' ') ? `'${word}'` : word)).join(' '),
        blocks.findLast(({ text }) => text.startsWith('holdfast tick billing --cron'))?.text,
      ];
      const outputs: string[] = [];
      for (const line of lines) outputs.push(await runLine(line ?? expect.fail('a snippet has changed')));
      expect(outputs.join('')).to.match(/^ran \S+\n$/);
      expect((await records('billing')).map(({ outcome }) => outcome)).to.deep.equal(['done']);
    });

    it('reruns a failed night by hand', async () => {
      expect((await tick('invoices', 'exit 3')).code).to.equal(3);
      const line = block('Z -- /opt/billing/run').replace(/billing --rerun \S+/, `invoices --rerun ${iso(atMs)}`);
      expect(await runLine(line)).to.equal(`ran ${iso(atMs)}\n`);
      expect((await records('invoices')).map(({ outcome }) => outcome)).to.deep.equal(['done']);
    });
  });
});
