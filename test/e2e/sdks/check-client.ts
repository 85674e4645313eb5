// The program of scripts/check-client. It runs the SDKs' scenarios for locks with one worker in their place, and
// reports to the author of that worker. Its first argument is the folder in which the worker runs.
import { join } from 'node:path';
import Mocha from 'mocha';
import { PATIENCE_MS } from '#support/deadline.js';
import { LOCK_CAPABILITIES, type LockCapability, type WorkerProgram } from '#support/sdks/worker-program.js';

const FILES = ['scenarios', 'bad-replica'];
/** A client sees no difference between the stores, and has no other SDK to take turns with. */
const OMITTED = /on Redis|other SDKs/;
const CAPABILITIES = Object.keys(LOCK_CAPABILITIES) as LockCapability[];
/** A worker takes one lock, and reports only what its client tells it. */
const INVISIBLE = 'a key that is shared within a process (rule 1), and a release before the work has stopped (rule 7)';
const USAGE = `usage: scripts/check-client [--lacks LIST] [--http] [--only TEXT] COMMAND…

Checks a client against real servers. COMMAND starts its worker: see docs/guides/generate-a-client.md.

  --http        give the worker the URLs of the HTTP API instead of gRPC addresses
  --only TEXT   run only the scenarios whose title contains this text
  --lacks LIST  "all" if the client has only exclusive locks, or some of these, separated by commas:
${CAPABILITIES.map((name) => `      ${name.padEnd(12)}${LOCK_CAPABILITIES[name]}`).join('\n')}`;

function misuse(problem: string): never {
  console.error(`${problem}\n\n${USAGE}`);
  process.exit(2);
}

function readArguments([cwd = '', ...args]: readonly string[]): WorkerProgram & { readonly only: string } {
  const options = { transport: 'grpc' as WorkerProgram['transport'], lacks: [] as LockCapability[], only: '' };
  while (args[0]?.startsWith('-')) {
    const flag = args.shift();
    const value = (): string => args.shift() ?? misuse(`value missing: ${flag}`);
    if (flag === '--') break;
    if (flag === '--http') options.transport = 'http';
    else if (flag === '--only') options.only = value();
    else if (flag === '--lacks') options.lacks.push(...value().split(',').flatMap(readCapability));
    else if (flag === '--help' || flag === '-h') {
      console.log(USAGE);
      process.exit(0);
    } else misuse(`unknown option: ${flag}`);
  }
  const [program = misuse("the worker's command is missing"), ...rest] = args;
  return { ...options, command: [program, ...rest], cwd };
}

function readCapability(name: string): LockCapability[] {
  if (name === 'all') return CAPABILITIES;
  return [CAPABILITIES.find((each) => each === name) ?? misuse(`unknown capability: ${name}`)];
}

const { only, ...worker } = readArguments(process.argv.slice(2));
process.env['CHECKED_CLIENT'] = JSON.stringify(worker);
// The harness reads that variable when it is loaded.
const { Worker } = await import('#support/sdks/worker.js');

/** The titles of the scenarios that cannot run with this worker. */
const skipped: string[] = [];

/** Prints each result at once, and a failure with the output of its workers instead of a stack trace. */
class Reporter extends Mocha.reporters.Base {
  constructor(runner: Mocha.Runner) {
    super(runner);
    runner.on('pass', ({ title, duration = 0 }) => console.log(`ok      ${title} (${Math.round(duration / 1_000)} s)`));
    runner.on('pending', ({ title }) => {
      skipped.push(title);
      const heading = `skipped ${title}: libfaketime is missing, does not reach this worker, or made it fail`;
      console.log([heading, ...Worker.transcripts()].join('\n\n'));
    });
    runner.on('fail', ({ title, type }, { message }: Error) => {
      const heading = type === 'test' ? `FAILED  ${title}` : "ERROR   in the check's own servers, not in the client";
      console.log([heading, message, ...Worker.transcripts()].join('\n\n'));
    });
  }
}

// After one failure, most later scenarios would only wait for their time limit.
const mocha = new Mocha({ reporter: Reporter, bail: true, timeout: 3 * PATIENCE_MS });
for (const file of FILES) mocha.addFile(join(import.meta.dirname, `${file}.test.ts`));
mocha.grep(new RegExp(`^(?!.*(${OMITTED.source})).*${only.replace(/\W/g, '\\$&')}`));
await mocha.loadFilesAsync();
// The tag means nothing to the author of a client.
mocha.suite.eachTest((test) => {
  test.title = test.title.replace(' (nightly)', '');
});
// Without this, an interrupted check would skip the exit handlers, which stop PostgreSQL and remove its files.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130));

console.log('Starting PostgreSQL, nginx and three servers.');
const runner = mocha.run((failures) => {
  const passes = runner.stats?.passes ?? 0;
  if (failures + passes + skipped.length === 0) misuse(`no scenario has this in its title: ${only}`);
  if (failures > 0) {
    console.log('\nThe check failed. The rules are in docs/guides/generate-a-client.md.');
    process.exit(1);
  }
  if (passes === 0) misuse(`no scenario with this in its title can run with this worker: ${only}`);
  console.log(`\nThe client passed ${passes} ${only === '' ? 'scenarios' : 'of the scenarios'}.`);
  if (worker.lacks.length > 0) console.log(`Not checked: ${worker.lacks.join(', ')}.`);
  const unknown = skipped.map((title) => `whether the client ${title}, `).join('');
  console.log(`Review these yourself, because the check cannot see them: ${unknown}${INVISIBLE}.`);
  process.exit(0);
});
