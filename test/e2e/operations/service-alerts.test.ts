import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type Lease } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { firingAlerts } from '#support/firing-alerts.js';
import { canGrant } from '#support/server-process.js';
import { requireTools } from '#support/tools.js';

type Client = Awaited<ReturnType<typeof connect>>;

const CATCH_UP = { withinMs: 3_600_000, since: new Date(0) };
/** These series measure the machine that runs the test. */
const SPEEDS = /^holdfast_(event_loop|store_call_seconds|queue_delay).*\n/gm;

function untilAborted({ signal }: Lease): Promise<unknown> {
  return sleep(3_600_000, undefined, { signal }).catch(() => undefined);
}

describe('the shipped alerts, fed with the metrics of a real service,', () => {
  const clients: Client[] = [];
  let deployment: Deployment;
  let folder: string;

  before(() => requireTools('promtool'));
  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'holdfast-alerts-'));
    deployment = new Deployment({ store: 'postgres', servers: 1, args: ['--metric-groups', 'default/*'] });
    await deployment.start();
  });
  afterEach(async () => {
    await Promise.all(clients.splice(0).map((each) => each.close()));
    await deployment.stop();
    await rm(folder, { recursive: true });
  });

  async function client(name: string): Promise<Client> {
    const connected = await connect([...deployment.addresses], { name });
    clients.push(connected);
    return connected;
  }

  function scrape(): Promise<readonly string[]> {
    return Promise.all(deployment.running.map(async ({ metricsUrl = '' }) => (await fetch(metricsUrl)).text()));
  }

  async function until(series: RegExp): Promise<void> {
    await eventually(PATIENCE_MS, String(series), async () => series.test((await scrape()).join()) || undefined);
  }

  async function alerts(): Promise<readonly string[]> {
    return (await scrape()).flatMap((page) => firingAlerts(folder, page.replace(SPEEDS, ''), []));
  }

  it('stay silent for jobs, leaders and partitions, and through a deploy of clients and servers', async () => {
    const work: Promise<unknown>[] = [];
    const seen: string[] = [];
    async function startReplica(release: string): Promise<Client> {
      const replica = await client(`${release}-${clients.length}`);
      const hold = (what: string, lease: Lease): Promise<unknown> => {
        seen.push(what);
        return untilAborted(lease);
      };
      work.push(
        replica.schedule('report', { everyMs: 1_000 }, () => void seen.push('report')),
        // Each release adds a job, which catches up at once.
        replica.schedule(`billing-${release}`, { everyMs: 3_600_000, catchUp: CATCH_UP }, () =>
          sleep(300, seen.push('billing')),
        ),
        replica.campaign('leader', (term) => hold('leader', term)),
        replica.runPartitions('mail', 4, (_, lease) => hold('partition', lease)),
        // This wait lasts until the replica closes.
        replica.acquire('export', { waitMs: 3_600_000 }).catch(() => undefined),
      );
      return replica;
    }
    async function worksQuietly(): Promise<void> {
      const isWorking = (): boolean => new Set(seen).size === 4 && seen.filter((each) => each === 'report').length > 2;
      await eventually(PATIENCE_MS, 'all kinds of work', () => isWorking() || undefined);
      const problems = (await scrape()).join().match(/^holdfast_(group_)?wait_problems_total\S+ [1-9].*/gm) ?? [];
      expect(problems, problems.join('\n')).to.deep.equal([]);
      expect(await alerts()).to.deep.equal([]);
      seen.length = 0;
    }

    await deployment.addServer();
    await (await client('exporter')).acquire('export');
    const old = await Promise.all(['old', 'old', 'old'].map(startReplica));
    await worksQuietly();
    await deployment.server(1).kill('SIGTERM');
    await deployment.restart(1);
    const fresh: Client[] = [];
    for (const replica of old) {
      fresh.push(await startReplica('new'));
      await replica.close({ finishWithinMs: PATIENCE_MS });
    }
    await worksQuietly();
    await Promise.all([...fresh.map((replica) => replica.close({ finishWithinMs: PATIENCE_MS })), ...work]);
  });

  it('fire for runs that have failed or were cut short, also after a restart', async () => {
    const worker = await client('worker');
    const tick = { at: new Date(), catchUp: CATCH_UP };
    await worker.runScheduled('billing', tick, () => Promise.reject(new Error('no database'))).catch(() => undefined);
    await until(/job_runs_total\{outcome="failed"\} 1/);
    await worker.runScheduled('report', tick, () => worker.close()).catch(() => undefined);
    await until(/job_runs_total\{outcome="unknown"\} 1/);
    await deployment.server(1).kill('SIGTERM');
    await deployment.restart(1);
    await until(/state="failed".*job_name="billing"\} 1\n.*state="failed".*job_name="report"\} 1/);
    expect([...new Set(await alerts())]).to.deep.equal(['HoldfastJobFailed']);
  });

  it('fire for callers that give up, and a locked table', async () => {
    const [hung, front] = [await client('hung'), await client('front')];
    await hung.acquire('accounts/7');
    await eventually(PATIENCE_MS, 'callers that have given up', async () => {
      await front.acquire('accounts/7', { signal: AbortSignal.timeout(300) }).catch(() => undefined);
      return /problem="gave_up"\} [3-9]/.test((await scrape()).join()) || undefined;
    });

    await deployment.database.client.query('begin; lock table holdfast.leases');
    await until(/^holdfast_store_available 0/m);
    const expected = ['GroupWaitsTooLong', 'StoreAway', 'WaitsTooLong'];
    expect(await alerts()).to.deep.equal(expected.map((name) => `Holdfast${name}`));
    await deployment.database.client.query('rollback');
    await canGrant(deployment.server());
  });
});
