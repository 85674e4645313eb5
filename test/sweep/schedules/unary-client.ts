import {
  AcquireRequest,
  ExtendRequest,
  MoveRequest,
  ReleaseRequest,
  ReleaseResponse_Outcome,
} from '@holdfast/protocol';
import { HoldfastError, UnavailableError } from '../../../client/src/errors.js';
import { errorFromUnaryFailure } from '../../../client/src/session/failures.js';
import { acquireLock } from '../../../client/src/unary/acquire-lock.js';
import type { LockHandle } from '../../../client/src/unary/lock-handle.js';
import type { CallLimits, LockMover, LockServer, Runtime } from '../../../client/src/unary/ports.js';
import { restoreLock } from '../../../client/src/unary/restore-lock.js';
import { ServerRotation } from '../../../client/src/unary/server-rotation.js';
import type { Answer, CallContext } from '../../../server/src/handlers/handler.js';
import type { LockHandlers } from '../../../server/src/handlers/locks/lock-handlers.js';
import { type Acquire, type Route, received } from './client.js';
import { ANSWER_FAULTS, breaks, ignore, REQUEST_FAULTS, type Run } from './run.js';
import { isAlive, type Server } from './servers.js';

/** Shorter than the deadline of a database call, as by default. */
const TIMEOUT_MS = 600;
const BROKEN = new UnavailableError('connection lost');

type Serve<Response> = (locks: LockHandlers, context: CallContext) => Answer<Response> | Promise<Answer<Response>>;

/** Takes locks with the real lock handles and the real handlers. Each call and each answer is a point. */
export function unaryClient(run: Run, route: Route): Acquire {
  const clock = run.newProcess(route.who);
  let keys = 0;
  const runtime: Runtime = Object.assign(clock, {
    sleep: (delayMs: number) => run.sleep(delayMs),
    newKey: () => `7c9e6679-7425-40de-944b-e07fc1f${route.who.toLowerCase()}${1_000 + keys++}`,
  });
  const [host, otherHost] = [route.targets, route.targets.toReversed()].map((targets) => {
    const servers = new ServerRotation(
      targets.map((target) => lockServer(run, route, target)),
      runtime,
    );
    return { servers, runtime, timeoutMs: TIMEOUT_MS, namespace: '', clientName: route.who };
  });
  return async ({ holdLeastMs, isShared, names, permitsOf, ttlMs, weight }, waitMs) => {
    const wanted = permitsOf === undefined ? names : { name: names.join(), of: permitsOf, permits: weight };
    const mode = isShared ? 'shared' : undefined;
    const granted = await acquireLock(host, wanted, { waitMs, holdLeastMs, mode, ttlMs }).catch(expected);
    if (granted === undefined) return undefined;
    let handle = granted;
    return {
      token: handle.token,
      slots: handle.slots,
      remainingMs: () => handle.remainingMs(),
      extend: () => handle.extend().catch(expected),
      handOff() {
        const text = handle.handOff();
        let workers = 0;
        const restore = (): LockHandle => restoreLock(workers++ % 2 === 0 ? host : otherHost, text);
        return {
          async takeOver() {
            const restored = restore();
            await restored.extend().catch(expected);
            if (restored.remainingMs() === 0) return await restored.release();
            if (handle.remainingMs() > 0) run.fail(`two holders: two workers with the handle of ${route.who}`);
            handle = restored;
            return undefined;
          },
          cancel: () => restore().release(),
        };
      },
      release: () => handle.release(),
    };
  };
}

function expected(error: unknown): undefined {
  if (error instanceof HoldfastError && error.code !== 'INVALID_ARGUMENT') return undefined;
  throw error;
}

function lockServer(run: Run, route: Route, target: () => Server): LockServer & LockMover {
  const call = <Response>(method: string, { timeoutMs }: CallLimits, serve: Serve<Response>) =>
    new Promise<Response>((resolve, reject) => {
      if (route.isCut) return reject(BROKEN);
      const server = target();
      const { clock } = server;
      const listeners: (() => void)[] = [];
      const end = (): void => {
        reject(BROKEN);
        if (isAlive(server)) for (const listener of listeners.splice(0)) clock.take(undefined, listener);
      };
      route.onRequest((later) => {
        const context = { identity: '', peer: route.who, deadlineMs: later.clock.wallMs() + timeoutMs, onEnd: ignore };
        void serve(later.locks, context as CallContext);
      });
      const fault = run.choose(`${route.who} > ${clock.name} ${method}`, REQUEST_FAULTS);
      run.world.after(breaks(fault) ? 0 : timeoutMs, end);
      server.onExit.add(end);
      route.onCut.add(end);
      // A call that arrives after its caller has left is served in full, as behind a proxy.
      const arrive = async (): Promise<void> => {
        const onEnd = (listener: () => void): void => void listeners.push(listener);
        const context = { identity: '', peer: route.who, deadlineMs: clock.wallMs() + timeoutMs, onEnd };
        const answer = await serve(server.locks, context as CallContext);
        const said = 'failure' in answer ? answer.failure.reason : 'ok';
        const back = run.choose(`${clock.name} > ${route.who} ${method}: ${said}`, ANSWER_FAULTS);
        for (const listener of listeners.splice(0)) listener();
        run.newPipe()(() => {
          if ('failure' in answer) reject(errorFromUnaryFailure(received(answer.failure)));
          else resolve(answer.response);
        }, back);
        if (breaks(back)) run.send(end);
      };
      run.newPipe({ to: clock })(() => void (isAlive(server) && arrive()), fault);
    });
  return {
    async acquire(fields, limits) {
      const request = AcquireRequest.fromPartial(wire(fields));
      const grant = await call('Acquire', limits, (locks, context) => locks.acquire(request, context));
      const { leaseId = '', revokeRequested = false, slots, validMs } = grant;
      return { ...grant, leaseId, revokeRequested, slots: slots?.indexes ?? [], validMs: Number(validMs) };
    },
    async extend(fields, limits) {
      const request = ExtendRequest.fromPartial(wire(fields));
      const answer = await call('Extend', limits, (locks, context) => locks.extend(request, context));
      return {
        token: answer.token ?? 0n,
        validMs: Number(answer.validMs),
        revokeRequested: answer.revokeRequested === true,
      };
    },
    async move(fields, limits) {
      const request = MoveRequest.fromPartial({ ...wire(fields), token: BigInt(fields.token) });
      const { validMs } = await call('Move', limits, (locks, context) => locks.move(request, context));
      return { validMs: Number(validMs) };
    },
    async release(fields, limits) {
      const request = ReleaseRequest.fromPartial(wire(fields));
      const { outcome } = await call('Release', limits, (locks, context) => locks.release(request, context));
      return outcome === ReleaseResponse_Outcome.OUTCOME_RELEASED;
    },
  };
}

/** Converts a request's durations to the protocol's 64-bit integers. */
function wire(fields: object): Record<string, never> {
  const entries = Object.entries(fields).map(([name, value]) => [name, name.endsWith('Ms') ? BigInt(value) : value]);
  return Object.fromEntries(entries);
}
