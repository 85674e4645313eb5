import { once } from 'node:events';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import type { Locator, Page } from 'playwright-core';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { rowsOf, useBrowser } from './browser.js';

const HOUR = 3_600_000;
const HTTP = ['--http-listen', '127.0.0.1:0'];
const catchUp = { withinMs: 24 * HOUR, since: new Date(0) };
const ERROR = Array.from({ length: 8 }, (_, line) => `line ${line}: ${'the bank has refused '.repeat(6)}`).join('\n');

describe('the console with jobs in trouble', () => {
  const deployment = new Deployment({ store: 'postgres', servers: 1, args: HTTP });
  const openPage = useBrowser();
  const open = (view: string): Promise<Page> => openPage(`${deployment.server().httpUrl}/#/${view}`);
  const post = (method: string, request: object): Promise<Response> =>
    fetch(`${deployment.server().httpUrl}/holdfast.v1.ScheduleService/${method}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(request),
    });
  const jobRow = (page: Page, name: string): Locator =>
    rowsOf(page, 'Jobs').filter({ has: page.getByRole('link', { name, exact: true }) });
  const hourMs = Math.floor(Date.now() / HOUR) * HOUR;
  const ended = new AbortController();
  let client: Client;
  let hanging: Promise<unknown>;

  before(async () => {
    await deployment.start();
    client = await connect(deployment.server().address, { name: 'host-a' });
    const run = (name: string, atMs: number, fn: () => unknown = String): Promise<unknown> =>
      client.runScheduled(name, { at: new Date(atMs), catchUp }, fn).catch(String);
    const fail = (): Promise<never> => Promise.reject(new Error(ERROR));
    for (const hours of [6, 4]) await run('dead', hourMs - hours * HOUR);
    await Promise.all([
      ...['fast', 'healthy'].map((name) => run(name, Date.now())),
      ...['billing', 'removed'].map((name) => run(name, Date.now(), fail)),
    ]);
    await new Promise<void>((begun) => {
      hanging = run('stuck', hourMs - 3 * HOUR, () => {
        begun();
        return once(ended.signal, 'abort');
      });
    });
    for (const name of ['billing', 'dead', 'fast', 'healthy', 'removed', 'stuck'])
      await post('DeclareJob', { name, cron: '0 * * * *', timeZone: name === 'removed' ? 'Asia/Tokyo' : 'UTC' });
    await deployment.database.client.query(`update holdfast.jobs set first_declared_at = now() - interval '1 day';
      update holdfast.intents set begun_at = begun_at - interval '9 min' where key like '%/fast@%';
      update holdfast.intents set begun_at = begun_at - interval '3 h' where key like '%/stuck@%';
      update holdfast.leases set granted_at = granted_at - interval '3 h' where name like '%/stuck@%'`);
    await post('DeclareJob', { name: 'berlin', cron: '0 3 * * *', timeZone: 'Europe/Berlin' });
    await post('RetireJob', { name: 'removed' });
  });
  after(async () => {
    ended.abort();
    await hanging;
    await client.close();
    await deployment.stop();
  });

  it('has the findings of doctor on Overview and Health, and none for a retired job', async () => {
    const { stdout } = await runHoldfast(['doctor'], { server: deployment.server().address });
    const names = stdout.match(/(?<= job )\S+(?=:)/g) ?? [];
    expect(names).to.have.members(['billing', 'dead', 'fast', 'stuck']);
    for (const view of ['overview', 'health']) {
      const subjects = rowsOf(await open(view), 'Findings').locator('[data-head=Subject]', { hasText: /^job / });
      await subjects.first().waitFor();
      expect(await subjects.allTextContents(), view).to.deep.equal(names.map((name) => `job ${name}`));
    }
  });

  it('shows whether each job needs attention, on a laptop and on a phone', async () => {
    const page = await open('jobs');
    const states = {
      billing: 'bad failed',
      dead: 'bad overdue',
      fast: 'bad early',
      stuck: 'bad hung',
      healthy: 'good ok',
      removed: 'plain retired',
      berlin: 'plain no run yet',
    };
    for (const width of [1_024, 390]) {
      await page.setViewportSize({ width, height: 800 });
      for (const [name, state] of Object.entries(states)) {
        const badge = jobRow(page, name).locator('[data-head=State] .badge');
        expect(`${await badge.getAttribute('class')} ${await badge.textContent()}`).to.equal(`badge ${state}`);
      }
      const isTooWide = '[...document.querySelectorAll("html, .scroll")].some((e) => e.scrollWidth > e.clientWidth)';
      expect(await page.evaluate(isTooWide), `at ${width} px`).to.equal(false);
      expect((await jobRow(page, 'billing').boundingBox())?.height).to.be.below(220);
    }
    expect(await jobRow(page, 'removed').locator('.bad').count()).to.equal(0);
    await jobRow(page, 'billing').locator('summary').click();
    expect(await jobRow(page, 'billing').locator('pre').textContent()).to.equal(ERROR.trim());
  });

  it("gives times in the job's zone, and filters by the start of a name", async () => {
    const page = await open('jobs');
    await jobRow(page, 'dead').waitFor();
    await page.getByLabel('Name starts with').fill('ber');
    await jobRow(page, 'dead').waitFor({ state: 'detached' });
    expect(await jobRow(page, 'berlin').innerText()).to.match(/has not run yet.*3:00:00\sAM GMT\+[12]/s);
    expect(await rowsOf(page, 'Jobs').count()).to.equal(1);
  });

  it('says that a past tick was due, and keeps the zone of a retired job', async () => {
    const page = await open('jobs');
    const cell = (name: string, head: string) => jobRow(page, name).locator(`[data-head="${head}"]`).innerText();
    expect(await cell('dead', 'Next tick')).to.match(/^was due /);
    expect(await cell('berlin', 'Next tick')).to.match(/^\d/);
    expect(await cell('removed', 'Latest tick')).to.match(/GMT\+9$/);
    expect(await cell('removed', 'Next tick')).to.equal('');
  });

  it('lists the missed ticks between the records', async () => {
    const rows = rowsOf(await open('jobs?name=dead'), 'Ticks');
    const outcomeAt = (hours: number): Promise<string> =>
      rows
        .filter({ has: rows.page().locator(`time[datetime="${new Date(hourMs - hours * HOUR).toISOString()}"]`) })
        .locator('.badge')
        .innerText();
    expect(await Promise.all([3, 4, 5, 6].map(outcomeAt))).to.deep.equal(['missed', 'done', 'missed', 'done']);
    expect((await rows.locator('.badge').allTextContents()).join()).to.include('missed,done,missed,done,missed');
    expect(await rows.getByText('Rerun command').count()).to.equal(await rows.getByText('missed').count());
  });
});

describe('the overview on three Redis nodes', () => {
  const openPage = useBrowser();
  const deployment = new Deployment({ store: 'redis', nodes: 3, servers: 1, args: HTTP });
  before(() => deployment.start());
  after(() => deployment.stop());

  it('checks again as soon as a node has failed', async () => {
    const page = await openPage(`${deployment.server().httpUrl}/#/locks`);
    // Without the regular check, only the change of the node can cause another.
    await page.evaluate('{ const later = setTimeout; setTimeout = (run, ms) => ms >= 30_000 || later(run, ms); 0 }');
    await page.getByRole('link', { name: 'Overview' }).click();
    await page.getByText('No problems found.').or(rowsOf(page, 'Findings')).first().waitFor();
    await deployment.redis(2).stop();
    await rowsOf(page, 'Findings')
      .filter({ hasText: /^error.*redis-2/ })
      .waitFor();
  });
});

