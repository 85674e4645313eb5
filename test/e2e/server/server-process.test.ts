import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { acquire, WireClient, type WireStream } from '#support/wire/wire-client.js';
import { connect } from '../../../client/src/index.js';
import { readySummary } from '../../../server/src/process/commands/startup-message.js';
import { METRICS } from '../../../server/src/telemetry/metric-table.js';

/** Returns an environment that makes Node.js run a script before the server. */
function importing(script: string): Readonly<Record<string, string>> {
  return { NODE_OPTIONS: `--import data:text/javascript,${encodeURIComponent(script)}` };
}

describe('holdfast-server, serving', () => {
  let server: ServerProcess | undefined;
  let client: WireClient | undefined;

  afterEach(async () => {
    client?.close();
    await server?.stop();
    client = undefined;
    server = undefined;
  });

  async function start(options: Parameters<typeof startServer>[0] = {}): Promise<ServerProcess> {
    server = await startServer(options);
    return server;
  }

  function session({ address }: ServerProcess): Promise<WireStream> {
    client = new WireClient(address);
    return client.openSession();
  }

  it('logs its address on one line', async () => {
    const { logs, address, pid, dataDir } = await start();
    const ready = logs.find((line) => line.event === 'ready');
    expect(ready).to.include({ level: 'info', address, pid, dataDir, store: 'embedded' });
    expect(address).to.match(/^127\.0\.0\.1:[1-9]\d+$/);
    expect(ready?.['serverId']).to.match(/^[0-9a-f]{8}-[0-9a-f]{4}-7/);
  });

  it('serves leases and counts them, with every metric documented', async () => {
    const { metricsUrl = '', ...rest } = await start();
    const stream = await session({ metricsUrl, ...rest });
    stream.write({ id: 2, kind: acquire('orders/42') });
    expect((await stream.answer(2)).kind?.$case).to.equal('granted');
    // The first scrape starts the scan of jobs, whose gauge appears once that has finished.
    const text = await eventually(PATIENCE_MS, 'the gauge of jobs', async () => {
      const scraped = await (await fetch(metricsUrl)).text();
      return scraped.includes('holdfast_jobs_in_trouble') ? scraped : undefined;
    });
    const served = [...text.matchAll(/^# TYPE (\S+) (\S+)$/gm)].map(([, name, type]) => `${name} ${type}`);
    const documented = Object.entries(METRICS).map(([name, { type }]) => `${name} ${type}`);
    // This server has no peers, nodes, database, certificate, access files or metric groups.
    const absent =
      /^holdfast_(certificate_\w+|(intents|peer_messages)_available|intents_apart|reload_failed|(postgres|node|group)_\w+|votes_refused_total|quorum) /;
    const expected = documented.filter((line) => !absent.test(line));
    expect(served).to.have.members(expected);
    expect(text).to.include('holdfast_acquires_total{outcome="granted"} 1\n');
    expect(text).to.include('holdfast_leases 1\n');
    expect(text).to.include('holdfast_sessions{state="attached"} 1\n');
    expect(text).to.match(/^holdfast_store_commit_grants_sum\{store="embedded"\} 1$/m);
    expect(text).to.not.include('orders/42');
  });

  it('logs sessions, and no secrets', async () => {
    const running = await start();
    const stream = await session(running);
    const opened = await running.logged((line) => line.event === 'session_opened');
    expect(opened).to.include({ level: 'info', clientName: 'wire test', resumed: false });
    stream.write({ id: 2, kind: { $case: 'close', value: {} } });
    await running.logged((line) => line.event === 'session_ended' && line['cause'] === 'closed');
    expect(JSON.stringify(running.logs)).to.not.match(/secret|hash/i);
  });

  it('logs library and Node.js warnings without their quoted values', async () => {
    const chatter =
      'setInterval(() => { console.error("E no \'hunter2\' here"); process.emitWarning("odd"); }, 100).unref()';
    const running = await start({ env: importing(chatter) });
    for (const text of ['E no … here', 'Warning: odd']) {
      expect(await running.logged((line) => line['text'] === text)).to.include({
        event: 'library_line',
        level: 'warn',
      });
    }
  });

  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    it(`exits with 0 immediately on ${signal} when no client is connected`, async () => {
      const running = await start();
      expect(await running.kill(signal)).to.deep.equal({ code: 0, signal: null });
      expect(running.logs.at(-1)).to.include({ event: 'stopped' });
    });
  }

  it('keeps running when SIGHUP reloads its files', async () => {
    const running = await start();
    running.signal('SIGHUP');
    await using client = await connect(running.address);
    expect((await client.acquire('orders/42')).state).to.equal('held');
    expect(await running.kill('SIGTERM')).to.deep.equal({ code: 0, signal: null });
  });

  it('drains: notifies clients, waits for them to leave and exits with 0', async () => {
    const running = await start();
    const stream = await session(running);
    running.signal('SIGTERM');
    await stream.frame((frame) => frame.kind?.$case === 'draining');
    expect(await running.logged((line) => line.event === 'draining')).to.include({ streams: 1, signal: 'SIGTERM' });
    stream.call.cancel();
    expect(await running.ended).to.deep.equal({ code: 0, signal: null });
  });

  it('drains a single-address client immediately, which then releases at the restarted server', async () => {
    const first = await start({ args: ['--drain-timeout', '1h'] });
    await using holder = await connect(first.address, { name: 'holder' });
    const lease = await holder.acquire('orders/42', { ttlMs: 60_000 });
    first.signal('SIGTERM');
    expect(await first.ended).to.deep.equal({ code: 0, signal: null });
    const released = lease.release();
    const successor = await startServer({ dataDir: first.dataDir, args: ['--listen', first.address] });
    try {
      expect(await released).to.deep.equal({ outcome: 'released' });
      expect(await successor.logged((line) => line.event === 'session_opened')).to.include({ resumed: true });
    } finally {
      await successor.stop();
    }
  });

  it('closes streams that outlast the drain timeout and exits with 0', async () => {
    const running = await start({ args: ['--drain-timeout', '300ms'] });
    const stream = await session(running);
    running.signal('SIGTERM');
    const { code, infos } = await stream.ended();
    expect(code).to.equal('UNAVAILABLE');
    expect(infos[0]?.reason).to.equal('DRAINING');
    expect(await running.ended).to.deep.equal({ code: 0, signal: null });
  });

  it('exits with 1 immediately on the second signal', async () => {
    const running = await start({ args: ['--drain-timeout', '1h'] });
    const stream = await session(running);
    running.signal('SIGTERM');
    await stream.frame((frame) => frame.kind?.$case === 'draining');
    expect(await running.kill('SIGINT')).to.deep.equal({ code: 1, signal: null });
    // An earlier line that was being written can arrive after this one.
    expect(running.logs.find(({ event }) => event === 'stopped_at_once')).to.include({ signal: 'SIGINT' });
  });

  it('starts again on the directory of a server that was killed', async () => {
    const first = await start();
    await first.kill('SIGKILL');
    const second = await startServer({ dataDir: first.dataDir });
    expect(await second.stop()).to.deep.equal({ code: 0, signal: null });
  });

  for (const [what, crash] of [
    ['an exception', "throw new Error('boom')"],
    ['a rejection', "Promise.reject(new Error('boom'))"],
  ] as const) {
    it(`logs ${what} that is not caught, and exits with 1`, async () => {
      const running = await start({ env: importing(`process.on('SIGUSR2', () => { ${crash} })`) });
      expect(await running.kill('SIGUSR2')).to.deep.equal({ code: 1, signal: null });
      const fatal = running.logs.find(({ level }) => level === 'fatal');
      expect(fatal).to.include({ event: 'crashed' });
      expect(JSON.stringify(fatal?.['error'])).to.include('boom');
    });
  }

  it('exits with 3 when a commit fails, without acknowledging the grant', async () => {
    const running = await start();
    const stream = await session(running);
    // A file size limit of zero fails every write, also those to the space that the store has reserved.
    await promisify(execFile)('prlimit', ['--pid', String(running.pid), '--fsize=0']);
    stream.write({ id: 2, kind: acquire('orders/42') });
    expect(await running.ended).to.deep.equal({ code: 3, signal: null });
    expect(running.logs.find(({ level }) => level === 'fatal')).to.include({ event: 'store_failed' });
    await stream.ended();
    expect(stream.frames.filter((frame) => frame.kind?.$case === 'granted')).to.deep.equal([]);
  });

  it('listens on a Unix socket, replacing a stale one', async () => {
    const { dataDir } = await start({ args: ['--metrics-listen', 'off'] });
    const args = ['--listen', `unix:${dataDir}.sock`, '--metrics-listen', 'off'];
    const first = await startServer({ args });
    await first.kill('SIGKILL');
    await first.stop();
    const second = await startServer({ args });
    expect(second.address).to.equal(`unix:${dataDir}.sock`);
    expect(second.metricsUrl).to.equal(undefined);
    expect(await second.stop()).to.deep.equal({ code: 0, signal: null });
  });
});

describe('the startup banner', () => {
  const store = { kind: 'embedded', directory: '/data' } as const;
  const facts = { version: '1.2.3', address: '127.0.0.1:7420', metrics: undefined, store };

  it('shows the address and an example command', () => {
    expect(readySummary(facts).split('\n')).to.deep.equal([
      'Holdfast 1.2.3 is ready at 127.0.0.1:7420',
      '  leases    /data',
      '  metrics   off',
      '  try       node_modules/.bin/holdfast run demo -- echo hello',
      '',
    ]);
  });

  it('includes a non-default address in the example command', () => {
    expect(readySummary({ ...facts, address: 'unix:/run/h' })).to.include('holdfast --server unix:/run/h run demo');
  });
});
