import { AsyncLocalStorage, executionAsyncResource } from 'node:async_hooks';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { type Client, connect } from '@holdfast/client';
import { context, createContextKey, ROOT_CONTEXT } from '@opentelemetry/api';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { inCallersContext, inOwnContext } from '../../../client/src/runtime/async-context.js';

const SUPPRESSED = createContextKey('OpenTelemetry SDK Context Key SUPPRESS_TRACING');

/** A request, as a server keeps it in an `AsyncLocalStorage`. */
interface Request {
  readonly id: string;
}

describe("callers' async contexts", () => {
  const requests = new AsyncLocalStorage<Request>();
  let server: ServerProcess;

  before(async () => {
    server = await startServer({ args: ['--min-ttl', '100ms'] });
  });
  after(() => server.stop());

  it('are not retained by a client connected within one', async () => {
    setFlagsFromString('--expose-gc');
    const collect: () => void = runInNewContext('gc');
    const first = async (): Promise<readonly [Client, WeakRef<Request>]> => {
      const request: Request = { id: 'first' };
      const client = await requests.run(request, async () => {
        const made = await connect(server.address);
        await made.using('r', () => undefined);
        return made;
      });
      return [client, new WeakRef(request)];
    };
    const [client, request] = await first();
    await eventually(PATIENCE_MS, 'the request is forgotten', () => {
      collect();
      return request.deref() === undefined || undefined;
    });
    expect(client.state).to.equal('connected');
    await client.close();
  });

  it('propagate to their listeners, signals and promises', async () => {
    const client = await requests.run({ id: 'first' }, () => connect(server.address));
    const heard: (string | undefined)[] = [];
    const hear = (): void => void heard.push(requests.getStore()?.id);
    await requests.run({ id: 'second' }, async () => {
      const lease = await client.acquire('r', { ttlMs: 300, autoExtend: false });
      hear();
      lease.on('state', (state) => state === 'lost' && hear());
      await new Promise<void>((resolve) => {
        lease.signal.addEventListener('abort', () => {
          hear();
          resolve();
        });
      });
      await client.using('s', hear);
    });
    expect(heard).to.deep.equal(['second', 'second', 'second', 'second']);
    await client.close();
  });

  it("do not reach the client's background work, which creates no spans", () => {
    let active = ROOT_CONTEXT;
    const manager: Parameters<typeof context.setGlobalContextManager>[0] = {
      active: () => active,
      with: (next, fn, self, ...args) => {
        const before = active;
        active = next;
        try {
          return fn.apply(self, args);
        } finally {
          active = before;
        }
      },
      bind: (_, target) => target,
      enable: () => manager,
      disable: () => manager,
    };
    context.setGlobalContextManager(manager);
    try {
      const seen = requests.run({ id: 'any' }, () =>
        inOwnContext(() => [requests.getStore(), context.active().getValue(SUPPRESSED)]),
      );
      expect(seen).to.deep.equal([undefined, true]);
      expect(active).to.equal(ROOT_CONTEXT);
    } finally {
      context.disable();
    }
  });

  it("are no open handles to Jest, which asks each async resource's hasRef", () => {
    const answers: unknown[] = [];
    const ask = (): void => void answers.push((executionAsyncResource() as { hasRef?(): boolean }).hasRef?.());
    inOwnContext(ask);
    inCallersContext(ask)();
    expect(answers).to.deep.equal([false, false]);
  });
});
