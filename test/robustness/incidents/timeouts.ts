import { once } from 'node:events';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@holdfast/client';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { runHoldfast } from '#support/holdfast-command.js';
import type { Incident } from './incident.js';
import type { Scene } from './scene.js';

const WAIT = { waitMs: 100 } as const;

/** Repeats a step until the scene ends, whether or not it fails. */
function keepDoing(scene: Scene, step: (round: number) => Promise<unknown>): void {
  const ended = new AbortController();
  scene.finally(() => ended.abort());
  const loop = async (): Promise<void> => {
    for (let round = 0; !ended.signal.aborted; round += 1) await Promise.allSettled([step(round), sleep(10)]);
  };
  void loop();
}

async function untilShown(scene: Scene, command: readonly string[], text: RegExp): Promise<void> {
  await eventually(PATIENCE_MS, `${text}`, async () => {
    return text.test((await runHoldfast(command, { env: scene.environment })).stdout) || undefined;
  });
}

/** Starts two replicas on PostgreSQL, and returns a client of each. */
async function twoReplicas(scene: Scene, first: string, second: string): Promise<readonly [Client, Client]> {
  const deployment = await scene.startPostgres();
  await scene.begin(deployment.flags());
  const other = await scene.addServer(deployment.flags());
  return [await scene.client(first), await scene.client(second, other.address)];
}

