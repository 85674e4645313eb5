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
    for (const name of ['a', 'b', 'c']) {
      const server = await startServer({ args: cluster.serverFlags });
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
  });
  afterEach(async function () {
    if (this.currentTest?.state !== 'passed') console.log(cluster.logs());
    await Promise.all([...clients, ...servers].map((each) => each.kill()));
    await cluster.stop();
  });

  const grantsSince = (sinceUs: number): readonly number[] =>
    record.events.flatMap(({ kind, atUs }) => (kind === 'grant' && atUs > sinceUs ? [atUs] : []));
  const progress = (sinceUs: number): Promise<unknown> =>
    eventually(FAILOVER_MS, '200 grants', () => grantsSince(sinceUs).length >= 200 || undefined);

  /** Runs a failover under load, checks the history, and prints the outage. */
  async function survives(failOver: () => Promise<void>): Promise<void> {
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
      `      no grant for ${seconds(outageUs)}, until ${seconds(resumedUs)} after the promotion; kept ${kept}`,
    );
    expect(record.judged({ settleSlackMs: 5_000 }).violations).to.deep.equal([]);
    expect(held[1], 'leases with the documented TTL').to.equal(clients.length);
    expect(await cluster.sql('select ended from holdfast.promotion', 'app')).to.deep.equal([{ ended: true }]);
    const lines = servers.flatMap(({ logs }) => logs);
    expect(lines.map(({ event }) => event)).to.not.include('postgres_commits_lost');
    const loggedAsLost = lines.filter(({ event, ttlMs }) => event === 'lease_lost' && ttlMs === 60_000);
    expect(loggedAsLost, 'held leases that were logged as lost').to.deep.equal([]);
  }

  /** Resolves with whether the store still has the lease. A client whose server has died must first move. */
  function extend(client: Participant, name: string): Promise<boolean> {
    return eventually(FAILOVER_MS, `the fate of ${name}`, async () => {
      if ((await client.tryExtend(name)) === undefined) return true;
      return (await client.mayWrite(name)) ? undefined : false;
    });
  }

  it('keep every guarantee and the leases in a switchover (S1, S2, S3)', () => survives(() => cluster.switchOver()));

  it('keep every guarantee and the leases when a machine dies with the primary and a server (S1, S2, S3)', () =>
    survives(() => cluster.loseMachine(() => servers[0]?.signal('SIGSTOP'))));
});
