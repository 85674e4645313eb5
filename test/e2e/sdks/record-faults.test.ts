import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { createServer as createHttp2Server, connect as dial } from 'node:http2';
import type { AddressInfo, Server } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { status } from '@grpc/grpc-js';
import { type Client, connect } from '@holdfast/client';
import { ErrorInfo, Status } from '@holdfast/protocol';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { has, type Sdk, usesHttp } from '#support/sdks/clients.js';
import { JobDeployment } from '#support/sdks/job-deployment.js';
import type { Step } from '#support/sdks/protocol.js';
import { eachSdkWith, Worker, withEachSdk } from '#support/sdks/worker.js';
import type { ServerProcess } from '#support/server-process.js';
import { tickKey } from '../../../client/src/jobs/tick-key.js';

const INFO_TYPE = 'google.rpc.ErrorInfo';
const TOKEN = { reason: 'UNAUTHENTICATED', code: status.UNAUTHENTICATED, http: 401 };
const DENIED = { reason: 'NOT_PERMITTED', code: status.PERMISSION_DENIED, http: 403 };
const NO_STORE = { reason: 'STORE_UNAVAILABLE', code: status.UNAVAILABLE, http: 503 };
const NO_ROUTE = { reason: '', code: status.UNIMPLEMENTED, http: 404 };
const LOST = { reason: 'LEASE_LOST', code: status.FAILED_PRECONDITION, http: 400 };
const NOT_KEPT = { reason: 'INTENTS_NOT_KEPT', code: status.FAILED_PRECONDITION, http: 400 };
/** The number of a step's `Begin` among its calls on records. It follows the lookup. */
const BEGIN = 2;

/** With `isApplied`, the server gets the call, and the refusal replaces its answer. */
type Refusal = typeof TOKEN & { readonly isApplied?: boolean };
type KeyedStep = readonly [key: string, step: Step];
type Decide = (path: string | undefined) => Refusal | undefined;

const ignore = (): undefined => undefined;
const successOf = ({ step }: Step): 'ran' | 'ok' => (step === 'tick' ? 'ran' : 'ok');
const owedTick = (name: string, within = 600): Step => ({ step: 'tick', name, at: Date.now(), tolerance: 1, within });
const infoOf = ({ reason }: Refusal): Buffer =>
  Buffer.from(ErrorInfo.encode({ reason, domain: 'holdfast', metadata: {} }).finish());

function httpProxy(url: string, decide: Decide): Server {
  return createServer((call, response) => {
    const refusal = decide(call.url);
    const refuse = (why: Refusal): void => {
      const details = [{ type: INFO_TYPE, value: infoOf(why).toString('base64') }];
      response.writeHead(why.http, { 'content-type': 'application/json' });
      response.end(why.reason && JSON.stringify({ code: status[why.code].toLowerCase(), message: 'no', details }));
    };
    if (refusal && !refusal.isApplied) return refuse(refusal);
    const upstream = request(`${url}${call.url}`, { method: call.method, headers: call.headers, agent: false });
    response.on('close', () => upstream.destroy());
    call.pipe(upstream.on('error', ignore)).on('response', (answer) => {
      if (refusal) refuse(refusal);
      else answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
    });
  });
}

function grpcProxy(address: string, decide: Decide): Server {
  return createHttp2Server().on('stream', (call, headers) => {
    const refusal = decide(headers[':path']);
    call.on('error', ignore);
    const refuse = (why: Refusal): void => {
      const details = [{ typeUrl: `type.googleapis.com/${INFO_TYPE}`, value: infoOf(why) }];
      const bytes = Buffer.from(Status.encode({ code: why.code, message: 'no', details }).finish()).toString('base64');
      const fromServer = {
        'content-type': 'application/grpc',
        'grpc-status': why.code,
        'grpc-status-details-bin': bytes,
      };
      call.resume().respond(why.reason ? fromServer : { ':status': why.http }, { endStream: true });
    };
    if (refusal && !refusal.isApplied) return refuse(refusal);
    const session = dial(`http://${address}`).on('error', ignore);
    const upstream = call.pipe(session.request(headers)).on('error', ignore);
    call.on('close', () => session.destroy());
    upstream.on('trailers', (trailers) => call.on('wantTrailers', () => call.sendTrailers(trailers)));
    upstream.on('response', (head) => {
      if (call.closed) return;
      if (refusal) return refuse(refusal);
      if ('grpc-status' in head) return call.respond(head, { endStream: true });
      call.respond(head, { waitForTrailers: true });
      upstream.pipe(call);
    });
  });
}

