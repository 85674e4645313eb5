import { randomUUID } from 'node:crypto';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { credentials, Metadata, status } from '@grpc/grpc-js';
import { connect } from '@holdfast/client';
import { AcquireRequest, LockServiceClient } from '@holdfast/protocol';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { startServer } from '#support/server-process.js';
import { makeToken } from '../../../server/src/access/tokens.js';

describe('an edit of an access file that has a typo in another line', () => {
  const [leaked, kept] = [makeToken('leaked'), makeToken('kept')];
  const lines = { tokens: [kept.line, leaked.line], permissions: ['kept acquire *', 'leaked acquire *'] };

  for (const file of ['tokens', 'permissions'] as const) {
    it(`ends a wait that it removes from the ${file}, and leaves other leases`, async () => {
      using folder = mkdtempDisposableSync(join(tmpdir(), 'holdfast-access-'));
      const args = Object.entries(lines).flatMap(([name, content]) => {
        writeFileSync(join(folder.path, name), content.join('\n'));
        return [`--${name}`, join(folder.path, name)];
      });
      const server = await startServer({ args });
      const locks = new LockServiceClient(server.address, credentials.createInsecure());
      try {
        await using keeper = await connect(server.address, { token: kept.token });
        const lease = await keeper.acquire('door');
        const metadata = Metadata.fromHttp2Headers({ authorization: `Bearer ${leaked.token}` });
        const request = AcquireRequest.fromPartial({ names: ['door'], key: randomUUID(), waitMs: 30_000n });
        const end = new Promise((resolve) => locks.acquire(request, metadata, (error) => resolve(error?.code)));
        await eventually(PATIENCE_MS, 'a waiter', async () => {
          const response = await fetch(server.metricsUrl ?? '', { headers: { authorization: `Bearer ${kept.token}` } });
          return /^holdfast_waiters 1$/m.exec(await response.text())?.[0];
        });
        writeFileSync(join(folder.path, file), `${lines[file][0]}\na typo\n`);
        expect(await end).to.equal(file === 'tokens' ? status.UNAUTHENTICATED : status.PERMISSION_DENIED);
        await lease.extend();
      } finally {
        locks.close();
        await server.stop();
      }
    });
  }
});