describe('the console in an outage', () => {
  const openPage = useBrowser();
  let deployment: Deployment;

  /** Starts two servers that `doctor` does not warn of, and opens the overview of the first. */
  async function openOverview(): Promise<Page> {
    deployment = await new Deployment({ store: 'postgres', postgres: { durable: true }, args: HTTP }).start();
    const admin = await deployment.postgres.client();
    await admin.query('create role locks login');
    await admin.query('create database locks owner locks').finally(() => admin.end());
    const urls = [deployment.postgres.url('locks', 'locks')];
    await deployment.addServers([{ urls }, { urls }]);
    const page = await openPage(deployment.server(1).httpUrl);
    await page.getByRole('link', { name: '2 of 2' }).waitFor();
    await page.getByText('No problems found.').waitFor();
    return page;
  }
  afterEach(() => deployment.stop());

  const hold = async (names: readonly string[]): Promise<void> => {
    const client = await connect(deployment.server(2).address, { name: 'worker', closeTimeoutMs: 1 });
    deployment.own({ stop: () => client.close() });
    for (const name of names) await client.acquire(name, { ttlMs: 60_000 });
  };
  const claimsHealth = (page: Page): Promise<boolean> => page.getByText('No problems found.').isVisible();

  it('claims neither health nor a number of leases while the store is down', async () => {
    const page = await openOverview();
    await hold(['orders/42']);
    await page.getByRole('link', { name: '1 Leases', exact: true }).waitFor();
    await deployment.postgres.halt();
    await page.getByRole('link', { name: '0 of 2' }).waitFor();
    expect(await claimsHealth(page)).to.equal(false);
    await rowsOf(page, 'Findings').getByText('error').first().waitFor();
    await page.getByRole('link', { name: 'unknown Leases' }).waitFor();
    await page.getByText('Unknown: the store has not answered.').waitFor();
    expect(await page.innerText('main')).not.to.include('No client holds a lock');
  });

  it('counts the leases of a dead server, notes that one server is left, and greys out when that dies', async () => {
    const page = await openOverview();
    await hold(['a', 'b', 'c']);
    await deployment.server(2).kill();
    await deployment.server(1).kill();
    await page.getByText('Disconnected.').first().waitFor();
    expect(await claimsHealth(page)).to.equal(false);

    await deployment.restart(1);
    await page.getByRole('link', { name: '1 of 1' }).waitFor();
    await rowsOf(page, 'Findings')
      .filter({ hasText: /^note.*server/ })
      .waitFor();
    await page.getByRole('link', { name: '3 Leases', exact: true }).waitFor();
    await rowsOf(page, 'Held longest').filter({ hasText: 'server unknown' }).nth(2).waitFor();
    await deployment.server(1).kill();
    await page.locator('.stale').getByRole('table', { name: 'Findings' }).waitFor();
  });
});
