import { connect } from '@holdfast/client';
import type { DeploymentConfig } from '../../support/deployment.js';
import { PREVIOUS_RELEASE } from '../../support/releases.js';
import { BUILT_SERVER } from '../project-files.js';
import { DURABLE } from '../systems/stores.js';
import type { Testbed } from '../systems/testbed.js';
import { restartEtcd } from './etcd.js';
import * as events from './events.js';
import { type Acquire, type Locker, measureOutage, type Outage } from './load.js';

/** One run: a store, an event and a version. */
export interface Cell {
  readonly row: string;
  readonly version: string;
  measure(testbed: Testbed): Promise<Outage>;
}

const BUILDS = [
  { version: 'current', program: BUILT_SERVER, connect },
  {
    version: PREVIOUS_RELEASE.version,
    program: PREVIOUS_RELEASE.program,
    connect: PREVIOUS_RELEASE.client().connect,
  },
];

const POSTGRES: DeploymentConfig = { store: 'postgres', postgres: DURABLE };
const SERVER_EVENTS = { deploy: events.deploy, 'killed server': events.killServer };
const SLOW_EVENTS = { 'slow store': events.slowNetwork, 'one slow server': events.slowServer };
const POSTGRES_FAILOVERS = {
  'planned failover': events.failOverPostgres('fast'),
  'killed primary': events.failOverPostgres('immediate'),
};

export const CELLS: readonly Cell[] = [
  cells('Embedded', { store: 'embedded' }, { ...SERVER_EVENTS, 'slow store': events.slowDisk }),
  cells(
    'Embedded, --defer-flush',
    { store: 'embedded', args: ['--defer-flush'] },
    { 'killed server': events.killServer },
  ),
  cells('PostgreSQL', POSTGRES, {
    ...SERVER_EVENTS,
    restart: events.restartPostgres,
    'standby restart': events.restartStandby,
    ...SLOW_EVENTS,
    ...POSTGRES_FAILOVERS,
  }),
  cells(
    'PostgreSQL, advisory',
    { ...POSTGRES, args: ['--postgres-scope', 'advisory'] },
    { 'standby restart': events.restartStandby, ...SLOW_EVENTS },
  ),
  cells('PostgreSQL, lossless', { ...POSTGRES, args: ['--postgres-lossless-failover'] }, POSTGRES_FAILOVERS),
  cells('Redis', { store: 'redis' }, { ...SERVER_EVENTS, 'rolling restart': events.restartRedis, ...SLOW_EVENTS }),
  cells(
    'Sentinel',
    { store: 'redis', group: {} },
    {
      ...SERVER_EVENTS,
      'rolling restart': events.restartRedis,
      'planned failover': events.failOverGroup,
      'killed primary': events.killPrimary,
    },
  ),
  cells('Sentinel', { store: 'redis', group: { isRelayed: true } }, { 'slow store': events.slowNetwork }),
  { row: 'etcd: rolling restart', version: 'current', measure: restartEtcd },
].flat();

function cells(store: string, config: DeploymentConfig, named: Readonly<Record<string, events.Event>>): Cell[] {
  return Object.entries(named).flatMap(([name, prepare]) =>
    BUILDS.map((build) => ({
      row: `${store}: ${name}`,
      version: build.version,
      measure: async (testbed) => {
        const deployment = await testbed.startStore(config);
        const direct = prepare === events.slowServer && { urls: deployment.urls };
        const event = await prepare(deployment, build.program);
        const { program } = prepare === events.deploy ? PREVIOUS_RELEASE : build;
        await deployment.addServer({ program });
        if (config.store !== 'embedded') await deployment.addServer({ program, ...direct });
        const first = await startClient(testbed, build.connect, deployment.addresses);
        const second = await startClient(testbed, build.connect, [...deployment.addresses].reverse());
        return measureOutage(first, second, event);
      },
    })),
  );
}

async function startClient(testbed: Testbed, open: typeof connect, addresses: readonly string[]): Promise<Locker> {
  const client = await open(addresses, { preferFirst: true });
  testbed.onStop(() => client.close());
  function inMode(mode: 'exclusive' | 'shared'): Acquire {
    return async (name, signal) => {
      const lease = await client.acquire(name, { mode, ...(signal && { signal }) });
      // Reading the signal now prevents the warning about an unnoticed loss.
      const { signal: lost } = lease;
      return async () => {
        const isKept = !lost.aborted;
        void lease.release();
        return isKept;
      };
    };
  }
  return { exclusive: inMode('exclusive'), shared: inMode('shared') };
}
