import { once } from 'node:events';
import type { Client } from '@holdfast/client';
import { expect } from 'chai';
import { FeatureDeployment } from '../features/support/feature-deployment.js';
import { eventually } from '../support/deadline.js';
import { PythonProgram } from './support/python-program.js';
import { PATIENCE_MS } from './support/worker.js';

describe('Python and TypeScript workers, with three replicas,', function () {
  this.timeout(3 * PATIENCE_MS);
  const deployment = new FeatureDeployment('postgres');
  let client: Client;

  before(async () => {
    await deployment.start();
    client = await deployment.connect();
  });
  afterEach(() => PythonProgram.killAll());
  after(async () => {
    await deployment.closeClients();
    await deployment.stop();
  });

  it('share a group of partitions evenly, and take over those of a killed worker', async () => {
    const source = `def work(partition, lease):
    sys.stdout.write(f"+{partition} ")
    lease.wait_stop()
    sys.stdout.write(f"-{partition} ")
client.run_partitions("outbox", 12, work, ttl=5)`;
    const [own, stop] = [new Set<string>(), new AbortController()];
    const running = client.runPartitions('outbox', 12, { signal: stop.signal }, async (partition, { signal }) => {
      own.add(partition);
      if (!signal.aborted) await once(signal, 'abort');
      own.delete(partition);
    });
    const programs = [deployment.address, deployment.httpUrl].map((url) => PythonProgram.withClient(url, source));
    const ownedBy = ({ output }: PythonProgram): readonly string[] => {
      const latest = new Map(
        [...output.matchAll(/([+-])(\d+) /g)].map(([, sign, partition = '']) => [partition, sign]),
      );
      return [...latest].flatMap(([partition, sign]) => (sign === '+' ? [partition] : []));
    };
    const sharesReach = (size: number): Promise<true> =>
      eventually(PATIENCE_MS, `shares of ${size}`, () => {
        const shares = [[...own], ...programs.map(ownedBy)];
        return (shares.every(({ length }) => length === size) && new Set(shares.flat()).size === 12) || undefined;
      });
    try {
      await sharesReach(4);
      const digests = new Map<string, string | undefined>();
      for await (const { holder, name } of client.watch({ prefix: 'outbox/partition-worker/' }))
        if (digests.set(name, holder?.value).size === 3) break;
      expect(new Set(digests.values()).size).to.equal(1);
      await programs.pop()?.kill();
      await sharesReach(6);
    } finally {
      stop.abort();
      await running;
    }
    await eventually(PATIENCE_MS, 'Python to own all', () => programs.flatMap(ownedBy).length === 12 || undefined);
  });

  it('skip the ticks that the other language has claimed', async () => {
    const [first, second] = [Date.now(), Date.now() + 1];
    const options = (atMs: number) => ({ at: new Date(atMs), toleranceMs: 28_000 });
    expect(await client.runScheduled('report', options(first), () => 'typescript')).to.include({ ran: true });
    const source = `from datetime import UTC, datetime
for ms in (${first}, ${second}):
    tick = client.run_scheduled("report", lambda *_: "python", at=datetime.fromtimestamp(ms / 1000, UTC), tolerance=28)
    print(tick.result or tick.reason)`;
    expect(await PythonProgram.withClient(deployment.httpUrl, source).finish()).to.equal('claimed\npython\n');
    expect(await client.runScheduled('report', options(second), () => 'typescript')).to.include({ reason: 'claimed' });
  });
});
