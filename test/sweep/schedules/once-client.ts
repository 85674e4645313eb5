import { Metadata } from '@grpc/grpc-js';
import type { BatchRequest, BatchResponse, IdempotencyServiceClient } from '@holdfast/protocol';
import type { Client } from '../../../client/src/client.js';
import { type ConnectionPorts, connectThrough } from '../../../client/src/connect.js';
import { HoldfastError, UnavailableError } from '../../../client/src/errors.js';
import { errorFromFailure } from '../../../client/src/session/failures.js';
import type { ServerCall } from '../../../client/src/transport/server-connection.js';
import { runBatch } from '../../../server/src/handlers/intents/intent-handlers.js';
import { type Route, received } from './client.js';
import { ANSWER_FAULTS, breaks, ignore, REQUEST_FAULTS, type Run } from './run.js';
import { isAlive, type Server, SteadyRandom } from './servers.js';
import { openStream, TIMEOUTS } from './session-client.js';

const BROKEN = new UnavailableError('connection lost');
/** The events that fail a client's calls on records for a time, while its session continues. */
const REFUSALS = {
  'refuse-token': [1_000, errorFromFailure(received({ reason: 'UNAUTHENTICATED', message: 'unknown token' }))],
  // `ServerConnection` cannot tell a proxy's 404 from a server that lacks the method.
  'refuse-route': [1_000, new HoldfastError('REFUSED', 'call not served', false)],
  // Longer than `once` waits before its work.
  'records-down': [45_000, BROKEN],
} as const;

/** Starts the real client, with its records at the servers. Each batch of calls and each answer is a point. */
export function onceClient(run: Run, route: Route): Promise<Client> {
  const { targets, who } = route;
  const clock = run.newProcess(who);
  const serverAt = (index: number): Server => targets[index % targets.length]?.() as Server;
  run.turnsPerStep = 2;
  let current = 0;
  let refusal = { untilMs: 0, error: BROKEN as Error };
  let withoutRecords: number | undefined;
  for (const [event, [forMs, error]] of Object.entries(REFUSALS)) {
    run.events.set(`${event}-${who}`, () => {
      refusal = { untilMs: run.world.nowMs + forMs, error };
      run.disturbedMs = Math.max(run.disturbedMs, refusal.untilMs);
    });
  }
  if (targets.length > 1) run.events.set(`lone-fault-${who}`, () => (withoutRecords ??= current));

  const batch = (index: number, request: BatchRequest, deadline: number) =>
    new Promise<BatchResponse>((resolve, reject) => {
      if (route.isCut || index === withoutRecords) return reject(BROKEN);
      if (run.world.nowMs < refusal.untilMs) return reject(refusal.error);
      const server = serverAt(index);
      const methods = request.calls.map(({ call }) =>
        call?.$case === 'begin' && call.value.takeOver ? 'begin takeover' : call?.$case,
      );
      const end = (): void => reject(BROKEN);
      const fault = run.choose(`${who} > ${server.clock.name} record ${methods}`, REQUEST_FAULTS);
      run.world.after(breaks(fault) ? 0 : deadline - clock.wallMs(), end);
      server.onExit.add(end);
      route.onCut.add(end);
      const serve = async (): Promise<void> => {
        if (!isAlive(server)) return;
        const answer = await runBatch(server.records(), '', request);
        if ('failure' in answer) return run.fail(answer.failure.message);
        const answerFault = run.choose(`${server.clock.name} > ${who} record ${methods}`, ANSWER_FAULTS);
        run.newPipe()(() => resolve(answer.response), answerFault);
        if (breaks(answerFault)) run.send(end);
      };
      run.newPipe({ to: server.clock })(() => void serve(), fault);
    });
  const callAt = (offset: number) => (deadline: number, begin: ServerCall<unknown>) => {
    const index = (current + offset) % targets.length;
    // Only the end of a close cancels a call, and the process then exits.
    const stub = {
      batch: (request: BatchRequest) => Object.assign(batch(index, request, deadline), { cancel: ignore }),
    };
    return begin(stub as unknown as IdempotencyServiceClient, new Metadata(), {}, ignore);
  };
  const transport = {
    targetCount: targets.length,
    targetName: (index) => String(index),
    open(index, handler) {
      current = index;
      return openStream(run, route, serverAt(index), handler);
    },
    connection: { call: callAt(0) },
    callElsewhere: callAt(1),
  } as ConnectionPorts['transport'];
  const ports = { clock, random: new SteadyRandom(who.charCodeAt(0)), transport, engaged: ignore };
  return connectThrough({ name: who, background: true, ...TIMEOUTS }, () => ports);
}
