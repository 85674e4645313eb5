// The worker of the conformance suite for the TypeScript client. test/e2e/sdks/README.md describes its protocol.
import { AsyncResource } from 'node:async_hooks';
import { once } from 'node:events';
import { appendFileSync, readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client, Lease, OnceOptions } from '@holdfast/client';
import type {
  BackgroundStep,
  FullJob,
  OnceStep,
  Outcome,
  RunStep,
  ScheduleStep,
  Step,
  TickStep,
  WorkerEvent,
  WriteStep,
} from '#support/sdks/protocol.js';
import type { JobRuns } from './job-runs.js';

type Fields = Partial<WorkerEvent>;

// The same worker runs the current client and the released one.
const dist = process.env['CLIENT_DIST'];
const holdfast: typeof import('@holdfast/client') = await import(`${dist}/index.js`);

const job: FullJob = JSON.parse(process.argv[2] ?? '');
const [name = ''] = job.names;
const ms = (seconds: number | undefined): number | undefined => seconds && Math.round(seconds * 1_000);
const interrupt = new AbortController();
const terms = { ttlMs: ms(job.ttl), value: job.value, maxHoldMs: ms(job.maxHold), signal: interrupt.signal };
const options = {
  ...terms,
  waitMs: ms(job.wait),
  holdLeastMs: ms(job.holdLeast),
  mode: job.shared ? 'shared' : 'exclusive',
} as const;
const wanted = job.permits ? { name, of: job.permits, permits: job.weight, resizable: job.resizable } : job.names;

/** The steps from the input, and then `null`. */
const steps: (Step | BackgroundStep | null)[] = [];
const input = createInterface(process.stdin)
  .on('line', (line) => steps.push(JSON.parse(line)))
  .on('close', () => steps.push(null));
const outside = new AsyncResource('outside the work');
const workError = new Error('the work failed');
const jobRuns = new Map<string, JobRuns>();
let closing: Promise<void> | undefined;

const OUTCOMES: Readonly<Record<string, Outcome>> = {
  WAIT_TIMEOUT: 'held',
  LEASE_LOST: 'lost',
  UNAVAILABLE: 'unavailable',
  CLIENT_CLOSED: 'closed',
  IN_PROGRESS: 'in-progress',
  KEY_REUSED: 'reused',
  OUTCOME_UNKNOWN: 'unknown',
  RESULT_MISSING: 'missing',
  NOTHING_DONE: 'nothing-done',
};

function emit(event: WorkerEvent['event'], fields: Fields = {}): void {
  console.log(JSON.stringify({ event, ...fields }));
}

function describe(error: unknown): Fields {
  if (error === workError) return { outcome: 'failed' };
  if (error === interrupt.signal.reason) return { outcome: 'cancelled' };
  if (!(error instanceof holdfast.HoldfastError)) throw error;
  const { code, message } = error;
  if (error instanceof holdfast.FinalError)
    return { outcome: 'final', message, result: error.data, replayed: error.replayed };
  const cause = error instanceof holdfast.LeaseLostError && { how: error.how };
  return { outcome: OUTCOMES[code] ?? 'refused', message, ...cause };
}

async function report(event: WorkerEvent['event'], call: Promise<Fields | undefined>): Promise<void> {
  emit(event, { outcome: 'ok', ...(await call.catch(describe)) });
}

// The other clients also connect on first use, so that a slow start counts against the wait.
async function connect(servers = job.servers, background = job.command === 'hold' && job.wait > 0): Promise<Client> {
  if (job.fromEnv) return await holdfast.connectFromEnv({ name: job.name });
  const read = (file: string | undefined): Buffer | undefined => (file === undefined ? file : readFileSync(file));
  const tls = job.ca === undefined ? undefined : { ca: read(job.ca), cert: read(job.cert), key: read(job.key) };
  return await holdfast.connect(servers, {
    name: job.name,
    namespace: job.namespace,
    tls,
    token: job.token,
    // In the background, a client would wait for a wrong token to become valid.
    background: background && job.token === undefined,
    ...(job.preferFirst && { preferFirst: true }),
  });
}

async function write(
  { database, isSemaphore, name, namespace, sequencer }: WriteStep,
  lease: Lease,
): Promise<undefined> {
  const postgres: typeof import('@holdfast/client/postgres') = await import(`${dist}/postgres/index.js`);
  const pool = new (await import('pg')).default.Pool({ connectionString: database });
  try {
    await postgres.fencedTransaction(
      pool,
      sequencer ?? lease,
      (tx) => tx.query('insert into writes (writer) values ($1)', [job.name]),
      { [isSemaphore ? 'semaphore' : 'lock']: name, namespace },
    );
  } finally {
    await pool.end();
  }
}

async function runOnce(client: Client, step: OnceStep): Promise<Fields> {
  const { fingerprint, id, ifUnknown, key, result, wait, work } = step;
  const settings: OnceOptions<unknown> = {
    fingerprint,
    ifUnknown: ifUnknown === 'done' ? () => ({ done: true, result }) : ifUnknown,
    waitMs: ms(wait ?? job.wait),
    signal: interrupt.signal,
  };
  const answer = await client.once(key, settings, () => {
    if (work === 'final') throw new holdfast.FinalError('declined', result);
    if (work === 'nothing-done') throw new holdfast.NothingDoneError('nothing done');
    if (work === 'fail') throw workError;
    return id === undefined ? result : [BigInt(id), result];
  });
  if (id === undefined) return answer;
  const [integer, rest] = answer.result as readonly unknown[];
  return { id: String(integer), result: rest, replayed: answer.replayed };
}

