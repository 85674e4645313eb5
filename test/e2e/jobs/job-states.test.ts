import { hash, randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { type CommandRun, runHoldfast } from '#support/holdfast-command.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { SnippetFolder } from '#support/snippets.js';
import { MAX_JOBS, MAX_JOBS_PER_IDENTITY } from '../../../server/src/idempotency/job-entry.js';

const HOUR = 3_600_000;
const HTTP = ['--http-listen', '127.0.0.1:0'];
const HOURLY = { cron: '0 * * * *', timeZone: 'UTC' };
const catchUp = { withinMs: 24 * HOUR, since: new Date(0) };

async function post(server: ServerProcess, method: string, request: object, token = ''): Promise<object> {
  const headers = { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) };
  const url = `${server.httpUrl}/holdfast.v1.ScheduleService/${method}`;
  return (await (await fetch(url, { method: 'POST', headers, body: JSON.stringify(request) })).json()) as object;
}

function holdfast({ address }: ServerProcess, ...args: readonly string[]): Promise<CommandRun> {
  return runHoldfast(args, { server: address });
}

async function statesAt(server: ServerProcess, ...args: readonly string[]): Promise<readonly string[]> {
  const { code, stdout, stderr } = await holdfast(server, 'jobs', '--json', ...args);
  expect(code, stderr).to.equal(0);
  return JSON.parse(stdout).map(({ name, outcome, state }: Record<string, string>) => `${name} ${state} ${outcome}`);
}

/** Returns the labels and the value of each series, once the first scan has finished. */
function gaugeAt({ metricsUrl = '' }: ServerProcess): Promise<readonly string[]> {
  return eventually(PATIENCE_MS, 'a scan', async () => {
    const text = await (await fetch(metricsUrl)).text();
    const series = /^holdfast_jobs_in_trouble\{state="(.*)",job_namespace="(.*)",job_name="(.*)"\} (\d+)$/gm;
    const found = [...text.matchAll(series)].map((match) => match.slice(1).join(' '));
    return found.length > 0 ? found : undefined;
  });
}

