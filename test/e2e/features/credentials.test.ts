import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { credentials, Metadata, status } from '@grpc/grpc-js';
import type { HoldfastError } from '@holdfast/client';
import { AcquireRequest, LockServiceClient } from '@holdfast/protocol';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';
import { makeToken } from '../../../server/src/access/tokens.js';

const [APP, OPS, LEAVER] = [makeToken('app'), makeToken('ops'), makeToken('leaver')];
const TOKENS = `${APP.line}\n${OPS.line}\n`;
const RULES = 'app acquire default/intent:orders/*\nops inspect,admin *\n* acquire default/door\n';
let directory: string;

function write(name: string, text: string): string {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

function serverArgs(): readonly string[] {
  directory = mkdtempSync(join(tmpdir(), 'holdfast-credentials-'));
  return [
    '--tokens',
    write('tokens', TOKENS + LEAVER.line),
    '--permissions',
    write('permissions', `${RULES}app inspect default/door`),
  ];
}

const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'OK',
    ({ code }: HoldfastError) => code,
  );

feature(
  'credentials',
  (deployment) => {
    after(() => rmSync(directory, { recursive: true }));

    const allLogged = (name: string): Promise<unknown> =>
      Promise.all(deployment.servers.map((server) => server.logged(({ event }) => event === name)));
    const metrics = (): Promise<string[]> =>
      Promise.all(
        deployment.servers.map(async ({ metricsUrl = '' }) => {
          const response = await fetch(metricsUrl, { headers: { authorization: `Bearer ${OPS.token}` } });
          return response.text();
        }),
      );

    it('apply to idempotency keys of any length, which an admin may settle but not run', async () => {
      const [app, ops] = [
        await deployment.connect({ token: APP.token }),
        await deployment.connect({ token: OPS.token }),
      ];
      const key = 'orders/'.padEnd(256, 'x');
      await codeOf(app.once(key, {}, () => Promise.reject(new Error('no answer'))));
      expect(await deployment.cli('--access-token', OPS.token, 'intents', 'settle', key, '--done', '7')).to.include({
        code: 0,
      });
      expect(await app.once(key, {}, () => 0)).to.include({ result: 7 });
      expect(await codeOf(app.once('wages/'.padEnd(256, 'x'), {}, () => 0))).to.equal('ACCESS_DENIED');
      expect(await codeOf(ops.once('orders/1', {}, () => 0))).to.equal('ACCESS_DENIED');
    });

    it('end a waiting call and a watch when they are withdrawn', async () => {
      const app = await deployment.connect({ token: APP.token });
      const lease = await app.acquire('door');
      const holders = app.observe('door');
      await holders.next();
      const locks = new LockServiceClient(deployment.address, credentials.createInsecure());
      try {
        const metadata = new Metadata();
        metadata.set('authorization', `Bearer ${LEAVER.token}`);
        const request = AcquireRequest.fromPartial({ names: ['door'], key: randomUUID(), waitMs: 30_000n });
        const waiting = new Promise((resolve) => locks.acquire(request, metadata, (error) => resolve(error?.code)));
        await eventually(PATIENCE_MS, 'a waiter', async () =>
          (await metrics()).find((text) => /^holdfast_waiters 1$/m.test(text)),
        );
        write('tokens', TOKENS);
        write('permissions', RULES);
        expect(await waiting).to.equal(status.UNAUTHENTICATED);
        expect(await codeOf(holders.next())).to.equal('ACCESS_DENIED');
        await lease.release();
        await app.acquire('door', { waitMs: 10_000 });
      } finally {
        locks.close();
      }
    });

    it('report a failed reload, and stop working when the last token is removed', async () => {
      write('tokens', 'a typo');
      await allLogged('tokens_kept');
      for (const text of await metrics()) expect(text).to.include('holdfast_reload_failed{flag="--tokens"} 1');
      expect((await deployment.cli('--access-token', OPS.token, 'doctor')).stdout).to.include(
        'reload failed: line 1 of',
      );
      write('tokens', '# nobody');
      for (const server of deployment.servers) {
        await server.logged((line) => line.event === 'tokens_renewed' && line['tokens'] === 0);
        expect(await codeOf(deployment.connect({ token: OPS.token }, server.address))).to.equal('ACCESS_DENIED');
      }
    });
  },
  { serverArgs, token: OPS.token },
);
