import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { type ProxiedDeployment, SLACK_MS, STEP_TIMEOUT_MS } from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { LASTING_TTL_MS, SMALL } from '../steps.js';

/** Nodes that receive the first server's requests late. */
const LATE = [3, 4, 5] as const;
const OTHERS = [1, 2] as const;
const FIRST = 'adopted twice';
const SECOND = 'adopted and handed on';
const THIRD = 'requested twice';

type Stranded = ReturnType<ReturnType<ProxiedDeployment['nodeProxy']>['strand']>;

function hold(deployment: ProxiedDeployment, server: number, nodes: readonly number[]): void {
  for (const node of nodes) deployment.nodeProxy(server, node).treat('up', { kind: 'hold' });
}

function pass(deployment: ProxiedDeployment, server: number, nodes: readonly number[]): void {
  for (const node of nodes) deployment.nodeProxy(server, node).heal();
}

/** Makes only this server reachable for the client. */
function onlyAt(deployment: ProxiedDeployment, server: number): void {
  const other = server === 1 ? 2 : 1;
  deployment.clientProxy(server).heal();
  deployment.clientProxy(other).cut(true);
}

/** Captures the first server's undelivered requests to these nodes, and heals the links. */
function onItsWay(deployment: ProxiedDeployment, nodes: readonly number[]): ReadonlyMap<number, Stranded> {
  const stranded = new Map(nodes.map((node) => [node, deployment.nodeProxy(1, node).strand()]));
  pass(deployment, 1, nodes);
  return stranded;
}

async function arrives(stranded: ReadonlyMap<number, Stranded>, nodes: readonly number[]): Promise<void> {
  await Promise.all(nodes.map((node) => stranded.get(node)?.deliver()));
}

/** Waits until these nodes agree on a lock value that is not in `not`, and returns it. */
async function sameAt(
  deployment: ProxiedDeployment,
  name: string,
  nodes: readonly number[],
  not: readonly unknown[],
): Promise<string> {
  return eventually(PATIENCE_MS, `one new value of ${name} at nodes ${nodes}`, async () => {
    const values = await deployment.locks(name);
    const [value, ...rest] = nodes.map((node) => values[node - 1]);
    const isOne = rest.every((other) => other === value);
    return isOne && value !== null && value !== undefined && !not.includes(value) ? value : undefined;
  });
}

/** Resumes the holder at the first server, whose adoption reaches nodes 1 and 2 and is delayed to the rest. */
async function adoptedByFirst(deployment: ProxiedDeployment, name: string) {
  await deployment.allNodesVote();
  onlyAt(deployment, 1);
  await deployment.client(1).acquire(name, LASTING_TTL_MS, STEP_TIMEOUT_MS);
  const granted = await sameAt(deployment, name, [...OTHERS, ...LATE], []);
  hold(deployment, 1, LATE);
  deployment.clientProxy(1).cut();
  const adopted = await sameAt(deployment, name, OTHERS, [granted]);
  return { granted, adopted, late: onItsWay(deployment, LATE) };
}

/** Two servers adopt at two nodes each. Node 3 receives the first server's request before the second's. */
async function crossed(stage: Stage, deployment: ProxiedDeployment): Promise<number> {
  const { granted, adopted, late } = await adoptedByFirst(deployment, FIRST);
  hold(deployment, 2, [1, 2, 3]);
  onlyAt(deployment, 2);
  const byOther = await sameAt(deployment, FIRST, [4, 5], [granted, adopted]);
  await arrives(late, LATE);
  const values = await deployment.locks(FIRST);
  stage.check('S1', `the third node has ${values[2]}`, values[2] === adopted);
  stage.check('S1', `the others have ${values[3]} and ${values[4]}`, values[3] === byOther && values[4] === byOther);
  const startMs = performance.now();
  pass(deployment, 2, [1, 2, 3]);
  const last = await sameAt(deployment, FIRST, [1, 2, 3, 4, 5], [granted, adopted]);
  const tookMs = performance.now() - startMs;
  const tokens = new Set([granted, adopted, last].map((value) => value.split(':')[1]));
  stage.check('I1', `its tokens are ${[...tokens]}`, tokens.size === 1);
  stage.check('I11', 'the holder lost its lease', await deployment.client(1).mayWrite(FIRST));
  await deployment.client(1).release(FIRST);
  return tookMs;
}

