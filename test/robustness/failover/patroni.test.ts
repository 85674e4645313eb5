import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import { HistoryRecord } from '#support/history/record.js';
import { canGrant, type ServerProcess, startServer } from '#support/server-process.js';
import { Participant } from '../faults/harness/participant.js';
import { PatroniCluster } from './patroni-cluster.js';

const FAILOVER_MS = 120_000;
const CONTENDED = ['x', 'y', 'z'];
const TTLS_S = [30, 60];

const seconds = (us: number): string => `${(us / 1e6).toFixed(1)} s`;

describe('the documented settings on a Patroni cluster', function () {
  this.timeout(600_000);
  let cluster: PatroniCluster;
  let record: HistoryRecord;
  let servers: ServerProcess[];
  let clients: Participant[];

  beforeEach(async () => {
    [cluster, record, servers, clients] = [new PatroniCluster(), new HistoryRecord(), [], []];
    await cluster.start();
  });
  afterEach(async function () {
    if (this.currentTest?.state !== 'passed') console.log(cluster.logs());
    await Promise.all([...clients, ...servers].map((each) => each.kill()));
    await cluster.stop();
  });

  async function startLoad(args: readonly string[]): Promise<void> {
    for (const name of ['a', 'b', 'c']) {
      const server = await startServer({ args });
      servers.push(server);
      await canGrant(server);
      clients.push(await Participant.start(name, record, {}));
    }
    const addresses = servers.map(({ address }) => address);
    for (const [at, client] of clients.entries()) {
      await client.connect(...addresses.slice(at), ...addresses.slice(0, at));
      for (const ttlS of TTLS_S) await client.acquire(`${client.name}/${ttlS}`, ttlS * 1_000, 10_000);
      client.work(CONTENDED, 3_000, 50);
    }
  }

  const grantsSince = (sinceUs: number): readonly number[] =>
    record.events.flatMap(({ kind, atUs }) => (kind === 'grant' && atUs > sinceUs ? [atUs] : []));
  const progress = (sinceUs: number): Promise<unknown> =>
    eventually(FAILOVER_MS, '200 grants', () => grantsSince(sinceUs).length >= 200 || undefined);

  /** Runs a failover under load, checks the history, and prints the outage. */
  async function survives(failOver: () => Promise<void>, flags = cluster.serverFlags): Promise<void> {
    await startLoad(flags);
    const startUs = nowUs();
    await progress(startUs);
    await failOver();
    const promotedUs = nowUs();
    await progress(promotedUs);
    await Promise.all(clients.map((client) => client.rest()));
    const countHeld = async (ttlS: number): Promise<number> => {
      const refusals = await Promise.all(clients.map((client) => extend(client, `${client.name}/${ttlS}`)));
      return refusals.filter(Boolean).length;
    };
    const held = [await countHeld(30), await countHeld(60)];

    const grants = grantsSince(startUs);
    const outageUs = Math.max(...grants.map((atUs, at) => atUs - (grants[at - 1] ?? atUs)));
    const resumedUs = (grantsSince(promotedUs)[0] ?? 0) - promotedUs;
    const kept = TTLS_S.map((ttlS, at) => `${held[at]} of ${clients.length} leases of ${ttlS} s`).join(' and ');
    console.log(
      `      no grant for ${seconds(outageUs)}, until ${seconds(resumedUs)} after the failover; kept ${kept}`,
    );
    expect(record.judged({ settleSlackMs: 5_000 }).violations).to.deep.equal([]);
    expect(held[1], 'leases with the documented TTL').to.equal(clients.length);
    expect(logged('postgres_commits_lost')).to.deep.equal([]);
  }

  const logged = (name: string) => servers.flatMap(({ logs }) => logs.filter(({ event }) => event === name));
  const loggedAsLost = () => logged('lease_lost').filter(({ ttlMs }) => ttlMs === 60_000);

  /** Resolves with whether the store still has the lease. A client whose server has died must first move. */
  function extend(client: Participant, name: string): Promise<boolean> {
    return eventually(FAILOVER_MS, `the fate of ${name}`, async () => {
      if ((await client.tryExtend(name)) === undefined) return true;
      return (await client.mayWrite(name)) ? undefined : false;
    });
  }

  const loseMachine = (): Promise<void> => cluster.loseMachine(() => servers[0]?.signal('SIGSTOP'));
  /** Reads the last promotion, with whether its pause was cut short. */
  const promotions = () => cluster.sql('select ended from holdfast.promotion', 'app');

  it('keep every guarantee and the leases in a switchover (S1, S2, S3)', async () => {
    await survives(() => cluster.switchOver());
    expect(loggedAsLost(), 'held leases that were logged as lost').to.deep.equal([]);
    expect(await promotions()).to.deep.equal([{ ended: true }]);
  });

  it('keep every guarantee and the leases when a machine dies with the primary and a server (S1, S2, S3)', async () => {
    await survives(loseMachine);
    expect(loggedAsLost(), 'held leases that were logged as lost').to.deep.equal([]);
    expect(await promotions()).to.deep.equal([{ ended: true }]);
  });

  it('do so with the full pause, if the servers lack the options for a short one (S1, S2, S3)', async () => {
    const flags = cluster.serverFlags.filter((flag) => !flag.endsWith('-failover'));
    await survives(loseMachine, flags);
    expect(loggedAsLost(), 'held leases that were logged as lost').to.deep.equal([]);
    expect(await promotions()).to.not.deep.include({ ended: true });
  });

  it('keep every guarantee and the leases when the synchronous standby freezes (S1, S2, S3)', async () => {
    // A server may log a kept lease as lost here; see HoldfastLeasesLost in the runbook.
    await survives(() => cluster.loseStandby());
    expect(await promotions()).to.not.deep.include({ ended: true });
  });
});
