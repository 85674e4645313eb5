import { expect } from 'chai';
import { awaitAll } from '#support/deadline.js';
import { alertsDuring } from '#support/firing-alerts.js';
import { SDKS, type Sdk } from '#support/sdks/clients.js';
import { Worker } from '#support/sdks/worker.js';
import { requireTools } from '#support/tools.js';
import { Service } from './quiet-week/service.js';
import { Shop } from './quiet-week/shop.js';

interface Finding {
  readonly severity: string;
  readonly subject: string;
  readonly finding: string;
  readonly cause?: string;
}

// A busy machine stalls the servers and slows the stores, and reports of that are right.
const isAboutSpeed = ({ cause, subject }: Finding): boolean => cause === 'slow' || subject.endsWith('server process');
const SPEED_ALERT = 'HoldfastStalls';

for (const store of ['postgres', 'redis'] as const) {
  describe(`a quiet week on the store ${store}`, () => {
    let service: Service;
    let shops: readonly Shop[];
    let day = 0;
    const startShops = (): Promise<Shop[]> => awaitAll(SDKS.map((sdk) => new Shop(sdk, service).start()));
    const jobOf = (sdk: Sdk, onDay = day): string => `jobs/${sdk}/${onDay}`;

    /** Every shop serves customers and is in the middle of a job's run while the event happens. */
    async function workDuring(event: () => unknown): Promise<void> {
      let isOver = false;
      await awaitAll(shops.map((shop) => shop.beginRun(jobOf(shop.sdk))));
      const happening = Promise.try(event).finally(() => {
        isOver = true;
      });
      await awaitAll([happening, ...shops.map((shop) => shop.serve(() => isOver))]);
      await awaitAll(shops.map((shop) => shop.endRun(jobOf(shop.sdk))));
    }

    async function runTomorrowsJobByHand(): Promise<void> {
      const flags = ['--at', 'now', '--within', '1h', '--since', '2026-01-01'];
      const { code, stderr } = await service.holdfast('tick', jobOf(SDKS[0] as Sdk, day + 1), ...flags, '--', 'true');
      expect(code, stderr).to.equal(0);
    }

    beforeEach(async () => {
      requireTools('promtool');
      service = new Service(store);
      await service.start();
    });
    afterEach(async () => {
      await Worker.killAll();
      await service.stop();
    });

    it('fails no call, fires no alert, gives doctor no warning and logs no lost lease', async () => {
      shops = await startShops();
      const allShops = [...shops];
      const week: Readonly<Record<string, () => Promise<void>>> = {
        'a token is rotated': () => workDuring(() => service.rotateToken()),
        'certificates are renewed': () => workDuring(() => service.renewCertificates()),
        'connections break': () => workDuring(() => service.breakConnections()),
        'an operator starts an extra run': () => workDuring(runTomorrowsJobByHand),
        'the servers are deployed': () => workDuring(() => service.deploy()),
        'the clients are deployed': async () => {
          await workDuring(async () => allShops.push(...(await startShops())));
          await awaitAll(shops.map((shop) => shop.stop()));
          shops = allShops.slice(shops.length);
        },
        'the token is rotated again': () => workDuring(() => service.rotateToken()),
      };
      const warnings: string[] = [];
      const scrapes = [await service.scrape()];
      for (const [title, pass] of Object.entries(week)) {
        day += 1;
        await pass().catch((cause: Error) => expect.fail(`when ${title}: ${cause.message}`));
        scrapes.push(await service.scrape());
        const findings: readonly Finding[] = JSON.parse((await service.holdfast('doctor', '--json')).stdout);
        for (const each of findings)
          if (each.severity !== 'note' && !isAboutSpeed(each))
            warnings.push(`when ${title}: ${each.subject}: ${each.finding}`);
      }
      await awaitAll(shops.map((shop) => shop.stop()));
      scrapes.push(await service.scrape());

      const jobs: readonly { outcome: string }[] = JSON.parse((await service.holdfast('jobs', '--json')).stdout);
      expect(jobs.map(({ outcome }) => outcome)).to.deep.equal(Array(day * SDKS.length).fill('done'));
      const noise = {
        warnings,
        alerts: alertsDuring(service.folder, scrapes).filter((alert) => alert !== SPEED_ALERT),
        serverLosses: service.logs.filter(({ event }) => event === 'lease_lost'),
        clientLosses: allShops.flatMap(({ log }) => log).filter((line) => /lost/i.test(line)),
      };
      expect(noise).to.deep.equal({ warnings: [], alerts: [], serverLosses: [], clientLosses: [] });
    }).timeout(15 * 60_000);
  });
}