describe('every SDK, when calls on records fail,', () => {
  const proxies: Server[] = [];
  const deployment = new JobDeployment('embedded');
  let server: ServerProcess;
  let client: Client;

  before(async () => {
    server = (await deployment.start()).server();
    client = await connect(server.address);
  });
  afterEach(async () => {
    await Worker.killAll();
    await Promise.all(proxies.splice(0).map((proxy) => new Promise((resolve) => proxy.close(resolve))));
  });
  after(async () => {
    await client.close();
    await deployment.stop();
  });

  /** Starts a worker behind a proxy. `refuse` sets which calls on records fail there, counted from 1. */
  async function proxied(sdk: Sdk, ...others: readonly ServerProcess[]) {
    let [calls, rule] = [0, ignore as (number: number, path: string) => Refusal | undefined];
    const decide: Decide = (path) => (path?.includes('IdempotencyService') ? rule(++calls, path) : undefined);
    const proxy = usesHttp(sdk) ? httpProxy(server.httpUrl, decide) : grpcProxy(server.address, decide);
    proxies.push(proxy);
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
    const worker = new Worker(sdk, [{ address, httpUrl: `http://${address}` }, ...others], { command: 'steps' });
    await worker.next('started');
    const refuse = (next: typeof rule): void => {
      [calls, rule] = [0, next];
    };
    return { address, worker, refuse };
  }

  const hasRecord = async (key: string): Promise<boolean> =>
    (await client.serverRecords?.find({ namespace: 'default', key })) !== undefined;
  const withdrawn = (key: string) =>
    eventually(PATIENCE_MS, `${key} to be free`, async () => !(await hasRecord(key)) || undefined);
  const crash = (key: string) => client.once(key, {}, () => Promise.reject(new Error('crash'))).catch(ignore);
  const fromBeginOn = (number: number) => (number < BEGIN ? undefined : { ...DENIED, isApplied: number === BEGIN });

  /** Returns a step of a job and, if the SDK has that call, one of `once`, each with the key of its record. */
  function steps(sdk: Sdk, topic: string, options: { ifUnknown?: 'retry'; at?: number } = {}): readonly KeyedStep[] {
    const [name, { at = Date.now(), ...rest }] = [`${sdk}/${topic}`, options];
    const tick: KeyedStep = [tickKey(name, at), { step: 'tick', name, at, tolerance: 1, within: 600, ...rest }];
    return has(sdk, 'once') ? [tick, [name, { step: 'once', key: name, ...rest }]] : [tick];
  }

  it('records an outcome after a refused token or a lost route', () =>
    withEachSdk(async (sdk) => {
      const { refuse, worker } = await proxied(sdk);
      for (const refusal of [TOKEN, NO_ROUTE]) {
        const final: Step = { step: 'once', key: `${sdk}/${refusal.http}/final`, work: 'final' };
        const succeeding = steps(sdk, String(refusal.http)).map(([, step]) => step);
        for (const step of has(sdk, 'once') ? [...succeeding, final] : succeeding) {
          refuse((number) => (number > BEGIN && number <= BEGIN + 3 ? refusal : undefined));
          await worker.does(step, step === final ? 'final' : successOf(step));
        }
      }
    }));

  it('runs an owed tick after a refused token, a lost route or a lost lease', () =>
    withEachSdk(async (sdk) => {
      const { refuse, worker } = await proxied(sdk);
      const faults = [
        [TOKEN, 1],
        [NO_ROUTE, 1],
        [TOKEN, BEGIN],
        [NO_ROUTE, BEGIN],
        [LOST, BEGIN],
      ] as const;
      for (const [index, [refusal, from]] of faults.entries()) {
        refuse((number) => (number >= from && number < from + 2 ? refusal : undefined));
        await worker.does(owedTick(`${sdk}/owed/${index}`), 'ran');
      }
    }));

  it('reports a refused token at the end of the window, and a final refusal at once', () =>
    withEachSdk(async (sdk) => {
      const { refuse, worker } = await proxied(sdk);
      for (const refusal of [DENIED, NOT_KEPT]) {
        refuse((number) => (number === 1 ? refusal : undefined));
        await worker.does(owedTick(`${sdk}/${refusal.reason}`), 'refused');
      }
      refuse(() => TOKEN);
      await worker.does(owedTick(`${sdk}/refused`, 3), 'refused');
    }));

  it('differs from holdfast tick, which reports a refused token at once', async () => {
    const { address, refuse } = await proxied('typescript');
    const command = ['tick', 'command', '--at', new Date().toISOString(), '--within', '1h', '--since', '2026-01-01'];
    for (const [refusal, code] of [
      [TOKEN, 77],
      [NO_ROUTE, 0],
    ] as const) {
      // The second call asks another server.
      refuse((number) => (number <= 2 ? refusal : undefined));
      expect(await runHoldfast([...command, '--', 'true'], { server: address })).to.include({ code });
    }
  });

  it('uses another server if one has lost its records', () =>
    withEachSdk(async (sdk) => {
      const { refuse, worker } = await proxied(sdk, server);
      refuse(() => NO_STORE);
      for (const [, step] of steps(sdk, 'elsewhere')) await worker.does(step, successOf(step));
    }));

  for (const [index, kind] of ['a job', 'once'].entries()) {
    const withEachSdkOfKind = kind === 'once' ? eachSdkWith('once') : withEachSdk;

    it(`withdraws an attempt of ${kind} that gave up on Begin`, () =>
      withEachSdkOfKind(async (sdk) => {
        const { refuse, worker } = await proxied(sdk);
        const [key, step] = steps(sdk, 'abandoned')[index] as KeyedStep;
        const startMs = performance.now();
        refuse(fromBeginOn);
        await worker.does(step, 'refused');
        await sleep(1_000);
        expect(await hasRecord(key), key).to.equal(true);
        let lastMs = 0;
        refuse(() => {
          lastMs = performance.now();
          return undefined;
        });
        await withdrawn(key);
        // The withdrawal is repeated after the deadline of Begin. Jobs use the same queue.
        if (kind === 'once')
          await eventually(PATIENCE_MS, `${sdk} to repeat`, () => lastMs > startMs + 5_000 || undefined);
      }));

    it(`completes the withdrawal of an attempt of ${kind} before its retry`, () =>
      withEachSdkOfKind(async (sdk) => {
        const { refuse, worker } = await proxied(sdk);
        const [, step] = steps(sdk, 'overtaking', { at: Date.now() - 60_000 })[index] as KeyedStep;
        refuse(fromBeginOn);
        await worker.does(step, 'refused');
        // The withdrawal fails until the retry's Begin, which therefore finds the record of the first attempt.
        let hasBegun = false;
        refuse((_, path) => {
          hasBegun ||= path.endsWith('/Begin');
          return !hasBegun && path.endsWith('/Fail') ? DENIED : undefined;
        });
        await worker.does(step, successOf(step));
      }));
  }

  it('keeps the record of another attempt at a key that it is withdrawing from (S7)', () =>
    withEachSdk(async (sdk) => {
      const { refuse, worker } = await proxied(sdk);
      const [key, step] = steps(sdk, 'foreign').at(-1) as KeyedStep;
      await crash(key);
      refuse(fromBeginOn);
      await worker.does(step, 'refused');
      refuse(ignore);
      await worker.does(step, 'unknown');
    }));

  it('tries a withdrawal for the last time when it closes', () =>
    withEachSdk(async (sdk) => {
      const { refuse, worker } = await proxied(sdk);
      const [key, step] = steps(sdk, 'closing').at(-1) as KeyedStep;
      refuse(fromBeginOn);
      await worker.does(step, 'refused');
      await sleep(100);
      refuse(ignore);
      await worker.finish();
      expect(await hasRecord(key), sdk).to.equal(false);
    }));

  it('keeps an unknown outcome after a takeover that failed or did nothing (S7)', () =>
    withEachSdk(async (sdk) => {
      const { refuse, worker } = await proxied(sdk);
      const [idle, failing] = [`${sdk}/idle`, steps(sdk, 'takeover', { ifUnknown: 'retry' })];
      if (has(sdk, 'once')) {
        await crash(idle);
        await worker.does({ step: 'once', key: idle, ifUnknown: 'retry', work: 'nothing-done' }, 'nothing-done');
        await worker.does({ step: 'once', key: idle }, 'unknown');
      }
      for (const [key, step] of failing) {
        await crash(key);
        refuse((number) => (number === BEGIN + 1 ? { ...DENIED, isApplied: true } : undefined));
        await worker.does(step, 'refused');
      }
      await worker.finish();
      for (const [key] of failing) expect(await hasRecord(key), key).to.equal(true);
    }));
});
