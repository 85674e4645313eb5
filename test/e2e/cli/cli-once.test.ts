import { readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { type CommandRun, runHoldfast, startHoldfast } from '#support/holdfast-command.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('holdfast once', () => {
  let folder: string;
  let log: string;
  let server: ServerProcess;

  before(async () => {
    server = await startServer();
    folder = await mkdtemp(join(tmpdir(), 'holdfast-once-'));
    log = join(folder, 'log');
  });
  after(async () => {
    await server.stop();
    await rm(folder, { recursive: true });
  });

  const holdfast = (...args: readonly string[]): Promise<CommandRun> => runHoldfast(args, { server: server.address });
  /** Counts executions. Each appends one line. */
  const done = (what: string): number =>
    readFileSync(log, 'utf8')
      .split('\n')
      .filter((line) => line === what).length;

  it('does not repeat a killed run until an operator settles its outcome', async () => {
    const script = `echo report >> ${log}; echo begun; exec sleep 600`;
    const killed = startHoldfast(['once', 'report', '--ttl', '1s', '--', 'sh', '-c', script], {
      server: server.address,
    });
    await killed.wrote('begun');
    killed.signal('SIGKILL');
    await killed.ended;
    const again = await holdfast('once', 'report', '--wait', '20s', '--', 'sh', '-c', script);
    expect(again.code).to.equal(79);
    expect(again.stderr).to.match(
      /recorded no outcome; check the work, then run: holdfast intents settle report --done RESULT, or --not-done/,
    );
    const listed = await holdfast('intents', 'rep', '--unfinished', '--json');
    expect(JSON.parse(listed.stdout)).to.have.length(1);
    expect(JSON.parse(listed.stdout)[0]).to.include({ key: 'report', state: 'unknown' });
    const settled = await holdfast('intents', 'settle', 'report', '--done', '{"exitCode":4}');
    expect(settled).to.include({ code: 0, stdout: 'report is settled: it was done\n' });
    const repeated = await holdfast('once', 'report', '--', 'sh', '-c', script);
    expect(repeated).to.include({ code: 4, stderr: 'holdfast: report was done before\n' });
    expect(done('report')).to.equal(1);
    const late = await holdfast('intents', 'settle', 'report', '--done', '{"exitCode":0}');
    expect(late.code).to.equal(78);
    expect(late.stderr).to.include('it has ended already: done');
    expect((await holdfast('intents', 'settle', 'report', '--not-done')).code).to.equal(0);
    expect((await holdfast('once', 'report', '--', 'echo', 'again')).stdout).to.equal('again\n');
  });

  it('keeps its record beyond --intents-keep, also through an export, unless --keep says otherwise', async () => {
    const args = ['--intents-keep', '1s'];
    const servers = await Promise.all([startServer({ args }), startServer({ args })]);
    const [from, to] = servers.map(({ address }) => address);
    const once = async (server: string, text: string, ...flags: readonly string[]): Promise<string> =>
      (await runHoldfast(['once', ...flags, '--', 'echo', text], { server })).stdout;
    try {
      await once(from, 'first', 'lasting');
      await once(from, 'first', 'recurring', '--keep', '2s');
      await eventually(PATIENCE_MS, 'the expiry', async () =>
        (await once(from, 'second', 'recurring')) === 'second\n' ? true : undefined,
      );
      const file = join(folder, 'export');
      await writeFile(file, (await runHoldfast(['intents', 'export'], { server: from })).stdout);
      expect(await runHoldfast(['intents', 'import', file], { server: to })).to.include({ code: 0, stderr: '' });
      for (const server of [from, to]) expect(await once(server, 'second', 'lasting')).to.equal('first\n');
      expect((await runHoldfast(['intents', 'settle', 'lasting', '--not-done'], { server: to })).code).to.equal(0);
    } finally {
      await Promise.all(servers.map((each) => each.stop()));
    }
  });

  it('lists the exit code of a settled result wherever it stands, and the client that made the attempt', async () => {
    await using client = await connect(server.address, { name: 'payer' });
    const results = {
      'declined/last': ['{"stdout":"\\"exitCode\\":1,","step":{"exitCode":2},"exitCode":3}', 3],
      'declined/nested': ['{"steps":[{"exitCode":2}]}', undefined],
    } as const;
    for (const [key, [json, exitCode]] of Object.entries(results)) {
      await client.once(key, {}, () => Promise.reject(new Error('crash'))).catch(() => undefined);
      await holdfast('intents', 'settle', key, '--done', json);
      const [listed] = JSON.parse((await holdfast('intents', key, '--json')).stdout);
      expect([listed.clientName, listed.exitCode]).to.deep.equal(['payer', exitCode]);
      expect((await client.once(key, {}, () => 0)).result).to.deep.equal(JSON.parse(json));
    }
  });

  it('settles a key that a client has stored as a hash', async () => {
    await using client = await connect(server.address);
    const key = 'k'.repeat(300);
    await client.once(key, {}, () => Promise.reject(new Error('crash'))).catch(() => undefined);
    expect(await holdfast('intents', 'settle', key, '--done', '7')).to.include({ code: 0 });
    expect(await client.once(key, {}, () => 8)).to.deep.equal({ result: 7, replayed: true });
  });

  it('refuses to settle a run in progress', async () => {
    const working = startHoldfast(['once', 'busy', '--', 'sh', '-c', 'echo begun; exec sleep 600'], {
      server: server.address,
    });
    await working.wrote('begun');
    const listed = await holdfast('intents', 'busy');
    expect(listed.stdout).to.match(/^KEY {3}STATE {8}BEGUN .*\nbusy {2}in progress {2}20/);
    const settled = await holdfast('intents', 'settle', 'busy', '--not-done');
    expect(settled.code).to.equal(75);
    working.signal('SIGTERM');
    expect((await working.ended).code).to.equal(143);
    expect((await holdfast('intents', 'settle', 'busy', '--not-done')).code).to.equal(0);
    expect((await holdfast('once', 'busy', '--', 'echo', 'now')).stdout).to.equal('now\n');
  });

  /** Signals a run whose command then exits by itself. Returns that run and the next one with its key. */
  async function signalled(signal: NodeJS.Signals, code: number, ...flags: readonly string[]) {
    const key = [signal, code, ...flags].join('/');
    const script = `process.on('${signal}', () => process.exit(${code})); console.log('begun'); setTimeout(Date, 30e3)`;
    const run = startHoldfast(['once', key, ...flags, '--', process.execPath, '-e', script], {
      server: server.address,
    });
    await run.wrote('begun');
    run.signal(signal);
    return { first: await run.ended, next: await holdfast('once', key, '--', 'echo', 'again') };
  }

  it('leaves the outcome unknown if the command fails after a stop signal', async () => {
    const runs = await Promise.all(
      (['SIGINT', 'SIGQUIT', 'SIGTERM', 'SIGHUP'] as const).map((signal) => signalled(signal, 3)),
    );
    expect(runs.map(({ first }) => first.code)).to.deep.equal([3, 3, 3, 3]);
    expect(runs.map(({ next }) => next.code)).to.deep.equal([79, 79, 79, 3]);
    expect((await signalled('SIGTERM', 3, '--again-on', '3')).next.stdout).to.equal('again\n');
  });

  it('leaves exit code 0 after a stop signal unknown, unless --no-unknown-if-stopped is set', async () => {
    const [trusted, ...strict] = await Promise.all([
      signalled('SIGTERM', 0, '--no-unknown-if-stopped'),
      signalled('SIGTERM', 0),
      signalled('SIGTERM', 0, '--unknown-if-stopped'),
    ]);
    expect([trusted.first.code, trusted.next.code, trusted.next.stdout]).to.deep.equal([0, 0, 'begun\n']);
    for (const { first, next } of strict) expect([first.code, next.code]).to.deep.equal([79, 79]);
  });

  it('reruns a command that reported no effect or failed to start', async () => {
    const busy = ['once', 'import', '--again-on', '3,5', '--'];
    expect((await holdfast(...busy, 'sh', '-c', 'exit 5')).code).to.equal(5);
    expect((await holdfast(...busy, '/no/such/program')).code).to.equal(127);
    expect(await holdfast(...busy, 'echo', 'imported')).to.include({ code: 0, stdout: 'imported\n' });
  });

  it('leaves exit code 137 unknown unless it is listed itself, and matches no stopped command by a range', async () => {
    const nextCode = async (code: number, ...flags: readonly string[]): Promise<unknown> => {
      const key = ['exit', code, ...flags].join('/');
      expect((await holdfast('once', key, ...flags, '--', 'sh', '-c', `exit ${code}`)).code).to.equal(code);
      return (await holdfast('once', key, '--', 'true')).code;
    };
    const killed = [nextCode(137), nextCode(137, '--again-on', '1-255'), nextCode(137, '--again-on', '1-9,137')];
    expect(await Promise.all(killed)).to.deep.equal([79, 79, 0]);
    const ranged = [3, 4, 5].map((code) => nextCode(code, '--again-on', '1-3,5-9'));
    expect(await Promise.all(ranged)).to.deep.equal([0, 4, 0]);
    expect((await signalled('SIGTERM', 3, '--again-on', '1-255')).next.code).to.equal(79);
  });

  it('points explain and revoke from a running key to its lock', async () => {
    const working = startHoldfast(['once', 'stuck', '--', 'sh', '-c', 'echo begun; exec sleep 600'], {
      server: server.address,
    });
    await working.wrote('begun');
    const [key, prefix, revoked] = await Promise.all([
      holdfast('explain', 'stuck'),
      holdfast('explain', 'stu'),
      holdfast('revoke', 'stuck'),
    ]);
    expect(key.stdout).to.include('holdfast explain intent:stuck');
    expect(prefix.stdout).not.to.include('intent:');
    expect(revoked.code).to.equal(78);
    expect(revoked.stderr).to.include('holdfast revoke intent:stuck');
    expect((await holdfast('revoke', 'intent:stuck')).code).to.equal(0);
    await working.ended;
  });

  it('lists the exit code of a failed command, but keeps no record after a code in --again-on', async () => {
    expect((await holdfast('once', 'night/kept', '--', 'sh', '-c', 'exit 3')).code).to.equal(3);
    expect((await holdfast('once', 'night/again', '--again-on', '1-255', '--', 'sh', '-c', 'exit 3')).code).to.equal(3);
    expect((await holdfast('intents', 'night/')).stdout).to.match(/^KEY .*\nnight\/kept .* 3\n$/);
  });

  it('stops a command at --max-hold, and keeps the digits of the result with which its key is settled', async () => {
    const hung = await holdfast('once', 'hung', '--max-hold', '2s', '--', 'sleep', '600');
    expect(hung.code).to.equal(76);
    expect(hung.stderr).to.include('maximum hold reached').and.include('outcome unknown');
    expect((await holdfast('intents', 'settle', 'hung', '--done', '{"id": 1234567890123456789}')).code).to.equal(0);
    expect((await holdfast('once', 'hung', '--', 'false')).stdout).to.equal('{"id":1234567890123456789}\n');
  });

  it("leaves the key free if its flags do not suit the server's default TTL", async () => {
    expect((await holdfast('once', 'flags', '--kill-after', '1m', '--', 'true')).code).to.equal(64);
    expect(await holdfast('once', 'flags', '--', 'echo', 'ran')).to.include({ code: 0, stdout: 'ran\n' });
  });

  it('forwards all of a long output and stores its beginning', async () => {
    const long = ['once', 'long', '--', 'sh', '-c', 'yes 0123456 | head -c 200000'];
    expect((await holdfast(...long)).stdout).to.have.length(200_000);
    const again = await holdfast(...long);
    expect(again.stdout).to.equal('0123456\n'.repeat(2_560));
    expect(again.stderr).to.include('its recorded output is truncated');
  });

  it('exits on a signal even if the server that should record the result is gone', async () => {
    const script = `trap '' INT; kill -KILL ${server.pid}; echo over`;
    const running = startHoldfast(['once', 'orphan', '--', 'sh', '-c', script], { server: server.address });
    await running.wrote('over');
    // Repeat the signal: while the command is alive, signals go to it and are ignored.
    const impatience = setInterval(() => running.signal('SIGINT'), 100);
    const { code, stderr } = await running.ended;
    clearInterval(impatience);
    expect(code).to.equal(79);
    expect(stderr).to.include('the command of orphan returned 0, which could not be recorded (stopped by SIGINT)');
  });
});
