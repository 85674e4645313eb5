import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createFileRegistry, fromBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { Code, ConnectError, createClient } from '@connectrpc/connect';
import { createConnectTransport } from '@connectrpc/connect-node';
import { expect } from 'chai';
import { feature } from '#support/features/feature.js';
import { ROOT } from '#support/project-root.js';
import { run } from '#support/snippets.js';

const registry = createFileRegistry(
  fromBinary(FileDescriptorSetSchema, readFileSync(join(ROOT, 'proto/gen/holdfast.binpb'))),
);

feature('the HTTP API', (deployment) => {
  /** The client is built from descriptors at run time, so its methods are untyped. */
  const connectClient = (service: string, useBinaryFormat = false): ReturnType<typeof JSON.parse> =>
    createClient(
      registry.getService(`holdfast.v1.${service}`) as never,
      createConnectTransport({ baseUrl: deployment.httpUrl, httpVersion: '1.1', useBinaryFormat }),
    );

  for (const [format, isBinary] of Object.entries({ JSON: false, protobuf: true })) {
    it(`serves connect-es in ${format}, and shares its locks with gRPC clients`, async () => {
      const locks = connectClient('LockService', isBinary);
      const name = `http/${randomUUID()}/größe`;
      const lock = { names: [name], key: randomUUID() };
      const abort = new AbortController();
      const changes = locks.watch({ what: { case: 'name', value: name } }, abort)[Symbol.asyncIterator]();
      expect((await changes.next()).value).to.include({ complete: true });
      const { token } = await locks.acquire({ ...lock, clientName: 'web', value: 'web:80' });
      expect((await changes.next()).value.names[0]).to.include({ name, token });
      abort.abort();

      const client = await deployment.connect();
      expect(await client.tryAcquire(name)).to.equal(undefined);
      expect((await locks.getHolders({ name })).holders[0]).to.include({ clientName: 'web', value: 'web:80', token });
      expect((await connectClient('AdminService', isBinary).listLeases({ namePrefix: name })).leases).to.have.length(1);
      expect(Number((await locks.extend(lock)).validMs)).to.be.above(0);
      expect(await locks.extend(lock)).to.include({ token });
      expect((await locks.batchLocks({ extensions: [lock] })).extensions[0].response).to.include({ token });
      const waiting = client.acquire(name);
      await locks.release(lock);
      expect((await waiting).token > token).to.equal(true);

      const lost = ConnectError.from(await locks.extend(lock).catch((error: unknown) => error));
      expect(lost.code).to.equal(Code.FailedPrecondition);
      expect(lost.findDetails(registry)[0]).to.include({ reason: 'LEASE_LOST' });
    });
  }

  it('serves buf curl', async () => {
    const name = `http/${randomUUID()}`;
    const call = async (method: string, request: object) => {
      const url = `${deployment.httpUrl}/holdfast.v1.${method}`;
      const flags = ['--schema', 'proto/gen/holdfast.binpb', '--data', JSON.stringify(request)];
      return JSON.parse(await run(join(ROOT, 'node_modules/.bin/buf'), 'curl', ...flags, url));
    };
    const { leaseId, token } = await call('LockService/Acquire', { names: [`intent:${name}`], key: randomUUID() });
    await call('IdempotencyService/Begin', { attempt: { key: name, leaseId, token } });
    expect((await deployment.cli('intents', name)).stdout).to.include(name);
  });

  it('is ready at every replica', async () => {
    for (const { httpUrl } of deployment.servers) expect((await fetch(`${httpUrl}/readyz`)).status).to.equal(200);
  });
});
