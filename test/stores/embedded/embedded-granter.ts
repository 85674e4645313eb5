import { writeSync } from 'node:fs';
import { Batches } from '#support/stores/batches.js';
import { acquireEntry, grantee, handOffEntry } from '#support/stores/store-entries.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { openEmbeddedStore } from '../../../server/src/store/embedded/open-embedded-store.js';

/**
 * The child process of the crash tests. It grants leases and hands off one resource as fast as it can, and prints
 * each event that a client would have seen:
 *
 *   plain <name> <secret> <token>   a grant, never released
 *   holder <secret> <token>         the resource `hot` has a new holder
 *   released <secret>               that holder released, printed before the hand-off is requested
 *   begin <n>                       before each grant of `--one-by-one`
 *
 * With `--idle` it only locks the directory.
 */
const [directory = '', run = '', pace = ''] = process.argv.slice(2);
const LONG_MS = 3_600_000;

const say = (line: string): void => void writeSync(1, `${line}\n`);
const store = await openEmbeddedStore({
  directory,
  clock: systemClock,
  clockRateDrift: 0.01,
  clockMarginMs: 5,
  maxTtlMs: 60_000,
  onFailure: (error) => {
    say(`failed ${error.message}`);
    process.exit(3);
  },
});
const batches = new Batches(() => store);
say(`open ${process.pid}`);

async function grantPlain(lane: string): Promise<void> {
  for (let index = 0; ; index += 1) {
    const name = `plain-${run}-${lane}-${index}`;
    if (pace === '--one-by-one') say(`begin ${index}`);
    const [answer] = await batches.acquire([acquireEntry(name, grantee(name, { ttlMs: LONG_MS }))]);
    if (answer?.kind !== 'granted') return;
    say(`plain ${name} ${name} ${answer.token}`);
  }
}

async function handOnHot(): Promise<void> {
  const hot = (index: number) => grantee(`hot-${run}-${index}`, { ttlMs: LONG_MS });
  const secretOf = (index: number): string => `hot-${run}-${index}`;
  const name = `hot-${run}`;
  const [first] = await batches.acquire([acquireEntry(name, hot(0))]);
  if (first?.kind !== 'granted') return;
  let token = first.token;
  say(`holder ${secretOf(0)} ${token}`);
  for (let index = 0; ; index += 1) {
    say(`released ${secretOf(index)}`);
    const from = { secret: secretOf(index), token };
    const [answer] = await batches.handOff([handOffEntry(name, from, hot(index + 1))]);
    if (answer?.kind !== 'granted') return;
    token = answer.token;
    say(`holder ${secretOf(index + 1)} ${token}`);
    await new Promise((resolve) => setImmediate(resolve));
  }
}

if (pace === '--one-by-one') await grantPlain('a');
else if (pace === '--idle') process.stdin.resume();
else await Promise.all([grantPlain('a'), grantPlain('b'), handOnHot()]);