describe('the states of jobs on PostgreSQL', () => {
  const deployment = new Deployment({ store: 'postgres', servers: 2, args: HTTP });
  const sql = (text: string): Promise<unknown> => deployment.database.client.query(text);
  const ended = new AbortController();
  let client: Client;
  let hanging: Promise<unknown>;

  before(async () => {
    await deployment.start();
    client = await connect(deployment.server(1).address, { name: 'host-a' });
    const run = (name: string, agoMs: number, fn: () => unknown = String): Promise<unknown> =>
      client.runScheduled(name, { at: new Date(Date.now() - agoMs), catchUp }, fn);
    for (const name of ['dead', 'fast', 'healthy', 'stuck'])
      expect(await post(deployment.server(1), 'DeclareJob', { name, ...HOURLY })).to.deep.equal({ watched: true });
    await Promise.all([run('dead', 3 * HOUR), run('fast', 0), run('healthy', 0), run('older', 3 * HOUR)]);
    await new Promise<void>((begun) => {
      hanging = run(
        'stuck',
        3 * HOUR,
        () => new Promise((end) => [begun(), ended.signal.addEventListener('abort', end)]),
      );
    });
    await sql(`update holdfast.jobs set first_declared_at = now() - interval '1 day';
      update holdfast.intents set begun_at = begun_at - interval '9 min' where key like '%/fast@%';
      update holdfast.intents set begun_at = begun_at - interval '3 h' where key like '%/stuck@%';
      update holdfast.leases set granted_at = granted_at - interval '3 h' where name like '%/stuck@%'`);
    await post(deployment.server(1), 'DeclareJob', { name: 'new@1', everyMs: 24 * HOUR });
  });
  after(async () => {
    ended.abort();
    await hanging;
    await client.close();
    await deployment.stop();
  });

  it('are listed by every server, also for a job that has not run', async () => {
    const server = deployment.server(2);
    expect(await statesAt(server)).to.deep.equal([
      ...['dead overdue done', 'fast early done', 'healthy ok done'],
      ...['older unwatched done', 'stuck hung running'],
    ]);
    expect((await holdfast(server, 'jobs')).stdout).to.match(/^dead +overdue +0 \* \* \* \* UTC .* host-a +done$/m);
    expect((await holdfast(server, 'jobs')).stdout).to.match(/^new@1 +ok +every 24h .* no recorded run$/m);
    expect((await holdfast(server, 'jobs', 'new@1')).stdout).to.match(/^new@1 +ok +every 24h +\S+T00:00:00.000Z$/m);
    expect(await statesAt(server, 'dead')).to.deep.equal(['dead overdue done']);
    expect(await statesAt(server, 'new@1')).to.deep.equal([]);
  });

  it('come with the ticks that were missed since the first declaration, also after a later run', async () => {
    const { stdout } = await holdfast(deployment.server(2), 'jobs', 'healthy');
    const outcomes = stdout.match(/(?<=^healthy +\d{4}-.* )\w+$/gm);
    expect(outcomes).to.deep.equal(['done', ...Array(20).fill('missed')]);
    expect(stdout).to.include('only the latest 20 missed ticks are shown');
  });

  it('are named by doctor, with their remedies', async () => {
    const { code, stdout } = await holdfast(deployment.server(2), 'doctor');
    expect(code).to.equal(0);
    expect(stdout.match(/(?<= job )\S+(?=:)/g)).to.deep.equal(['dead', 'fast', 'stuck']);
    expect(stdout).to.match(/job dead: overdue.*\n.*holdfast jobs dead --namespace default --retire/);
    expect(stdout).to.match(/job fast: .* early on host-a, whose clock is ahead/);
    expect(stdout).to.match(/job stuck: its run on host-a has blocked ticks for an hour/);
  });

  it('are exported as a gauge, which leaves out jobs without a schedule', async () => {
    // The other servers were scraped at their start, and scan again only after two minutes.
    const fresh = await deployment.launch();
    expect(await gaugeAt(fresh).finally(() => fresh.stop())).to.have.members([
      ...['overdue default dead 1', 'hung default stuck 1', 'early default fast 1'],
      ...['overdue   0', 'hung   0', 'early   0', 'failed   0'],
    ]);
  });

  it('do not decide an exit code if they cannot be read, and are not read for --expect-within', async () => {
    await sql('begin; lock holdfast.jobs');
    const { code, stderr } = await holdfast(deployment.server(1), 'jobs', 'dead');
    const checked = await holdfast(deployment.server(1), 'jobs', 'dead', '--expect-within', '1h');
    await sql('rollback');
    expect([code, stderr.includes('states of jobs unavailable')], stderr).to.deep.equal([0, true]);
    expect([checked.code, checked.stderr]).to.deep.equal([0, '']);
  });

  it('are not taken for healthy by doctor if they cannot be read', async () => {
    await sql('begin; lock holdfast.jobs');
    const { stdout } = await holdfast(deployment.server(1), 'doctor');
    await sql('rollback');
    expect(stdout).to.include('jobs: not all were checked');
  });

  it('end with --retire, which fails for a job that is not monitored', async () => {
    const retire = async (): Promise<unknown> =>
      (await holdfast(deployment.server(2), 'jobs', 'dead', '--retire')).code;
    expect([await retire(), await retire()]).to.deep.equal([0, 78]);
    expect(await statesAt(deployment.server(1), 'dead')).to.deep.equal(['dead retired done']);
  });

  it('come only from valid schedules', async () => {
    const schedules = [{}, { cron: '@daily' }, { ...HOURLY, everyMs: HOUR }, { everyMs: 99 }, { ...HOURLY, cron: 'x' }];
    for (const request of [...schedules, { ...HOURLY, name: '' }, { ...HOURLY, name: 'x'.repeat(250) }]) {
      const answer = await post(deployment.server(1), 'DeclareJob', { name: 'bad', ...request });
      expect(answer, JSON.stringify(request)).to.include({ code: 'invalid_argument' });
    }
    expect(await post(deployment.server(1), 'DeclareJob', { name: 'bad', ...HOURLY, cron: '0 25 * * *' }))
      .to.have.property('message')
      .that.includes('expected range 0-23');
    const parked = { name: 'parked', ...HOURLY, sinceMs: Date.parse('9999-12-31') };
    expect(await post(deployment.server(1), 'DeclareJob', parked)).to.deep.equal({ watched: true });
    expect((await holdfast(deployment.server(1), 'jobs')).stdout).to.match(/^parked +ok /m);
  });

  it('are bounded for an identity and in all, which doctor reports', async () => {
    const fill = (namespace: string, identity: string): Promise<unknown> =>
      sql(`insert into holdfast.jobs select '${namespace}', 'holdfast-job/' || n || '@', '', '', ${HOUR}, 0,
        '${identity}', now(), now(), now() + interval '1 day'
        from generate_series(1, ${identity ? MAX_JOBS_PER_IDENTITY : MAX_JOBS}) n`);
    await fill('x', 'ann');
    const declareAs = (identity: string): string =>
      `holdfast.declare_job('y', '${identity}', '', '', 100, 0, '${identity}', 0, ${MAX_JOBS}, ${MAX_JOBS_PER_IDENTITY})`;
    const { rows } = await deployment.database.client.query(`select ${declareAs('ann')} ann, ${declareAs('ben')} ben`);
    expect(rows).to.deep.equal([{ ann: false, ben: true }]);
    await fill('z', '');
    const declare = (name: string): Promise<object> => post(deployment.server(1), 'DeclareJob', { name, ...HOURLY });
    expect([await declare('surplus'), await declare('healthy')]).to.deep.equal([{}, { watched: true }]);
    await sql(`update holdfast.jobs set expires_at = now() where namespace in ('x', 'z')`);
    expect((await holdfast(deployment.server(2), 'doctor')).stdout).to.include('unwatched, such as "surplus"');
    expect(await declare('surplus')).to.deep.equal({ watched: true });
  });
});

