import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import {
  type Fetch,
  InvalidArgumentError,
  LeaseLostError,
  LockClient,
  UnavailableError,
  WaitTimeoutError,
} from '@holdfast/client/fetch';
import { expect } from 'chai';
import { expectNoCachedExtension } from '#support/caching-fetch.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { run } from '#support/snippets.js';
import { requireTools } from '#support/tools.js';

describe('lock handles at one server', () => {
  let server: ServerProcess;
  before(async () => {
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
  });
  after(() => server.stop());

  const runDocumented = (page: string, phrase: string): Promise<string> => {
    const script = blocksOf(page, pageText(page)).find(({ text }) => text.includes(phrase))?.text ?? 'false';
    const setup = `PATH="$PWD/node_modules/.bin:$PATH"; export HOLDFAST_SERVER=${server.address}`;
    return run('sh', '-c', `${setup}\n${script.replaceAll('http://localhost:7422', server.httpUrl)}`);
  };

  it('use an API whose OpenAPI description the server serves, with paths that exist', async () => {
    const { paths } = (await (await fetch(`${server.httpUrl}/openapi.json`)).json()) as { paths: object };
    expect(paths).to.include.keys('/holdfast.v1.LockService/Acquire', '/holdfast.v1.AdminService/ListLeases');
    for (const path of Object.keys(paths)) expect((await fetch(server.httpUrl + path)).status, path).to.equal(405);
  });

  it('work in a runtime that has only web standard globals', async () => {
    const flags = ['--bundle', '--global-name=holdfast'];
    const bundle = await run(join(ROOT, 'node_modules/.bin/esbuild'), 'client/dist/fetch/index.js', ...flags);
    const web = { fetch, URL, TextEncoder, TextDecoder, AbortController, atob, btoa, crypto, performance };
    const program = `(async () => {
      const locks = new holdfast.LockClient('${server.httpUrl}');
      const refusal = await locks.acquire('a', { ttlMs: {} }).catch((error) => error.message);
      return locks.restore((await locks.acquire('größe')).handOff()).using((lock) => lock.name + ', ' + refusal);
    })()`;
    const result = await runInNewContext(bundle + program, { ...web, setTimeout, clearTimeout });
    expect(result).to.match(/^größe, ttlMs is \{\}/);
  });

  it('cause a warning at their release if they ended unnoticed', async () => {
    const [{ now }, { emitWarning }, warnings] = [Date, process, [] as unknown[]];
    const locks = new LockClient(server.httpUrl, { namespace: 'billing' });
    const all = await Promise.all([locks.acquire('ignored'), locks.acquire('checked'), locks.acquire('in time')]);
    const [ignored, checked, inTime] = all;
    expect([ignored.namespace, [...ignored.tokens]]).to.deep.equal(['billing', [['ignored', ignored.token]]]);
    process.emitWarning = (warning) => void warnings.push(warning);
    try {
      await inTime.release();
      Date.now = () => now() + 30_000;
      expect(() => checked.assertHeld()).to.throw(LeaseLostError);
      await Promise.all(all.map((lock) => lock.release()));
    } finally {
      Date.now = now;
      process.emitWarning = emitWarning;
    }
    expect(warnings.join()).to.match(/^lease lost unnoticed: lock not held: ignored: [^:]*$/);
  });

  it('end during a suspend, which only the wall clock notices', async () => {
    const lock = await new LockClient(server.httpUrl).acquire('suspended');
    const { now } = Date;
    Date.now = () => now() + 30_000;
    try {
      expect(() => lock.token).to.throw(LeaseLostError);
    } finally {
      Date.now = now;
    }
    expect(lock.remainingMs()).to.equal(0);
  });

  it('count their validity from when the request was sent', async () => {
    const late = new LockClient(server.httpUrl, {
      fetch: async (url, init) => {
        const response = await fetch(url, init);
        if (url.endsWith('Acquire')) await (await new LockClient(server.httpUrl).acquire('late')).release();
        return response;
      },
      timeoutMs: 30_000,
    });
    expect(await late.acquire('late', { ttlMs: 1_000 }).catch((error) => error)).to.be.instanceOf(LeaseLostError);
  });

  it('stay lost if an extension is confirmed after their deadline (S4)', async () => {
    const { now } = Date;
    const locks = new LockClient(server.httpUrl, {
      fetch: async (url, init) => {
        const response = await fetch(url, init);
        if (url.endsWith('Extend')) Date.now = () => now() + 35_000;
        return response;
      },
    });
    const lock = await locks.acquire('revived', { ttlMs: 30_000 });
    Date.now = () => now() + 20_000;
    try {
      expect(await lock.extend().catch((error) => error)).to.be.instanceOf(LeaseLostError);
    } finally {
      Date.now = now;
    }
    expect(lock.remainingMs()).to.equal(0);
  });

  it('take no replayed answer for a grant or an extension', async () => {
    const answers = new Map<string, string>();
    const replaying: Fetch = async (url, init) => {
      if (url.endsWith('Release') || !answers.has(url)) answers.set(url, await (await fetch(url, init)).text());
      return new Response(answers.get(url));
    };
    const locks = new LockClient(server.httpUrl, { fetch: replaying, timeoutMs: 1_000 });
    const first = await locks.acquire('replayed');
    await first.extend();
    const handle = first.handOff();
    await locks.restore(handle).release();
    await using _second = await new LockClient(server.httpUrl).acquire('replayed');
    for (const call of [
      () => locks.restore(handle, { takeOver: false }).extend(),
      () => locks.tryAcquire('replayed'),
    ]) {
      expect(String(await call().catch((error) => error))).to.include('replayed response');
    }
  });

  it('reach the server through a cache that ignores headers', () => expectNoCachedExtension(server.httpUrl));

  it('opt out of caching, unless the runtime refuses the option', async () => {
    const modes: unknown[] = [];
    const oldWorker: Fetch = (url, init) => {
      modes.push(init.cache);
      if (init.cache) throw new Error("The 'cache' field on 'RequestInitializerDict' is not implemented.");
      return fetch(url, init);
    };
    expect(await new LockClient(server.httpUrl, { fetch: oldWorker }).holders('free')).to.deep.equal([]);
    expect(modes).to.deep.equal(['no-store', undefined]);
  });

  it('read error details from their encoded values', async () => {
    const withoutDebug: Fetch = async (url, init) => {
      const response = await fetch(url, init);
      const omit = (key: string, value: unknown): unknown => (key === 'debug' ? undefined : value);
      return new Response(JSON.stringify(await response.json(), omit), response);
    };
    const locks = new LockClient(server.httpUrl, { fetch: withoutDebug });
    await using _lock = await locks.acquire('encoded');
    expect(await locks.tryAcquire('encoded')).to.equal(undefined);
    const refusal = await locks.acquire('encoded', { ttlMs: 86_400_000 }).catch((error) => error);
    expect(refusal).to.be.instanceOf(InvalidArgumentError).and.include({ field: 'ttl_ms', value: '"86400000"' });

    const info = { type: 'google.rpc.ErrorInfo', value: btoa('\n\x08DRAINING\x12\x08holdfast') };
    const failure = (...details: unknown[]): Promise<unknown> =>
      new LockClient(server.httpUrl, { fetch: async () => Response.json({ details }, { status: 503 }), timeoutMs: 1 })
        .holders('a')
        .catch((error) => error);
    const retry = { type: 'google.rpc.RetryInfo', value: 'CggIARCAyrXuAQ' };
    expect(await failure(info, retry)).to.include({ reason: 'DRAINING', retryAfterMs: 1_500 });
    for (const malformed of [null, ...['!', 'Cg', 'CgVI', 'Cw'].map((value) => ({ ...info, value }))]) {
      expect(String(await failure(malformed))).to.include('unexpected response');
    }
  });

  it('are valid in one place at a time when handed off', async () => {
    const locks = new LockClient(server.httpUrl);
    const lock = await locks.acquire('handed off');
    const { token } = lock;
    const restored = locks.restore(lock.handOff());
    expect([lock.remainingMs(), restored.remainingMs()]).to.deep.equal([0, 0]);
    await lock[Symbol.asyncDispose]();
    expect(await restored.using((held) => held.token)).to.equal(token);
  });

  it('leave no lock behind when cancelled, whatever the moment and the reason', async () => {
    const reason = new WaitTimeoutError('the caller gave up', undefined, undefined);
    for (const moment of ['token', 'answer']) {
      const abort = new AbortController();
      const cancelAt = (now: string): void => void (now === moment && abort.abort(reason));
      const locks = new LockClient(server.httpUrl, {
        token: () => {
          cancelAt('token');
          return 'ignored';
        },
        fetch: async (url, init) => {
          const response = await fetch(url, init);
          cancelAt('answer');
          init.signal.throwIfAborted();
          return response;
        },
      });
      expect(await locks.acquire('cancelled', { signal: abort.signal }).catch((error) => error)).to.equal(reason);
      expect(await locks.holders('cancelled'), moment).to.deep.equal([]);
    }
  });

  it('refuse damaged handles and unsafe settings without revealing secrets', async () => {
    const locks = new LockClient(server.httpUrl);
    const lock = await locks.acquire('damaged');
    const logged = JSON.stringify(lock);
    const text = lock.handOff();
    for (const damaged of [text.slice(0, -9), text.slice(1), logged, '', undefined, 'hfl1_e30', 'hfl1_bnVsbA']) {
      expect(() => locks.restore(damaged as string)).to.throw(
        InvalidArgumentError,
        /^invalid lock handle: [^{]*hfl1_$/,
      );
    }
    expect(() => new LockClient('localhost:7422')).to.throw('such as http://localhost:7422');
    expect(() => new LockClient('http://locks.example', { token: 'a' })).to.throw('https://');
    expect(() => new LockClient('https://app:secret@locks.example')).to.throw(/^(?!.*secret).*credentials/);
    const wrongPort = new LockClient(`http://${server.address}`, { timeoutMs: 300 });
    expect(await wrongPort.tryAcquire('a').catch((error) => error)).to.be.instanceOf(UnavailableError);
  });

  it('explain the mistakes of a pipeline', async () => {
    for (const [message, ...args] of [
      [/required option '--ttl/, 'acquire', 'deploy'],
      [/--ttl is out of the server's bounds.*--max-ttl/, 'acquire', 'deploy', '--ttl', '1h'],
      [/missing lock handle/, 'release'],
      [/invalid lock handle/, 'extend', 'deploy'],
    ] as [RegExp, ...string[]][]) {
      const { code, stderr } = await runHoldfast(args, { server: server.address });
      expect(stderr).to.match(message);
      expect(code).to.equal(64);
    }
  });

  it('run the documented pipeline', async () => {
    expect(await runDocumented('docs/reference/cli.md', 'holdfast acquire')).to.match(/deploy, fenced by \d{16}\n$/);
    expect(await new LockClient(server.httpUrl).holders('deploy')).to.deep.equal([]);
  });

  it('run the documented curl commands', async () => {
    requireTools('curl');
    for (const phrase of ['curl', 'limit()'])
      expect(await runDocumented('docs/guides/http.md', phrase)).to.match(/"token":"\d{16}".*OUTCOME_RELEASED/s);
  });
});
