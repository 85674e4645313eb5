import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import type { Page } from 'playwright-core';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { FeatureDeployment } from '#support/features/feature-deployment.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { startWorkload } from '#support/workers/workload.js';
import { makeToken } from '../../../server/src/access/tokens.js';
import { rowsOf, useBrowser } from './browser.js';

const [ADMIN, VIEWER, TEAM] = [makeToken('admin'), makeToken('viewer'), makeToken('team')];
const PERMISSIONS = 'admin acquire,inspect,admin *\nviewer inspect *\nteam inspect default/team/*\n';
const HTML = '<img src=x onerror="document.title=1"></td><script>a=1</script>&amp;#?%';

describe('the console at three replicas on Redis', () => {
  const deployment = new FeatureDeployment('redis', ADMIN.token);
  const directory = mkdtempSync(join(tmpdir(), 'holdfast-console-'));
  const openPage = useBrowser();
  const connect = (name: string) => deployment.connect({ name, token: ADMIN.token });
  const unknownOutcome = async (key: string, options = {}) =>
    (await connect('payer')).once(key, options, () => Promise.reject(new Error('no answer'))).catch(() => undefined);

  /** Opens a link and signs in by keyboard. */
  async function open(view: string, { token } = ADMIN, url = deployment.httpUrl): Promise<Page> {
    const page = await openPage(`${url}/#/${view}`);
    await page.getByText('Sign in required').waitFor();
    expect(await page.getByRole('alert').textContent()).not.to.include('Bearer');
    await page.getByRole('button', { name: 'Enter a token' }).press('Enter');
    await page.getByLabel('Token or JWT').and(page.locator(':focus')).waitFor();
    await page.keyboard.insertText(` ${token} `);
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Change token' }).waitFor();
    return page;
  }

  before(async () => {
    writeFileSync(join(directory, 'tokens'), [ADMIN.line, VIEWER.line, TEAM.line].join('\n'));
    writeFileSync(join(directory, 'permissions'), PERMISSIONS);
    await deployment.start(['--tokens', join(directory, 'tokens'), '--permissions', join(directory, 'permissions')]);
  });
  afterEach(() => deployment.closeClients());
  after(async () => {
    await deployment.stop();
    rmSync(directory, { recursive: true });
  });

  it('shows empty and loading states, in light and dark, under a strict content security policy (nightly)', async () => {
    const page = await open('locks');
    await page.getByText('No locks are held').waitFor();
    const background = () => page.evaluate('getComputedStyle(document.documentElement).backgroundColor');
    const light = await background();
    await page.emulateMedia({ colorScheme: 'dark' });
    expect(await background()).not.to.equal(light);
    await page.getByRole('link', { name: 'Idempotency' }).click();
    await page.getByText('No unfinished record').waitFor();
    await page.route(
      '**/ListWaits',
      async (route) => {
        await page.getByText('Loading…').waitFor();
        await route.continue();
      },
      { times: 1 },
    );
    await page.getByRole('link', { name: 'Waits' }).click();
    await page.getByText('No client is waiting').waitFor();
    const policy = (await fetch(deployment.httpUrl)).headers.get('content-security-policy');
    expect(policy).to.include("default-src 'none'").and.not.include('unsafe');
  });

  it('lists the locks of all replicas live, and keeps a search in the link', async () => {
    const page = await open('locks');
    const [one, two, three] = [await connect('one'), await connect('two'), await connect('three')];
    const lease = await one.acquire('list/a', { value: 'Needle:80' });
    await two.acquire('list/b', { mode: 'shared' });
    await three.acquire({ name: 'other', of: 3 });
    two.acquire('list/a').catch(() => undefined);
    const rows = rowsOf(page, 'Locks');
    await rows.filter({ hasText: /^list\/a.*one.*exclusive.*\d+ m?s.*\d+ s1$/ }).waitFor();
    await rows.filter({ hasText: /^list\/b.*two.*read lock/ }).waitFor();
    await rows.filter({ hasText: /^other.*three.*permit/ }).waitFor();
    await page.getByLabel('Name starts with').fill('list/');
    await page.waitForURL(/prefix=list%2F/);
    await page.getByLabel('contains').fill('needle');
    await page.waitForURL(/contains=needle/);
    const shared = await open(page.url().split('#/')[1] ?? '');
    await rowsOf(shared, 'Locks').first().waitFor();
    expect(await rowsOf(shared, 'Locks').count()).to.equal(1);
    expect(await shared.getByLabel('Name starts with').inputValue()).to.equal('list/');
    await lease.release();
    await shared.getByText('No lock matches').waitFor();
  });

  it('opens on the totals, the most contended and oldest locks, losses and failing checks (nightly)', async () => {
    const [early, late, waiter] = [await connect('early'), await connect('late'), await connect('waiter')];
    await early.acquire('z/oldest');
    await Promise.all(Array.from({ length: 600 }, (_, index) => late.acquire(`a/${index}`)));
    for (const name of ['a/1', 'z/oldest', 'z/oldest'])
      waiter.acquire(name, { waitMs: 100_000 }).catch(() => undefined);
    await late.acquire('z/lost');
    await deployment.cli('--access-token', ADMIN.token, 'revoke', 'z/lost', '--now', '--yes');
    const page = await open('');
    await page.getByRole('link', { name: '601 Leases' }).waitFor();
    await page.getByRole('link', { name: '3 Waiters' }).waitFor();
    await rowsOf(page, 'Most contended').first().getByText('z/oldest').waitFor();
    await rowsOf(page, 'Held longest').first().getByText('early').waitFor();
    await rowsOf(page, 'Recent losses')
      .filter({ hasText: /^z\/lost.*late.*revoked/ })
      .waitFor();
    await page.getByRole('heading', { name: 'Failing checks' }).waitFor();
    const team = await open('', TEAM);
    await team.getByText('These are your locks').waitFor();
    await rowsOf(team, 'Findings').getByText('only the jobs and idempotency keys that you may inspect').waitFor();
  });

  it('counts and draws a client without a session once, and shows the waits that time out (nightly)', async () => {
    const locks = new LockClient(deployment.httpUrl, { name: 'go-worker', token: ADMIN.token });
    const client = await connect('node-worker');
    await client.acquire('slow/first');
    const handles = [await locks.acquire('slow/second'), await locks.acquire('slow/third')];
    for (let count = 0; count < 3; count += 1)
      await client.acquire('slow/third', { waitMs: 50 }).catch(() => undefined);
    for (const name of ['slow/second', 'slow/third']) client.acquire(name, { waitMs: 100_000 }).catch(() => undefined);
    const stop = new AbortController();
    const waiting = locks.acquire('slow/first', { waitMs: 100_000, signal: stop.signal }).catch(() => undefined);
    try {
      const page = await open('waits');
      await page.locator('.node.lock').nth(2).waitFor();
      expect(await page.locator('.node.client text').allTextContents()).to.have.members(['go-worker', 'node-worker']);
      await page.getByRole('link', { name: 'Overview' }).click();
      await page.getByRole('link', { name: '2 Active clients' }).waitFor();
      await rowsOf(page, 'Findings')
        .getByText(/3 timed out.*by "go-worker"/)
        .waitFor();
    } finally {
      stop.abort();
      await Promise.all([waiting, ...handles.map((handle) => handle.release())]);
    }
  });

  it('tells pods apart in the graph, and fits a phone without breaking short words (nightly)', async () => {
    const name = 'tenants/3f2b8c1e-7a4d-4e9b-b1c2-9d8e7f6a5b4c/invoices/1001';
    const pods = ['x2k4p/1', 'q9z7m/1', 'a-sidecar-of-the-same-pod/1', 'b-sidecar-of-the-same-pod/1'];
    for (const pod of pods)
      (await connect(`checkout-service-7d9f8b6c5d-${pod}`)).acquire(name, { waitMs: 100_000 }).catch(() => undefined);
    const page = await open('waits');
    await page.locator('.node.client').nth(3).waitFor();
    expect(new Set(await page.locator('.node.client text').allTextContents()).size).to.equal(4);
    await page.setViewportSize({ width: 390, height: 844 });
    for (const [view, table] of [
      ['overview', 'Held longest'],
      ['locks', 'Locks'],
      [`lock?name=${name}`, 'Holders'],
    ] as const) {
      await page.goto(`${deployment.httpUrl}/#/${view}`);
      const kind = rowsOf(page, table).getByText('exclusive');
      expect((await kind.boundingBox())?.height, view).to.be.below(30);
      const isTooWide = '[...document.querySelectorAll("html, table")].some((each) => each.scrollWidth > 390)';
      expect(await page.evaluate(isTooWide), view).to.equal(false);
    }
  });

  it('says so when the timeline gets no events (nightly)', async () => {
    await (await connect('quiet')).acquire('buffered');
    const page = await open('locks');
    await page.route('**/Watch', (route) => route.abort());
    await page.getByRole('link', { name: 'buffered' }).click();
    await page.getByText('No events are arriving').waitFor();
    expect(await page.getByText('No holder').count()).to.equal(0);
  });

  for (const isHidden of [true, false]) {
    it(`pauses a refused tab ${isHidden ? 'while it is hidden' : 'for two minutes if it is visible'} (nightly)`, async () => {
      const name = `refused/${isHidden}`;
      await (await connect('forgetful')).acquire(name);
      const page = await open('locks');
      await page.clock.install();
      // Playwright keeps every page visible.
      const setHidden = (value: boolean) =>
        page.evaluate(`Object.defineProperty(document, 'hidden', { value: ${value}, configurable: true });
          document.dispatchEvent(new Event('visibilitychange'))`);
      const countsCalls =
        'window.calls = 0; const send = fetch; window.fetch = (...args) => (calls++, send(...args)); 0';
      const refuse = { status: 401, json: { code: 'unauthenticated', message: 'unknown token' } };
      await page.route('**/Watch', async (route) => {
        await setHidden(isHidden);
        await page.route('**/ExplainResource', (each) => (isHidden ? each.continue() : each.fulfill(refuse)));
        await route.fulfill(refuse);
      });
      await page.getByRole('link', { name }).click();
      await page.getByText(isHidden ? 'No events are arriving' : 'Sign in required').waitFor();
      await page.evaluate(countsCalls);
      await page.clock.runFor(isHidden ? 150_000 : 60_000);
      expect(await page.evaluate('calls')).to.equal(0);

      await page.unrouteAll();
      await (isHidden ? setHidden(false) : page.clock.runFor(60_000));
      await page.getByRole('region', { name: 'Timeline' }).getByText('holding').waitFor();
    });
  }

  it('shows HTML and direction controls in names, values and keys as text in every view', async () => {
    const name = `${HTML}\u202egnp`;
    const shown = `${HTML}\\u202egnp`;
    await (await connect(name)).acquire(name, { value: name });
    (await connect(name)).acquire(name).catch(() => undefined);
    await unknownOutcome(name);
    const page = await open('locks');
    const expectOnlyText = async () => expect(await page.locator('body :is(img, script)').count()).to.equal(0);
    await page.getByRole('link', { name: shown }).waitFor();
    await expectOnlyText();
    await page.getByRole('link', { name: shown }).click();
    await rowsOf(page, 'Queue').getByText(shown).waitFor();
    await page.getByRole('region', { name: 'Timeline' }).getByText(shown).waitFor();
    expect(await page.getByRole('heading', { level: 1 }).textContent()).to.equal(shown);
    await expectOnlyText();
    for (const [tab, table] of [
      ['Waits', 'Waits'],
      ['Idempotency', 'Unfinished records'],
    ] as const) {
      await page.getByRole('link', { name: tab }).click();
      await rowsOf(page, table).getByText(shown).first().waitFor();
      await expectOnlyText();
    }
  });

  it('shows the queue in order and a timeline, and revokes by keyboard after a confirmation', async () => {
    const page = await open('locks?prefix=queue');
    const lease = await (await connect('first')).acquire('queue');
    const tabTo = (text: string) =>
      eventually(PATIENCE_MS, `the focus on ${text}`, async () => {
        await page.keyboard.press('Tab');
        return (await page.evaluate('document.activeElement.textContent')) === text || undefined;
      });
    await tabTo('queue');
    await page.keyboard.press('Enter');
    for (const [index, name] of ['second', 'third'].entries()) {
      (await connect(name)).acquire('queue', { waitMs: 100_000 }).catch(() => undefined);
      await rowsOf(page, 'Queue').nth(index).getByText(name).waitFor();
    }
    await page.getByText('Held by first').waitFor();
    await tabTo('Revoke…');
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').waitFor();
    await page.keyboard.press('Escape');
    await page.getByRole('dialog', { includeHidden: true }).waitFor({ state: 'detached' });
    expect(lease.revoked).to.equal(false);
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').waitFor();
    await tabTo('Revoke');
    await page.keyboard.press('Enter');
    await eventually(PATIENCE_MS, 'the revocation', () => lease.revoked || undefined);
    const notice = page.locator('.notice.good');
    await notice.waitFor();
    await rowsOf(await open('locks?prefix=queue'), 'Locks')
      .getByText('revoked')
      .waitFor();
    await lease.release();
    await notice.waitFor({ state: 'detached' });
    const lanes = page.getByRole('region', { name: 'Timeline' }).getByRole('listitem');
    await lanes.filter({ hasText: /^first1 hold$/ }).waitFor();
    await lanes.filter({ hasText: /^(second|third)1 hold, holding$/ }).waitFor();
  });

  it('revokes only the lease for which the dialog was opened, and then lists it as a last holder', async () => {
    const stuck = await (await connect('stuck')).acquire('passed');
    const page = await open('lock?name=passed');
    await page.getByRole('button', { name: 'Revoke…' }).click();
    await page.getByLabel('End it immediately').check();
    await stuck.release();
    const successor = await (await connect('healthy')).acquire('passed', { waitMs: 20_000 });
    await page.getByText('Held by healthy').waitFor();
    await page.getByRole('dialog').getByText('Held by stuck').waitFor();
    await page.getByRole('button', { name: 'Revoke', exact: true }).click();
    await page.getByRole('dialog').getByText('nothing was revoked').waitFor();
    await successor.extend();
    const { token } = successor;
    await successor.release();
    await page.getByText('The lock is free').waitFor();
    expect(await page.getByText('Revoke…').count()).to.equal(0);
    await rowsOf(page, 'Last holders')
      .first()
      .filter({ hasText: `${token}` })
      .waitFor();
    expect(await rowsOf(page, 'Last holders').last().innerText()).to.match(/stuck.*released/s);
  });

  it('lets an identity without admin look but not change, and hides what it may not inspect (nightly)', async () => {
    const client = await connect('owner');
    await client.acquire('team/a');
    await client.acquire('secret');
    await unknownOutcome('denied');
    const viewer = await open('lock?name=team%2Fa', VIEWER);
    await viewer.getByText('Held by owner').waitFor();
    expect(await viewer.getByRole('button', { name: 'Revoke…' }).count()).to.equal(0);
    await viewer.goto(`${deployment.httpUrl}/#/idempotency`);
    await rowsOf(viewer, 'Unfinished records')
      .filter({ hasText: /^denied.*unknown/ })
      .waitFor();
    expect(await viewer.getByText('Settle…').count()).to.equal(0);

    const team = await open('locks', TEAM);
    await team.getByRole('link', { name: 'team/a' }).waitFor();
    expect(await rowsOf(team, 'Locks').count()).to.equal(1);
    for (const view of ['waits', 'health', 'lock?name=secret']) {
      await team.goto(`${deployment.httpUrl}/#/${view}`);
      await team.getByText('Access denied').waitFor();
    }
  });

  it('shows the latest tick of each job, and the recent ticks of one (nightly)', async () => {
    const client = await connect('biller');
    const catchUp = { withinMs: 3_600_000, since: new Date(0) };
    const firstMs = Date.now() - 600_000;
    const run = (name: string, second: number, fn: () => unknown = String) =>
      client.runScheduled(name, { at: new Date(firstMs + 1_000 * second), catchUp }, fn).catch(String);
    for (let second = 0; second < 25; second += 1) await run('billing@ü', second);
    await run('mail', 0, () => Promise.reject(new Error('<b>no server</b>')));
    const other = await deployment.connect({ namespace: 'shop', token: ADMIN.token });
    await other.runScheduled('mail', { at: new Date(firstMs), catchUp }, String);
    const page = await open('jobs');
    const [jobs, rows] = [rowsOf(page, 'Jobs'), rowsOf(page, 'Ticks')];
    await jobs.filter({ hasText: /mail.*failed <b>no server<\/b>/ }).waitFor();
    await jobs.filter({ hasText: /mail.*unwatched.*shop.*done/ }).waitFor();
    expect(await jobs.count()).to.equal(3);
    await page.getByRole('link', { name: 'billing@ü' }).click();
    await rows.nth(19).getByText('biller').waitFor();
    await page.getByRole('button', { name: 'Next' }).click();
    await eventually(PATIENCE_MS, 'the second page', async () => (await rows.count()) === 5 || undefined);
  });

  it('shows the exit code of a finished command (nightly)', async () => {
    await (await connect('cron')).once('exits/night', {}, () => ({ exitCode: 3 }));
    const page = await open('idempotency?prefix=exits');
    await page.getByRole('link', { name: 'Show finished records' }).click();
    await rowsOf(page, 'Records')
      .filter({ hasText: /exits\/night.*exit code 3/ })
      .waitFor();
  });

  it('gives a settled tick a result, which tells it from a finished run (nightly)', async () => {
    const key = 'holdfast-job/settled@8199999999999';
    await unknownOutcome(key);
    const page = await open('idempotency?prefix=holdfast-job');
    await page.getByRole('button', { name: 'Settle the tick of settled at' }).click();
    await page.getByLabel('It was done').check();
    await page.getByRole('button', { name: 'Settle', exact: true }).click();
    await page.getByText('as done.').waitFor();
    expect(await (await connect('reader')).once(key, {}, String)).to.deep.equal({ result: null, replayed: true });
  });

  it('settles an unknown outcome, but not one that another attempt has replaced', async () => {
    const long = 'settle/'.padEnd(256, 'x');
    await Promise.all([unknownOutcome(long), unknownOutcome('settle/again')]);
    const page = await open('idempotency?prefix=settle%2F');
    const submit = () => page.getByRole('button', { name: 'Settle', exact: true }).click();
    await page.getByRole('button', { name: `Settle ${long}` }).click();
    await page.getByLabel('It was done').check();
    await page.getByLabel('Result as JSON').fill('{paid}');
    await submit();
    await page.getByText('not JSON').waitFor();
    await page.getByLabel('Result as JSON').fill('{"paid": 7}');
    await submit();
    await page.getByText('as done.').waitFor();
    const client = await connect('retrier');
    expect(await client.once(long, {}, () => ({ paid: 0 }))).to.deep.equal({ result: { paid: 7 }, replayed: true });

    await page.getByRole('button', { name: 'Settle settle/again' }).click();
    await page.getByLabel('It was not done').check();
    await client
      .once('settle/again', { ifUnknown: 'retry' }, () => Promise.reject(new Error('no answer')))
      .catch(String);
    await submit();
    await page.getByText('the record has changed').waitFor();
    await page.getByRole('button', { name: 'Cancel' }).click();
    await rowsOf(page, 'Unfinished records')
      .filter({ hasText: /retrier.*unknown/ })
      .getByRole('button')
      .click();
    await page.getByLabel('It was not done').check();
    await submit();
    await page.getByText('as not done.').waitFor();
    expect(await client.once('settle/again', {}, () => 1)).to.deep.equal({ result: 1, replayed: false });
  });

  it('keeps the record of a command whose result arrives while the dialog is open (nightly)', async () => {
    const call = async (method: string, request: object): Promise<Record<string, unknown>> => {
      const headers = { authorization: `Bearer ${ADMIN.token}`, 'content-type': 'application/json' };
      const url = `${deployment.httpUrl}/holdfast.v1.IdempotencyService/${method}`;
      const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(request) });
      expect(response.status).to.equal(200);
      return (await response.json()) as Record<string, unknown>;
    };
    const client = await connect('migrator');
    const lease = await client.acquire('intent:late');
    const attempt = { key: 'late', leaseId: lease.id, token: String(lease.token) };
    await call('Begin', { attempt, keepMs: '86400000' });
    await lease.release();
    const page = await open('idempotency?prefix=late');
    await page.getByRole('button', { name: 'Settle late' }).click();
    await page.getByLabel('It was not done').check();
    expect(await call('Complete', { attempt, result: { json: '1' } })).to.deep.equal({ recorded: true });
    await page.getByRole('button', { name: 'Settle', exact: true }).click();
    await page.getByText(/the record has changed|Settled late/).waitFor();
    expect(await client.once('late', {}, () => 2)).to.deep.equal({ result: 1, replayed: true });
  });

  it('warns of an unknown outcome in the overview (nightly)', async () => {
    await unknownOutcome('blocked/1');
    const page = await open('');
    await rowsOf(page, 'Findings')
      .filter({ hasText: /key blocked\/1.*unknown outcome/ })
      .waitFor();
  });

  it('draws who waits for whom across replicas, and marks only the deadlock (nightly)', async () => {
    await startWorkload((options) => deployment.connect({ ...options, token: ADMIN.token }));
    const page = await open('waits');
    await page.locator('.edge.deadlocked').nth(3).waitFor({ state: 'attached' });
    const marked = await page.locator('.node.deadlocked text').allTextContents();
    expect(marked).to.have.members(['accounts/ann', 'accounts/bob', 'transfer-1', 'transfer-2']);
    await rowsOf(page, 'Waits')
      .filter({ hasText: /^scheduler.*scheduler-\d.*scheduler-\d/ })
      .waitFor();
    await page.locator('svg a', { hasText: 'accounts/ann' }).press('Enter');
    await page.getByText(/Suspected deadlock:.*transfer-2 waits for accounts\/ann/).waitFor();
  });

  // The last two tests each leave a replica dead.
  it('shows replicas, the quorum, a quarantine countdown and findings (nightly)', async () => {
    const page = await open('health');
    await rowsOf(page, 'Replicas').filter({ hasText: 'serving' }).nth(2).waitFor();
    await page.getByText('Voting nodes: 3 of 3').waitFor();
    await rowsOf(page, 'Findings').getByText('--long-held').waitFor();
    await preventCopies(deployment.redises);
    await deployment.cli('--access-token', ADMIN.token, 'admin', 'node', 'reset', 'redis-2', '--yes');
    await deployment.replica(1).kill();
    await rowsOf(page, 'Store nodes')
      .filter({ hasText: /^redis-2quarantined.*\d+ s/ })
      .waitFor();
    await page.getByText('Voting nodes: 2 of 3').waitFor();
    await rowsOf(page, 'Replicas')
      .filter({ hasText: /no reply.*(unknown){3}$/ })
      .waitFor();
    await page.getByRole('link', { name: 'Overview' }).click();
    await page.getByLabel('Totals').locator('.warn', { hasText: '2 of 3' }).waitFor();
    await page.getByRole('link', { name: /^(≥ \d+|unknown) Waiters$/ }).waitFor();
    await page.getByRole('link', { name: /^\d+ Leases$/ }).waitFor();
  });

  it('greys out its data while its server is frozen or down, and recovers (nightly)', async () => {
    await (await deployment.connect({ token: ADMIN.token }, deployment.replica(0).address)).acquire('outage');
    const server = deployment.replica(2);
    const page = await open('lock?name=outage', ADMIN, server.httpUrl);
    await page.getByText('1 hold, holding').waitFor();
    server.signal('SIGSTOP');
    await page.getByText('Out of date').waitFor();
    await page.locator('.stale').getByText('Held by').waitFor();
    await page.getByText('The timeline is interrupted').waitFor();
    server.signal('SIGCONT');
    await page.locator('.stale').waitFor({ state: 'detached' });
    await page.getByText('1 hold, holding').waitFor();
    await server.kill();
    await page.getByText(/Disconnected.*the state of \d+ m?s ago/).waitFor();
    await page.locator('.stale').getByText('Held by').waitFor();
  });
});