describe('the states of jobs on the embedded store', () => {
  let folder: SnippetFolder;
  beforeEach(() => {
    folder = new SnippetFolder();
  });
  afterEach(() => folder.remove());

  it('show the unknown keys of the previous release, after a rollback and an upgrade', async () => {
    const dataDir = join(folder.path, 'data');
    const leave = (server: ServerProcess, key: string): Promise<unknown> =>
      holdfast(server, 'once', key, '--', 'sh', '-c', 'kill -9 $$');
    const unknownAt = async (server: ServerProcess): Promise<unknown> => {
      const { stdout } = await holdfast(server, 'doctor');
      await server.stop();
      return stdout.match(/(?<= key )\w+(?=[:,])/g);
    };
    const first = await startServer({ dataDir });
    for (const key of ['kept', 'settled']) await leave(first, key);
    expect(await unknownAt(first)).to.deep.equal(['kept', 'settled']);

    const old = await PREVIOUS_RELEASE.startServer({ dataDir });
    try {
      await leave(old, 'added');
      expect((await holdfast(old, 'intents', 'settle', 'settled', '--done', '1')).code).to.equal(0);
      const at = new Date().toISOString();
      await holdfast(old, 'tick', 'mail', '--at', at, '--within', '1h', '--since', '2026-01-01', '--', 'false');
      expect(await statesAt(old)).to.deep.equal(['mail failed failed']);
    } finally {
      await old.stop();
    }
    expect(await unknownAt(await startServer({ dataDir }))).to.deep.equal(['added', 'kept']);
  });

  it('survive kill -9, and a start of the previous release', async () => {
    const dataDir = join(folder.path, 'data');
    const first = await startServer({ dataDir, args: HTTP });
    await post(first, 'DeclareJob', { name: 'billing', ...HOURLY }).finally(() => first.kill());
    const old = await PREVIOUS_RELEASE.startServer({ dataDir, args: HTTP });
    const run = await holdfast(old, 'run', 'any', '--', 'true').finally(() => old.stop());
    expect(run.code, run.stderr).to.equal(0);
    const last = await startServer({ dataDir });
    expect((await holdfast(last, 'jobs').finally(() => last.stop())).stdout).to.match(/^billing +ok /m);
  });

  it('do not use up a rate limit that suffices for the ticks of one job', async () => {
    const [tokens, token] = [join(folder.path, 'tokens'), randomUUID()];
    writeFileSync(tokens, `monitor sha256:${hash('sha256', token)}\n`);
    // The command makes four requests besides the one for the states.
    const server = await startServer({ args: ['--tokens', tokens, '--max-request-rate-per-identity', '4'] });
    const listing = holdfast(server, 'jobs', 'billing', '--access-token', token);
    const { code, stdout, stderr } = await listing.finally(() => server.stop());
    expect([code, stdout.includes('no recorded ticks')], stderr).to.deep.equal([0, true]);
  });

  it("need the job's own permission to declare, that or inspect to list or diagnose, and admin to retire", async () => {
    const [tokens, permissions] = [join(folder.path, 'tokens'), join(folder.path, 'permissions')];
    const users = { app: randomUUID(), viewer: randomUUID(), operator: randomUUID() };
    const lines = Object.entries(users).map(([name, token]) => `${name} sha256:${hash('sha256', token)}\n`);
    writeFileSync(tokens, lines.join(''));
    const rule = (who: string, job: string): string => `${who} default/intent:holdfast-job/${job}@*\n`;
    const rules = [
      'app schedule default/billing\n',
      'app schedule default/secret\n',
      rule('viewer inspect', 'billing'),
    ];
    writeFileSync(permissions, [...rules, rule('operator admin', 'billing')].join(''));
    const server = await startServer({ args: [...HTTP, '--tokens', tokens, '--permissions', permissions] });
    try {
      const declare = (name: string): Promise<object> => post(server, 'DeclareJob', { name, ...HOURLY }, users.app);
      for (const name of ['billing', 'secret']) expect(await declare(name)).to.deep.equal({ watched: true });
      expect(await declare('foreign')).to.include({ code: 'permission_denied' });
      const { stdout } = await holdfast(server, 'jobs', '--access-token', users.viewer);
      expect(stdout.match(/^\S+/gm)).to.deep.equal(['JOB', 'billing']);
      for (const name of ['billing', 'secret']) {
        const flags = ['--at', 'now', '--within', '1h', '--since', '2026-01-01', '--access-token', users.app];
        expect((await holdfast(server, 'tick', name, ...flags, '--', 'false')).code).to.equal(1);
      }
      const listAsApp = (name: string): Promise<CommandRun> =>
        holdfast(server, 'jobs', name, '--access-token', users.app);
      expect((await listAsApp('billing')).stdout).to.match(/failed: the command exited with 1.*^billing +failed/ms);
      expect((await listAsApp('foreign')).code).to.equal(77);
      const doctor = await holdfast(server, 'doctor', '--json', '--access-token', users.viewer);
      const findings = JSON.parse(doctor.stdout).map(
        ({ cause, subject }: Record<string, string>) => `${subject} ${cause}`,
      );
      expect([doctor.code, findings]).to.deep.equal([77, ['job billing job_failed', 'servers not_permitted']]);
      const retire = async (token: string): Promise<unknown> =>
        (await holdfast(server, 'jobs', 'billing', '--retire', '--access-token', token)).code;
      expect([await retire(users.app), await retire(users.operator)]).to.deep.equal([77, 0]);
      await server.logged(({ identity, order }) => order === 'RetireJob' && identity === 'operator');
    } finally {
      await server.stop();
    }
  });
});