/** Delivers the first server's adoption after the lease was released and granted to another client. */
async function handedOn(stage: Stage, deployment: ProxiedDeployment): Promise<void> {
  const [holder, other] = [deployment.client(1), deployment.client(2)];
  const { granted, adopted, late } = await adoptedByFirst(deployment, SECOND);
  onlyAt(deployment, 2);
  await sameAt(deployment, SECOND, [1, 2, 3, 4, 5], [granted, adopted]);
  await holder.release(SECOND);
  await other.acquire(SECOND, LASTING_TTL_MS, STEP_TIMEOUT_MS);
  const before = await sameAt(deployment, SECOND, [1, 2, 3, 4, 5], []);
  await arrives(late, LATE);
  const after = await deployment.locks(SECOND);
  const isLeft = after.every((value) => value === before);
  stage.check('S1', `an adoption took what somebody else has: ${after}`, isLeft);
  await other.release(SECOND);
}

/**
 * An acquire reaches one node before its server becomes unreachable, and the other nodes during and after the lease.
 */
async function raceAcquireWithRetry(stage: Stage, deployment: ProxiedDeployment): Promise<void> {
  const [holder, other] = [deployment.client(1), deployment.client(2)];
  await deployment.allNodesVote();
  onlyAt(deployment, 1);
  await holder.acquire('at the first server', LASTING_TTL_MS, STEP_TIMEOUT_MS);
  await holder.release('at the first server');
  hold(deployment, 1, [2, 3, 4, 5]);
  const granted = holder.acquire(THIRD, LASTING_TTL_MS, STEP_TIMEOUT_MS);
  granted.catch(() => undefined);
  const debris = await sameAt(deployment, THIRD, [1], []);
  hold(deployment, 1, [1]);
  const late = onItsWay(deployment, [2, 3, 4, 5]);
  onlyAt(deployment, 2);
  const { token } = await granted;
  const value = await sameAt(deployment, THIRD, [2, 3, 4, 5], [debris]);
  stage.check('I1', `${value} was granted with ${token}`, value.endsWith(`:${token}`));
  await arrives(late, [2, 3]);
  const during = (await deployment.locks(THIRD)).slice(1);
  stage.check(
    'S1',
    `the lease is ${during}`,
    during.every((each) => each === value),
  );
  const words = await other.refusal(THIRD, LASTING_TTL_MS);
  stage.check('I3', 'it was granted twice', words !== undefined);
  stage.check('I11', 'the holder lost its lease', await holder.mayWrite(THIRD));
  await holder.release(THIRD);
  await arrives(late, [4, 5]);
  pass(deployment, 1, [1]);
}

const C26: Scenario = {
  id: 'C26',
  title: 'two servers adopt one lease concurrently, or one late; a partial acquire races with its retry',
  control: {
    without: 'the owner check of an adoption, on the nodes',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/adopt.lua',
        original:
          'if current ~= value and not among(current, presented) then return isMask(current) and MASKED or LOST end',
        replacement: '',
      },
    ],
    breaks: /^S1: an adoption took what somebody else has/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LASTING_TTL_MS });
    await Promise.all([
      deployment.client(1).connect(...deployment.clientProxies),
      deployment.client(2).connect(deployment.server(2).address),
    ]);
    const tookMs = await crossed(stage, deployment);
    await handedOn(stage, deployment);
    await raceAcquireWithRetry(stage, deployment);
    await stage.noLocksLeft([FIRST, SECOND, THIRD], SLACK_MS, LASTING_TTL_MS);
    return (figures) => `one value at all nodes ${seconds(tookMs)} after; ${measured(figures)}, 0 keys left`;
  },
};

export const ADOPTION_SCENARIOS = { C26 };
