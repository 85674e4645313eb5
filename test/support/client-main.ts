/** Entry point of a client process, controlled over IPC by `client-process.ts`. */

import { connect as dial } from 'node:net';
import { type Client, connect, type Lease } from '@holdfast/client';
import type { ClientCommand, ClientEvent, ResourceAddress, Shift, ShiftEvent, WriteCheck } from './client-process.js';
import { allocate } from './garbage.js';

const leases = new Map<string, Lease>();
/** Tokens are stored separately, because a lease exposes its token only while held. */
const tokens = new Map<string, string>();
let client: Client | undefined;
let ownName = '';
let work: { resting: boolean; readonly done: Promise<unknown> } | undefined;

function nowUs(): number {
  return Number(process.hrtime.bigint() / 1_000n);
}

function emit(event: ClientEvent): void {
  if (process.connected) process.send?.(event);
}

function lease(name: string): Lease {
  const found = leases.get(name);
  if (found === undefined) throw new Error(`no lease on ${name}`);
  return found;
}

/** Whether the chosen check allows a write now. */
function mayWrite(held: Lease, by: WriteCheck = 'assertHeld', signal = held.signal): boolean {
  if (by === 'nothing') return true;
  if (by === 'signal') return !signal.aborted;
  try {
    held.assertHeld();
    return true;
  } catch {
    return false;
  }
}

const POLL_INTERVAL_MS = 10;
/** Smallest deadline change that is reported. Smaller ones are rounding noise. */
const MIN_REPORTED_STEP_US = 1_000;

/** Polls a lease and reports its deadline if it has advanced. */
type Poller = () => void;
/** Pollers for leases that may still be extended, correctly or not. */
const pollers = new WeakMap<Lease, Poller>();

/** Reports every deadline extension until the lease is released or reported lost. */
function watch(held: Lease, name: string, reportedUs: number, report: (event: ShiftEvent) => void): void {
  let lastUs = reportedUs;
  let sinceUs = nowUs();
  const checkLease = (): void => {
    const remainingUs = held.remainingMs() * 1_000;
    const atUs = nowUs();
    const untilUs = atUs + remainingUs;
    if (remainingUs > 0 && untilUs >= lastUs + MIN_REPORTED_STEP_US) {
      lastUs = untilUs;
      report({ kind: 'extended', name, untilUs, sinceUs, atUs });
    }
    sinceUs = atUs;
  };
  const timer = setInterval(() => {
    checkLease();
    if (held.state === 'released' || held.state === 'lost') clearInterval(timer);
  }, POLL_INTERVAL_MS);
  pollers.set(held, checkLease);
}

/** Runs `mayWrite` and reports the result. A clock-based check first reports the deadline that it uses. */
function checkAndReport(
  held: Lease,
  by: WriteCheck,
  signal: AbortSignal,
  report: (event: ShiftEvent) => void,
): boolean {
  const may = mayWrite(held, by, signal);
  if (by === 'assertHeld') pollers.get(held)?.();
  report({ kind: 'checked', name: held.name, mayWrite: may, atUs: nowUs() });
  return may;
}

/** Sends one line to the resource, and resolves once it is written to the socket. */
function send({ host, port }: ResourceAddress, write: Readonly<Record<string, string>>): Promise<void> {
  return new Promise((resolve, reject) => {
    const socket = dial({ host, port });
    socket.on('error', reject);
    socket.once('data', () => socket.destroy());
    socket.write(`${JSON.stringify(write)}\n`, () => resolve());
  });
}

/** Checks the lease and writes if allowed, without yielding after the stall. */
async function write(command: Extract<ClientCommand, { kind: 'write' }>): Promise<void> {
  const { name, resource, by, operation, stallMs = 0 } = command;
  const held = lease(name);
  const { signal } = held;
  const token = tokens.get(name) ?? '';
  const endUs = nowUs() + stallMs * 1_000;
  while (nowUs() < endUs);
  const may = checkAndReport(held, by, signal, emit);
  if (may) await send(resource, { resource: name, token, writer: ownName, operation });
  emit({ kind: 'wrote', name, mayWrite: may });
}

/** Acquires a lease, and reports the grant and all later events except the release. */
async function acquireAndReport(
  name: string,
  ttlMs: number,
  waitMs: number,
  report: (event: ShiftEvent) => void,
): Promise<Lease> {
  if (client === undefined) throw new Error('not connected');
  report({ kind: 'acquiring', name, waitMs, atUs: nowUs() });
  const held = await client.acquire(name, { ttlMs, waitMs });
  held.signal.addEventListener('abort', () => report({ kind: 'lost', name, atUs: nowUs() }));
  const { id: leaseId, token } = held;
  const [remainingMs, atUs] = [held.remainingMs(), nowUs()];
  report({ kind: 'granted', name, leaseId, token: String(token), remainingMs, atUs });
  watch(held, name, atUs + remainingMs * 1_000, report);
  return held;
}

async function acquire(name: string, ttlMs: number, waitMs: number): Promise<void> {
  const held = await acquireAndReport(name, ttlMs, waitMs, (event) => {
    if (event.kind === 'granted') tokens.set(name, event.token);
    emit(event);
  });
  leases.set(name, held);
}

const WORK_WAIT_MS = 60_000;

type Work = Extract<ClientCommand, { kind: 'work' }>;

/** Running totals of all worker loops. */
interface Worked {
  readonly kind: 'worked';
  readonly shifts: Shift[];
  readonly failures: string[];
}

let shiftsBegun = 0;