for (const store of ['embedded', 'postgres'] as const) {
  describe(`an extra run by hand on the store ${store}`, () => {
    let deployment: Deployment;
    const OWED = ['--within', '6h', '--since', '2026-01-01'];
    const tick = (name: string, ...args: readonly string[]): Promise<CommandRun> =>
      holdfast(deployment.server(), 'tick', name, ...args);
    /** Returns the exit code of a daily job whose tick was two hours ago. */
    async function runLateTick(name: string): Promise<number | null> {
      const at = new Date(Date.now() - 2 * HOUR);
      const schedule = ['--cron', `${at.getUTCMinutes()} ${at.getUTCHours()} * * *`, '--time-zone', 'UTC'];
      await post(deployment.server(), 'DeclareJob', { name, cron: schedule[1], timeZone: 'UTC' });
      return (await tick(name, ...schedule, ...OWED, '--', 'true')).code;
    }
    const timeOfRun = async (name: string): Promise<string> =>
      JSON.parse((await holdfast(deployment.server(), 'jobs', name, '--json')).stdout)[0].at;
    async function switchTo(program?: string): Promise<void> {
      await deployment.server().kill('SIGTERM');
      await deployment.restart(1, program === undefined ? {} : { program });
    }
    beforeEach(async () => {
      deployment = await new Deployment({ store, servers: 1, args: HTTP }).start();
    });
    afterEach(() => deployment.stop());

    it('lets a late tick run, unlike a run for a given time', async () => {
      await tick('extra', '--at', 'now', ...OWED, '--', 'true');
      await tick('timed', '--at', new Date().toISOString(), ...OWED, '--', 'true');
      expect([await runLateTick('extra'), await runLateTick('timed')]).to.deep.equal([0, 78]);
    });

    it('can be retried by its time after an unknown outcome, which reuses no key', async () => {
      await tick('killed', '--at', 'now', ...OWED, '--', 'sh', '-c', 'kill -9 $$');
      const retry = await tick(
        'killed',
        '--at',
        await timeOfRun('killed'),
        ...OWED,
        '--if-unknown',
        'retry',
        '--',
        'true',
      );
      expect(retry.code, retry.stderr).to.equal(0);
      expect((await holdfast(deployment.server(), 'doctor')).stdout).to.not.include('fingerprint');
    });

    it('stays one through a rerun at the previous release, an export and an import', async () => {
      await tick('kept', '--at', 'now', ...OWED, '--', 'false');
      await switchTo(PREVIOUS_RELEASE.program);
      expect(await statesAt(deployment.server(), 'kept')).to.deep.equal(['kept failed failed']);
      expect((await tick('kept', '--rerun', await timeOfRun('kept'), '--', 'true')).code).to.equal(0);
      const { stdout } = await holdfast(deployment.server(), 'intents', 'export');
      await switchTo();
      const folder = new SnippetFolder();
      deployment.own({ stop: () => folder.remove() });
      const file = join(folder.path, 'records');
      writeFileSync(file, stdout.replaceAll('holdfast-job/kept@', 'holdfast-job/imported@'));
      expect((await holdfast(deployment.server(), 'intents', 'import', file)).code).to.equal(0);
      expect(await statesAt(deployment.server(), 'imported')).to.deep.equal(['imported unwatched done']);
      expect([await runLateTick('kept'), await runLateTick('imported')]).to.deep.equal([0, 0]);
    });
  });
}
