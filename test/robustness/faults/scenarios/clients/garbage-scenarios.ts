import type { ProxiedDeployment } from '../../harness/proxied-deployment.js';
import { NO_OWN_CLOCK } from '../controls.js';
import { measured, type Scenario } from '../scenario.js';
import { MIN_LEASES_PER_CLIENT, R, SMALL, stopWorkloads } from '../steps.js';

/** Forces stop-the-world collections, as on a saturated machine, so that one outlasts a short lease. */
const HEAP = ['--max-old-space-size=256', '--single-threaded-gc', '--no-incremental-marking'];
const LIVE_MB = 110;
const FILLED_MS = 4_000;
const SHORT_TTL_MS = 200;
/** Long enough that most collections happen while a lease is held. */
const HOLD_MS = 60;

export const A6: Scenario = {
  id: 'A6',
  runsAlone: true,
  title: `clients churn ${LIVE_MB} MB of heap each while holding ${SHORT_TTL_MS} ms leases`,
  control: NO_OWN_CLOCK,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, clientLaunch: { nodeArgs: HEAP } });
    await Promise.all(deployment.clients.map((client) => client.connect(...deployment.clientProxies)));
    for (const client of deployment.clients) client.work([R], SHORT_TTL_MS, HOLD_MS, deployment.resource.address);
    const collections = await allocated(deployment);
    const { shifts, failures } = await stopWorkloads(stage, deployment);
    const held = shifts.reduce((sum, each) => sum + each, 0);
    stage.check('I11', `held to their ends: ${shifts}`, stage.control !== undefined || held > MIN_LEASES_PER_CLIENT);
    return (figures) => `${collections}; ${measured(figures)}, ${failures} lost in time`;
  },
};

async function allocated({ clients }: Pick<ProxiedDeployment, 'clients'>): Promise<string> {
  const all = await Promise.all(clients.map((client) => client.allocate(FILLED_MS, LIVE_MB)));
  const count = all.reduce((sum, each) => sum + each.count, 0);
  const longestMs = Math.max(...all.map((each) => each.longestMs));
  return `${count} collections, the longest ${Math.round(longestMs)} ms`;
}