/** Incidents in which every server works, and yet clients do not get their locks. */
export const TIMEOUT_INCIDENTS: readonly Incident[] = [
  {
    name: 'forgotten-release',
    report: 'Checkouts time out, for more and more orders.',
    alert: undefined,
    command: ['doctor'],
    cause: /waits for orders\/\*: \d+ timed out on \d+ names.*"billing", which is active and keeps extending it/,
    remedy: 'Find the path on which billing does not release its lock. Restarting billing frees the names.',
    async stage(scene) {
      const [billing, checkout] = await twoReplicas(scene, 'billing', 'checkout');
      for (let order = 0; order < 50; order += 1) {
        const lease = await billing.acquire(`orders/${order}`);
        if (order % 10 !== 0) await lease.release();
      }
      // On a busy machine, so short a wait would also time out for free names.
      keepDoing(scene, (round) => checkout.using(`orders/${(round % 5) * 10}`, WAIT, () => undefined));
      await untilShown(scene, ['doctor'], /on 5 names/);
      return async () => {
        await billing.close();
        await scene.untilGranted('orders/10');
      };
    },
  },
  {
    name: 'small-semaphore',
    report: 'Since the sale began, some exports time out.',
    alert: undefined,
    command: ['doctor'],
    cause: /waits for exports: .*\n.*the semaphore is too small for the demand/,
    remedy: 'Raise the limit of the semaphore with resizable, or give the exports a longer wait.',
    async stage(scene) {
      const clients = await twoReplicas(scene, 'export-1', 'export-2');
      for (const client of [...clients, ...clients, ...clients]) {
        keepDoing(scene, () => client.using({ name: 'exports', of: 3 }, WAIT, () => sleep(2_000)));
      }
      await untilShown(scene, ['doctor'], /too small for the demand:[^\n]*longer\n/);
      return () => clients[0].acquire({ name: 'exports', of: 7, resizable: true });
    },
  },
  {
    name: 'nested-lock',
    report: 'Every refund times out, even at night.',
    alert: undefined,
    command: ['doctor'],
    cause: /waits for accounts\/7: .*\n.*the client waits for a lock that it holds itself/,
    remedy: 'Pass the outer lease to the inner call as join.',
    async stage(scene) {
      await scene.begin();
      const client = await scene.client('refunds');
      keepDoing(scene, () => client.using('accounts/7', () => client.using('accounts/7', WAIT, () => undefined)));
      await untilShown(scene, ['doctor'], /waits for accounts/);
      return () => client.using('accounts/7', (outer) => client.using('accounts/7', { join: outer }, () => undefined));
    },
  },
  {
    name: 'missing-permission',
    report: 'Since its last deploy, the mailer sends nothing.',
    alert: undefined,
    command: ['doctor'],
    cause: /client "mailer": sent \d+ forbidden requests.*may not acquire "mail\/outbox"/,
    remedy: 'Add the name to the permissions file. The server reloads it.',
    async stage(scene) {
      await scene.beginWithPermissions('shop inspect *\nshop acquire default/orders/*\n');
      const client = await scene.client('mailer');
      keepDoing(scene, () => client.acquire('mail/outbox'));
      await untilShown(scene, ['doctor'], /forbidden/);
      return async () => {
        appendFileSync(join(scene.folder, 'permissions'), 'shop acquire default/mail/*\n');
        await eventually(PATIENCE_MS, 'a grant', () => client.acquire('mail/drafts').catch(() => undefined));
      };
    },
  },
  {
    name: 'past-holder',
    report: 'A while ago, orders/42 was left half done. Its lock is free now.',
    alert: 'HoldfastLeasesLost',
    command: ['explain', 'orders/42'],
    cause: /LAST HOLDERS.*\n"checkout" .* released\n"billing" .* expired\n/,
    remedy: 'The lease of billing expired during its work. Read its log from the time under GRANTED.',
    async stage(scene) {
      const [, checkout] = await twoReplicas(scene, 'web-1', 'checkout');
      const acquire = ['acquire', 'orders/42', '--ttl', '1s', '--wait', '30s', '--name', 'billing'];
      await runHoldfast(acquire, { server: scene.server.address });
      await checkout.using('orders/42', { waitMs: PATIENCE_MS }, () => sleep(500));
      await untilShown(scene, ['explain', 'orders/42'], /expired/);
    },
  },
  {
    name: 'old-reader',
    report: 'Pages that only read the catalog time out.',
    alert: undefined,
    command: ['doctor'],
    cause: /waits for catalog: .*held as a read lock for \d+ s by "export".*the writer "migration" waits.*new readers/,
    remedy: 'End the export’s lease, or cancel the migration until the export has finished.',
    async stage(scene) {
      const [exporter, web] = await twoReplicas(scene, 'export', 'web-1');
      await exporter.acquire('catalog', { mode: 'shared', ttlMs: 20_000 });
      (await scene.client('migration')).using('catalog', { waitMs: 3_600_000 }, () => undefined).catch(() => undefined);
      keepDoing(scene, () => web.using('catalog', { ...WAIT, mode: 'shared' }, () => undefined));
      await untilShown(scene, ['doctor'], /waits for catalog/);
      return async () => {
        await scene.revokeAsShown(await scene.holdfast('explain', 'catalog'));
        await web.acquire('catalog', { mode: 'shared', waitMs: PATIENCE_MS });
      };
    },
  },
  {
    name: 'partition-deploy',
    report: 'Since a deploy began, the workers of "outbox" are unevenly loaded.',
    alert: undefined,
    command: ['explain', 'outbox'],
    cause: /partition group with 3 workers[\s\S]*disagree about the list.*2 have 8 partitions.*1 has 12 partitions/,
    remedy: 'Finish the deploy or roll it back, so that all workers have the same number of partitions.',
    async stage(scene) {
      await scene.begin();
      for (const [index, count] of [8, 8, 12].entries()) {
        const client = await scene.client(`relay-${index + 1}`);
        client.runPartitions('outbox', count, (_, lease) => once(lease.signal, 'abort')).catch(() => undefined);
        await untilShown(scene, ['explain', 'outbox'], new RegExp(`group with ${index + 1} worker`));
      }
    },
  },
  {
    name: 'standby-gone',
    report: 'No lock is granted, although the database answers queries.',
    alert: 'HoldfastStoreAway',
    command: ['doctor'],
    cause: /^error +store: grants nothing: commits wait for a synchronous standby.*\n +→ restore the standby/,
    remedy: 'Start the standby, or remove it from synchronous_standby_names.',
    async stage(scene) {
      const deployment = await scene.startPostgres();
      await scene.begin([...deployment.flags(), '--postgres-deadline', '1s']);
      const requireStandby = async (name: string): Promise<void> => {
        const admin = await deployment.postgres.client();
        await admin.query(`alter system set synchronous_standby_names = '${name}'`);
        await admin.query('select pg_reload_conf()');
        await admin.end();
      };
      await requireStandby('standby1');
      await untilShown(scene, ['servers'], /synchronous standby/);
      return async () => {
        await requireStandby('');
        await scene.untilGranted('orders/42');
      };
    },
  },
];
