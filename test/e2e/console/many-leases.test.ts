import type { Lease } from '@holdfast/client';
import { expect } from 'chai';
import { FeatureDeployment } from '#support/features/feature-deployment.js';
import { rowsOf, useBrowser } from './browser.js';

const CLIENTS = 10;
const LEASES_PER_CLIENT = 10_000;
const BATCH = 1_000;

describe('the console with 100,000 leases at three replicas on PostgreSQL', function () {
  this.timeout(600_000);
  const deployment = new FeatureDeployment('postgres');
  const openPage = useBrowser();
  before(() => deployment.start(['--max-ttl', '5m']));
  after(async () => {
    await deployment.stop();
    await deployment.closeClients();
  });

  it('loads one page at a time and searches them all, while a short lease stays held (timed)', async () => {
    const leases: Lease[] = [];
    for (let number = 0; number < CLIENTS; number += 1) {
      const client = await deployment.connect({ name: `worker-${number}`, closeTimeoutMs: 1 });
      for (let first = 0; first < LEASES_PER_CLIENT; first += BATCH) {
        const names = Array.from({ length: BATCH }, (_, index) => `jobs/${number}/${10_000 + first + index}`);
        leases.push(...(await Promise.all(names.map((name) => client.acquire(name, { ttlMs: 300_000 })))));
      }
    }
    const client = await deployment.connect({ name: 'needle', closeTimeoutMs: 1 });
    leases.push(await client.acquire('short', { ttlMs: 5_000 }));

    const page = await openPage(deployment.httpUrl);
    page.setDefaultTimeout(300_000);
    await page.getByRole('link', { name: '100,001 Leases' }).waitFor();
    await rowsOf(page, 'Held longest').first().getByText('worker-0').waitFor();
    await page.getByRole('link', { name: 'Health' }).click();
    await rowsOf(page, 'Store').getByText('available', { exact: true }).waitFor();
    expect(await page.innerText('main')).not.to.match(/quorum|vot(e|ing)/i);
    await page.getByRole('link', { name: 'Locks' }).click();
    const rows = rowsOf(page, 'Locks');
    await rows.getByText('jobs/0/10000').waitFor();
    expect(await rows.count()).to.equal(100);
    await page.getByRole('button', { name: 'Next' }).click();
    await rows.getByText('jobs/0/10100').waitFor();
    await page.getByLabel('Name starts with').fill('jobs/9/19999');
    await rows.getByText('worker-9').waitFor();
    await page.goto(`${deployment.httpUrl}/#/locks?contains=needle`);
    await page.getByText(/Searching… [\d,]{5,} leases read/).waitFor();
    // After a failure, the search continues at the same page.
    const failure = page.waitForEvent(
      'requestfailed',
      (request) => request.failure()?.errorText.includes('RESET') === true,
    );
    const retry = failure.then(() => page.waitForRequest('**/ListLeases'));
    await page.route('**/ListLeases', (route) => route.abort('connectionreset'), { times: 1 });
    expect((await retry).postData()).to.equal((await failure).postData());
    await rows.getByText('short').waitFor();
    expect(leases.filter(({ state }) => state === 'lost')).to.have.length(0);
  });
});
