import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import { makeCertificates, type TestCertificates } from '#support/redis-certificates.js';
import { makeFit, makeUnfit } from '#support/redlock/unfit-node.js';
import { guard } from '../../harness/disabled-safeguards.js';
import type { ProxiedDeployment } from '../../harness/proxied-deployment.js';
import { SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { granted, LASTING_TTL_MS, LONG_TTL_MS, R, SMALL, sleepUntil } from '../steps.js';

const MAJORITY = [1, 2, 3];
const NONE_GRANTED = ['UnavailableError', 'WaitTimeoutError'];
const NEW = 'new';

/** Checks that an acquire is refused with the reason while a majority of nodes is unusable. */
async function expectRefusal(stage: Stage, deployment: ProxiedDeployment, words: RegExp): Promise<void> {
  await stage.soon('I10', `a refusal in the words ${words}`, STEP_TIMEOUT_MS, async () =>
    words.test((await deployment.client(2).refusal(NEW, TTL_MS)) ?? ''),
  );
}

const C13: Scenario = {
  id: 'C13',
  title: 'three nodes refuse writes after a failed save, while a lease is held',
  control: {
    without: 'a majority that has confirmed an extension',
    edits: guard('unknown-not-renewed'),
    breaks: /^I4: it believed when a majority had nothing of its lease any more/,
  },
  play: async (stage) => {
    const redis = { directives: [['enable-protected-configs', 'yes']] };
    const deployment = await stage.deployment({ ...SMALL, servers: 1, maxTtlMs: LASTING_TTL_MS, redis });
    const holder = deployment.client(1);
    await Promise.all(deployment.clients.map((client) => client.connect(deployment.server().address)));
    await holder.acquire('given', LASTING_TTL_MS, STEP_TIMEOUT_MS);
    await holder.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
    await Promise.all(MAJORITY.map((number) => makeUnfit(deployment.redis(number), 'unable_to_save')));
    const unfitUs = nowUs();
    stage.faultBegins('three nodes cannot save', NONE_GRANTED);
    await expectRefusal(stage, deployment, /redis-\d takes no writes because it cannot save them to its disk/);
    const outcome = await holder.release('given');
    stage.check('S6', 'given back where nobody can free it', outcome !== 'released');
    await eventually(PATIENCE_MS, 'the end of the lease at three nodes', async () =>
      (await deployment.locks(R)).slice(0, MAJORITY.length).every((value) => value === null) ? true : undefined,
    );
    const believes = await holder.mayWrite(R);
    stage.check('I4', 'it believed when a majority had nothing of its lease any more', !believes);
    const lostMs = ((await holder.lost()) - unfitUs) / 1_000;
    stage.faultEnds('three nodes cannot save', [R, NEW], TTL_MS + STEP_TIMEOUT_MS);
    await Promise.all(MAJORITY.map((number) => makeFit(deployment.redis(number), 'unable_to_save')));
    const startMs = performance.now();
    for (const name of [R, NEW]) await granted(deployment, 2, name, TTL_MS + STEP_TIMEOUT_MS);
    const tookMs = performance.now() - startMs;
    await stage.noLocksLeft(['given'], SLACK_MS, LASTING_TTL_MS);
    return (figures) =>
      `release: ${outcome}; lost ${seconds(lostMs)} after, granted again ${seconds(tookMs)} after they could save; ${measured(figures)}`;
  },
};

const PASSWORD = 'open-sesame';
const IN_ANY_PASSWORD = /sesame/;

/** Changes node 1's password, restricts node 2's ACL, and gives node 3 an expired certificate. */
async function denyAccess(deployment: ProxiedDeployment, { files }: TestCertificates): Promise<void> {
  await deployment.redis(1).client.config('SET', 'requirepass', 'shut-sesame');
  await makeUnfit(deployment.redis(2), 'without_rights');
  await deployment.redis(3).client.config('SET', 'tls-cert-file', files.expired);
  for (const number of [1, 3])
    await deployment.redis(number).client.call('CLIENT', 'KILL', 'TYPE', 'normal', 'SKIPME', 'yes');
}

async function restoreAccess(deployment: ProxiedDeployment, { files }: TestCertificates): Promise<void> {
  await deployment.redis(1).client.config('SET', 'requirepass', PASSWORD);
  await makeFit(deployment.redis(2), 'without_rights');
  await deployment.redis(3).client.config('SET', 'tls-cert-file', files.node);
}

const CAUSES = [
  'refused the password',
  'denies this user a required permission: .*evalsha',
  'could not be connected to: certificate has expired',
];

const C15: Scenario = {
  id: 'C15',
  title: 'one node changes its password, one its ACL, and one certificate expires, while a lease is held',
  control: {
    without: "keeping a failed command's arguments out of its fault",
    edits: [
      {
        file: 'server/src/store/redlock/node/connection.ts',
        original: 'fault: this.#faultOf(error) });',
        replacement: "fault: { ...this.#faultOf(error), message: this.#faultOf(error).message + ': ' + args } });",
      },
    ],
    breaks: /^C15: a password in the log/,
  },
  play: async (stage) => {
    const tls = makeCertificates();
    try {
      const { ca, cert, key } = tls.files;
      const serverArgs = ['--redis-ca', ca, '--redis-cert', cert, '--redis-key', key];
      const deployment = await stage.deployment({
        ...SMALL,
        servers: 1,
        serverArgs,
        redis: { tls, password: PASSWORD },
      });
      const server = deployment.server();
      await Promise.all(deployment.clients.map((client) => client.connect(server.address)));
      await deployment.client(1).acquire(R, TTL_MS, STEP_TIMEOUT_MS);
      const startMs = performance.now();
      await denyAccess(deployment, tls);
      await expectRefusal(
        stage,
        deployment,
        new RegExp(CAUSES.map((cause, index) => `redis-${index + 1} ${cause}`).join('.*')),
      );
      const outMs = performance.now() - startMs;
      stage.faultBegins('three nodes have shut it out', NONE_GRANTED);
      await deployment.client(1).lost();
      const downs = server.logs.filter(({ event }) => event === 'node_down');
      for (const [index, cause] of CAUSES.entries()) {
        const isLogged = downs.some((line) => line['node'] === `redis-${index + 1}` && isIn(line['cause'], cause));
        stage.check('C15', `no line in the log: redis-${index + 1} ${cause}`, isLogged);
      }
      stage.faultEnds('three nodes have shut it out', [R], STEP_TIMEOUT_MS);
      await restoreAccess(deployment, tls);
      const backMs = performance.now();
      await granted(deployment, 2, R, STEP_TIMEOUT_MS);
      const tookMs = performance.now() - backMs;
      const received = server.logs.map((line) => JSON.stringify(line));
      const passwords = received.filter((line) => IN_ANY_PASSWORD.test(line)).length;
      stage.check('C15', `a password in the log, in ${passwords} of ${received.length} lines`, passwords === 0);
      stage.check('C15', 'a password in the metrics', !IN_ANY_PASSWORD.test(await deployment.metrics()));
      return (figures) =>
        `out after ${seconds(outMs)}, granted ${seconds(tookMs)} after they let it in; no password in ${received.length} lines of its log; ${measured(figures)}`;
    } finally {
      tls.remove();
    }
  },
};

function isIn(cause: unknown, words: string): boolean {
  return typeof cause === 'string' && new RegExp(words).test(cause);
}

const C18: Scenario = {
  id: 'C18',
  title: 'SCRIPT FLUSH on all nodes at once, under a lease',
  control: {
    without: 'the process identity check (missing scripts are treated as data loss)',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/member.ts',
        original: '  down(fault: NodeFault): void {\n',
        replacement: "  down(fault: NodeFault): void {\n    if (fault.kind === 'unverified') this.distrust();\n",
      },
      {
        file: 'server/src/store/redlock/coordinator/members/tag-tracker.ts',
        original: '    this.#facts = facts;\n    this.#distrusted = false;',
        replacement: '    this.#facts = facts;',
      },
    ],
    breaks: /^C18: [1-5] nodes had to wait/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1, maxTtlMs: LONG_TTL_MS });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    const { address, logs } = deployment.server();
    await Promise.all(deployment.clients.map((client) => client.connect(address)));
    await holder.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
    const before = logs.length;
    const flushedUs = nowUs();
    await Promise.all(deployment.redises.map(({ client }) => client.script('FLUSH')));
    const grantMs = await stage.soon('I11', 'a grant without a wait', deployment.quarantineMs / 2, async () => {
      const words = await other.refusal(NEW, TTL_MS);
      return words === undefined;
    });
    const votesMs = await stage.soon('I11', 'all nodes back without a wait', deployment.quarantineMs / 2, async () => {
      const votes = await Promise.all(
        deployment.redises.map((_, index) =>
          deployment.metric(`holdfast_node_state\\{node="redis-${index + 1}",state="admitted"\\}`),
        ),
      );
      return votes.every((value) => value === 1);
    });
    const waits = logs.slice(before).flatMap(({ event, node }) => (event === 'node_quarantined' ? [node] : []));
    const waited = new Set(waits).size;
    stage.check('C18', `${waited} nodes had to wait`, waited === 0);
    await sleepUntil(flushedUs + 2_000 * TTL_MS);
    stage.check('I11', 'the lease was lost', await holder.mayWrite(R));
    return (figures) =>
      `granted after ${seconds(grantMs)}, all nodes vote after ${seconds(grantMs + votesMs)}, none waited; ${measured(figures)}`;
  },
};

export const UNFIT_SCENARIOS = { C13, C15, C18 };