async function runTick(client: Client, step: TickStep): Promise<Fields> {
  const { at, every, ifUnknown, since = 0, within, work } = step;
  const settings = {
    ...(at === undefined ? { everyMs: ms(every) } : { at: new Date(at) }),
    ...(within && { catchUp: { withinMs: within * 1_000, since: new Date(since), ifUnknown } }),
    toleranceMs: ms(step.tolerance),
    ttlMs: ms(step.ttl),
  };
  const tick = await client.runScheduled(step.name, settings, async ({ signal }) => {
    if (work === 'fail') throw workError;
    if (work !== 'hang') return;
    emit('held');
    await once(signal, 'abort');
  });
  return { outcome: tick.ran ? 'ran' : tick.reason };
}

async function startJob(step: RunStep | ScheduleStep): Promise<void> {
  const { name } = step;
  const runs =
    jobRuns.get(name) ??
    new (await import('./job-runs.js')).JobRuns({
      workError,
      describe,
      emit: (event, fields) => emit(event, { name, ...fields }),
      done: async (call) => emit('done', { name, ...(await call.then((outcome) => ({ outcome }), describe)) }),
    });
  jobRuns.set(name, runs);
  if (step.step === 'run') void runs.run(step);
  else void runs.schedule(step, await connect(step.server === undefined ? job.servers : [step.server], true));
}

async function take(client: Client, step: Step, lease?: Lease): Promise<Fields | undefined> {
  switch (step.step) {
    case 'write':
      return await write(step, lease as Lease);
    case 'lock':
      return await client.using(step.name, () => undefined);
    case 'close':
      return await outside.runInAsyncScope(() => {
        closing = client.close({ finishWithinMs: ms(step.grace) });
        return client.using(name, () => undefined);
      });
    case 'release':
      return void (await lease?.release());
    case 'tick':
      return await runTick(client, step);
    case 'once':
      return await runOnce(client, step);
  }
}

/** Takes steps until the input ends or `goesOn` returns false. */
async function takeSteps(client: Client, lease?: Lease, goesOn = (): boolean => true): Promise<void> {
  while (goesOn() && steps[0] !== null) {
    const step = steps.shift();
    if (step?.step === 'run' || step?.step === 'schedule') await startJob(step);
    else if (step?.step === 'end') void jobRuns.get(step.name)?.end();
    else if (step?.step === 'act') jobRuns.get(step.name)?.acts.push(step.act);
    else if (step?.escapes) await take(client, step, lease);
    else await (step ? report('done', take(client, step, lease)) : sleep(10));
  }
}

async function hold(client: Client, lease: Lease): Promise<void> {
  emit('held', { token: String(lease.token), leaseId: lease.id, slots: lease.slots });
  let [trustedAt, wasRevoked] = [0, false];
  await takeSteps(client, lease, () => {
    const now = Date.now();
    if (lease.remainingMs() > 0) trustedAt = now;
    if (lease.revoked && !wasRevoked) emit('revoked');
    wasRevoked = lease.revoked;
    return !lease.signal.aborted;
  });
  emit('stopped', { trustedAt });
  if (job.lingers) await takeSteps(client, lease);
}

async function holdInBlock(client: Client): Promise<void> {
  await using lease = await client.acquire(wanted, options);
  await hold(client, lease);
}

async function outstay(client: Client): Promise<void> {
  const lease = await client.acquire(wanted, options);
  emit('held');
  let validUntil = 0;
  for (; !lease.signal.aborted; await sleep(20)) validUntil = Math.max(validUntil, Date.now() + lease.remainingMs());
  emit('lost', { validUntil });
  await takeSteps(client, lease);
}

async function contend(client: Client): Promise<void> {
  const record = (step: string, { token }: Lease): void =>
    appendFileSync(job.file ?? '', `${step} ${token} ${job.name}\n`);
  const takeTurns = async (): Promise<void> => {
    for (let round = 0; round < (job.rounds ?? 0); round += 1) {
      await client.using(wanted, options, async (lease) => {
        record('enter', lease);
        await sleep(1);
        record('leave', lease);
      });
    }
  };
  await client.using(`${name}/${job.name}`, { ttlMs: ms(job.keptTtl) }, async () => {
    const tasks = Promise.all(Array.from({ length: job.tasks ?? 0 }, takeTurns));
    emit('started');
    await tasks;
  });
}

async function run(client: Client): Promise<void> {
  switch (job.command) {
    case 'hold':
      return await (job.declares ? holdInBlock(client) : client.using(wanted, options, (lease) => hold(client, lease)));
    case 'outstay':
      return await outstay(client);
    case 'campaign':
      return await client.campaign(name, terms, (term) => hold(client, term));
    case 'steps':
      emit('started');
      return await takeSteps(client);
    case 'holders': {
      const holders = (await client.holders(name)).map(
        ({ clientName, leaseId, mode, remainingMs = 0, slot = null, token, value = '' }) =>
          [clientName, value, String(token), leaseId, mode === 'shared', slot, remainingMs > 0] as const,
      );
      return emit('holders', { holders });
    }
    case 'partitions': {
      const leave = new AbortController();
      void takeSteps(client).then(() => leave.abort());
      const settings = { ttlMs: terms.ttlMs, signal: leave.signal };
      return await client.runPartitions(name, job.partitions ?? 0, settings, async (partition, { signal }) => {
        emit('owned', { partition });
        if (!signal.aborted) await once(signal, 'abort');
        emit('freed', { partition });
      });
    }
    default:
      return await contend(client);
  }
}

async function main(): Promise<undefined> {
  await using client = await connect();
  try {
    await run(client);
  } finally {
    await closing;
  }
}

process.once('SIGINT', () => interrupt.abort());
await report('ended', main());
input.close();
process.stdin.destroy();