/** Acquires, holds and releases one lease. The work counts as done only if the lease is still valid. */
async function shift(name: string, { ttlMs, holdMs, resource }: Work): Promise<Shift> {
  shiftsBegun += 1;
  const number = shiftsBegun;
  const report = (event: ShiftEvent): void => emit({ kind: 'at_work', shift: number, event });
  const held = await acquireAndReport(name, ttlMs, WORK_WAIT_MS, report).catch((error: unknown) => {
    report({ kind: 'failed', order: 'acquire', name, ...named(error), atUs: nowUs() });
    throw error;
  });
  const token = String(held.token);
  await new Promise((resolve) => setTimeout(resolve, holdMs));
  const goOn = (): void => {
    if (!checkAndReport(held, 'assertHeld', held.signal, report)) held.assertHeld();
  };
  goOn();
  if (resource !== undefined) {
    await send(resource, { resource: name, token, writer: ownName, operation: `work-${token}` });
    goOn();
  }
  report({ kind: 'releasing', name, atUs: nowUs() });
  await held.release();
  return { name, token };
}

function named(error: unknown): { readonly error: string; readonly message: string } {
  const { name, message } = error instanceof Error ? error : new Error(String(error));
  return { error: name, message };
}

/** Runs one worker loop, taking one lease after another. */
async function runWorkerLoop(command: Work, number: number, isOver: () => boolean, worked: Worked): Promise<void> {
  for (let round = number; !isOver(); round += 1) {
    try {
      worked.shifts.push(await shift(command.names[round % command.names.length] ?? '', command));
    } catch (error) {
      worked.failures.push(String(error));
      if (command.persists !== true) return;
    }
  }
}

function beginWork(command: Work): NonNullable<typeof work> {
  const worked: Worked = { kind: 'worked', shifts: [], failures: [] };
  const begun = { resting: false, done: Promise.resolve() };
  const lanes = Array.from({ length: command.lanes }, (_, number) =>
    runWorkerLoop(command, number, () => begun.resting, worked),
  );
  begun.done = Promise.all(lanes).then(() => emit(worked));
  return begun;
}

async function section({ name, ttlMs, body }: Extract<ClientCommand, { kind: 'section' }>): Promise<void> {
  const thrown = new Error('thrown');
  const act = () => {
    emit({ kind: 'section_began', name });
    return body === 'throws' ? Promise.reject(thrown) : new Promise(() => undefined);
  };
  const error: unknown = await client?.using(name, { ttlMs }, act).catch((reason: unknown) => reason);
  emit({ kind: 'section_over', name, error: String(error), isAsThrown: error === thrown });
}

function checkLease(name: string): void {
  const held = lease(name);
  pollers.get(held)?.();
  const remainingMs = held.remainingMs();
  emit({ kind: 'view', name, mayWrite: mayWrite(held), state: held.state, remainingMs, atUs: nowUs() });
}

function stall({ name, ms }: Extract<ClientCommand, { kind: 'stall' }>): void {
  const held = lease(name);
  const { signal } = held;
  const endUs = nowUs() + ms * 1_000;
  while (nowUs() < endUs);
  // No timer or message has run since the stall, so only the clock can reveal the expiry.
  const { aborted } = signal;
  const may = mayWrite(held);
  pollers.get(held)?.();
  emit({ kind: 'stalled', name, signalAborted: aborted, mayWrite: may, atUs: nowUs() });
}

async function handleCommand(command: ClientCommand): Promise<void> {
  switch (command.kind) {
    case 'connect':
      await client?.close();
      leases.clear();
      ownName = command.name;
      client = await connect(command.targets, { name: command.name, ...command.options });
      client.on('state', (state) => emit({ kind: 'state', state, atUs: nowUs() }));
      emit({ kind: 'connected' });
      return;
    case 'acquire':
      await acquire(command.name, command.ttlMs, command.waitMs);
      return;
    case 'check':
      checkLease(command.name);
      return;
    case 'stall':
      stall(command);
      return;
    case 'write':
      await write(command);
      return;
    case 'allocate':
      emit({ kind: 'allocated', ...(await allocate(command.ms, command.liveMb)) });
      return;
    case 'hoard':
      await Promise.all(
        Array.from({ length: command.count }, (_, index) =>
          client?.acquire(`hoard-${index}`, { ttlMs: command.ttlMs }),
        ),
      );
      emit({ kind: 'hoarded' });
      return;
    case 'leave':
      process.exit();
      return;
    case 'work':
      work = beginWork(command);
      return;
    case 'rest':
      if (work !== undefined) work.resting = true;
      await work?.done;
      return;
    case 'release': {
      emit({ kind: 'releasing', name: command.name, atUs: nowUs() });
      const { outcome } = await lease(command.name).release();
      emit({ kind: 'released', name: command.name, outcome, atUs: nowUs() });
      return;
    }
    case 'extend': {
      const refusal = await lease(command.name)
        .extend()
        .then(() => undefined, String);
      emit({ kind: 'asked_to_extend', name: command.name, refusal });
      return;
    }
    case 'dispose':
      emit({ kind: 'releasing', name: command.name, atUs: nowUs() });
      await lease(command.name)[Symbol.asyncDispose]();
      emit({ kind: 'disposed', name: command.name });
      return;
    case 'section':
      await section(command);
      return;
    case 'close':
      await client?.close();
      process.disconnect();
      return;
  }
}

// Exit with the parent process.
process.on('disconnect', () => process.exit());
process.on('message', (command: ClientCommand) => {
  handleCommand(command).catch((error: unknown) => {
    const name = 'name' in command ? command.name : '';
    emit({ kind: 'failed', order: command.kind, name, ...named(error), atUs: nowUs() });
  });
});
emit({ kind: 'ready' });
