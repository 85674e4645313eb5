import assert from 'node:assert/strict';
import { SessionRequest, SessionResponse } from '@holdfast/protocol';
import type { Stream, StreamEnd, StreamHandler, Transport } from '../../../client/src/session/ports.js';
import type { HeldLease } from '../../../client/src/session/request-state.js';
import { Session } from '../../../client/src/session/session.js';
import { readFailure } from '../../../client/src/transport/failure-details.js';
import type { ServerFrame } from '../../../server/src/core/frames.js';
import { decodeMessage } from '../../../server/src/rpc/lease/frame-decoder.js';
import { encodeMessage } from '../../../server/src/rpc/lease/frame-encoder.js';
import { type Acquire, type Route, received } from './client.js';
import { ANSWER_FAULTS, breaks, type Fault, ignore, REQUEST_FAULTS, type Run } from './run.js';
import { isAlive, type Server, SteadyRandom } from './servers.js';

const BROKEN: StreamEnd = { statusCode: 14, message: 'connection lost', failure: undefined };
export const TIMEOUTS = { attemptTimeoutMs: 1_000, maxBackoffMs: 200, answerTimeoutMs: 1_000, closeTimeoutMs: 2_000 };
const SPEC = { ttlMs: undefined, maxHoldMs: undefined, holdLeastMs: undefined, manualExtension: false, under: [] };

/** Starts the real client's session. Each message of its streams is a point. */
export function sessionClient(run: Run, route: Route): Acquire {
  const { who, targets } = route;
  const clock = run.newProcess(who);
  const transport: Transport = {
    targetCount: targets.length,
    targetName: String,
    open: (index, handler) => openStream(run, route, targets[index]?.() as Server, handler),
  };
  const ports = { clock, random: new SteadyRandom(who.charCodeAt(0)), transport, readFailure, engaged: ignore };
  const session = new Session(ports, { clientName: who, namespace: '', abortMarginMs: undefined, ...TIMEOUTS }, ignore);
  session.start();
  return async (kind, waitMs) => {
    if (session.refusal(waitMs > 0) !== undefined) return undefined;
    const spec = { ...SPEC, ...kind, name: kind.names.join(), traceparent: '', tracestate: '' };
    const lease = await new Promise<HeldLease | undefined>((granted) => {
      session.acquire(spec, waitMs, { granted, denied: () => granted(undefined), failed: () => granted(undefined) });
    });
    if (lease === undefined) return undefined;
    return {
      token: lease.tokens[0] ?? 0n,
      slots: lease.request.slots ?? [],
      // Work that is told to stop at the abort margin may go on until the deadline.
      remainingMs: () => ((lease.how ?? 'deadline') === 'deadline' ? lease.deadline.remainingMs(clock) : 0),
      extend: () => new Promise<unknown>((end) => session.leases.extend(lease, { done: () => end(true), failed: end })),
      release: () => session.leases.release(lease),
    };
  };
}

export function openStream(run: Run, route: Route, server: Server, client: StreamHandler): Stream {
  const [up, down] = [run.newPipe({ to: server.clock }), run.newPipe()];
  const outbox: ServerFrame[] = [];
  let [isClientOpen, isServerOpen, isBroken] = [true, true, false];
  const closeClient = (end = BROKEN): void => {
    if (!isClientOpen) return;
    isClientOpen = false;
    client.closed(end);
  };
  const closeServer = (): void => {
    if (!isServerOpen || !isAlive(server)) return;
    isServerOpen = false;
    server.clock.take(undefined, () => handler.closed());
  };
  const reset = (fault?: Fault): void => {
    isBroken = true;
    if (fault === 'reset') run.send(closeServer);
    else up(closeServer);
    run.send(() => closeClient());
  };
  const flush = (): void => {
    const frames = outbox.splice(0);
    if (frames.length === 0 || isBroken || !isClientOpen) return;
    const fault = run.choose(`${server.clock.name} > ${route.who} ${frames.map(({ kind }) => kind)}`, ANSWER_FAULTS);
    const bytes = encodeMessage(frames);
    down(() => isClientOpen && client.receive(SessionResponse.decode(bytes).frames), fault);
    if (breaks(fault)) reset();
  };
  const handler = server.core.connect({
    send: (frame) => void (outbox.push(frame) === 1 && server.clock.atTurnEnd(flush)),
    end(cause) {
      flush();
      isServerOpen = false;
      const failure = cause && received(cause);
      down(() => closeClient({ statusCode: failure?.statusCode ?? 0, message: '', failure }));
    },
  });
  server.onExit.add(closeClient);
  route.onCut.add(closeServer).add(closeClient);
  if (route.isCut) reset();
  down(() => isClientOpen && client.ready());
  return {
    send(frames) {
      if (isBroken) return;
      const kinds = frames.map(({ kind }) => kind?.$case);
      const fault = run.choose(`${route.who} > ${server.clock.name} ${kinds}`, REQUEST_FAULTS);
      const message = decodeMessage(SessionRequest.encode({ frames: [...frames] }).finish(), frames.length);
      assert(message.kind !== 'refused');
      route.onRequest(({ clock, core }) => {
        const copy = core.connect({ send: ignore, end: ignore });
        copy.receive(message.frames, clock.nowMs());
        // A client that does not wait for `Opened` sends more on an attempt before it gives up.
        const id = (message.frames.at(-1)?.id ?? 0) + 1;
        clock.after(1, () => {
          copy.receive([{ kind: 'heartbeat', id, pushSeen: 0, heldCount: 0, heldHash: 0n }], clock.nowMs());
          copy.closed();
        });
      });
      up(() => isServerOpen && isAlive(server) && handler.receive(message.frames, server.clock.nowMs()), fault);
      if (breaks(fault)) reset(fault);
    },
    end() {
      isClientOpen = false;
      up(closeServer);
    },
  };
}
