import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Child, type ProcessRun } from '#support/child.js';
import { PATIENCE_MS } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { run } from '#support/snippets.js';

const PAGE = 'docs/guides/generate-a-client.md';
const EXAMPLE = 'examples/generated-client';
const LIMIT_MS = 5 * PATIENCE_MS;

/** Each fault replaces text of the example, given in pairs, and must fail one scenario with one message. */
const FAULTS = {
  'counts validity from the answer': {
    replace: ['return { ...response, sentAt };', 'return { ...response, sentAt: now() };'],
    scenario: 'whose answer is late',
    message: /Count valid_ms from the sending of the call.*\n.* trusted its lock \d+ ms after it was free/,
  },
  'counts validity from the answer, but stops 1.5 s early': {
    replace: ['return { ...response, sentAt };', 'return { ...response, sentAt: now() - 1_500 };'],
    scenario: 'whose answer is late',
    message: /Count valid_ms from the sending of the call.*\n.* trusted its lock \d+ ms after it was free/,
  },
  'takes an extension for a whole TTL': {
    replace: ['Number(latest.validMs)', 'Number(grant.validMs)'],
    scenario: 'takes its lock back',
    message: /Rely on valid_ms, not on the TTL.*\n.* trusted its lock \d+ ms after it was free/,
  },
  'ignores LEASE_LOST': {
    replace: ["end.abort(lockError('LEASE_LOST', error.message))", 'error'],
    scenario: 'takes its lock back',
    message: /Report the loss at once when Extend fails with LEASE_LOST.*\n.* until its validity ended/,
  },
  'reads the wall clock': {
    replace: ['performance.now()', 'Date.now()', 'timer = setTimeout(expire, deadline - now());', ''],
    scenario: 'wall clock',
    message: /Measure the validity on a monotonic clock.*\n.* trusted its lock \d+ ms after it was free/,
  },
  'hangs when the wall clock is set back': {
    replace: [
      'if (now() >= deadline) expire();',
      'while (Date.now() < performance.timeOrigin); if (now() >= deadline) expire();',
    ],
    scenario: 'wall clock',
    message: /Measure the validity on a monotonic clock.*\n.*the stop/,
  },
  'trusts its timer after a pause': {
    replace: ['if (now() >= deadline) expire();', ''],
    scenario: 'after a pause',
    message: /Read the clock to decide whether the lock is held.*\n.* trusted its lock \d+ ms after it was free/,
  },
  'has a constant key': {
    replace: ['key: randomUUID()', "key: '7c1e4f0a-93b2-4d68-a5f7-2e8b6d90c341'"],
    scenario: 'longer than its TTL',
    message: /Generate a random key for each acquisition/,
  },
  'makes a new key for each retry': {
    replace: ['stub.acquire(', 'id.key = randomUUID(); stub.acquire('],
    scenario: 'whose answer was lost',
    message: /Repeat an Acquire whose answer was lost with the same key/,
  },
  'does not release after a cancelled wait': {
    replace: ['await this.#release(id);', 'if (!signal?.aborted) await this.#release(id);'],
    scenario: 'whose call was cancelled',
    message: /call Release, because the lock may have been granted.*\nThe lock is still held/,
  },
} as const;

/** Runs a command in the root of the checkout, which is already built. */
function shell(command: string): Promise<ProcessRun> {
  const env = { ...process.env, BUILT: process.env['BUILT'] || '1' };
  return new Child(['sh', '-ec', command], { cwd: ROOT, env }).result(LIMIT_MS);
}

describe(`the check of ${PAGE}`, function () {
  this.timeout(LIMIT_MS);
  const script = blocksOf(PAGE, pageText(PAGE)).find(({ text }) => text.includes(EXAMPLE))?.text ?? '';
  const commands = script.trim().split('\n');
  const check = commands.pop() ?? '';
  let copies: string;

  before(async () => {
    const generated = await shell(commands.join('\n'));
    expect(generated.code, generated.stderr).to.equal(0);
    copies = mkdtempSync(join(ROOT, 'build/faulty-clients-'));
  });
  after(() => copies && rmSync(copies, { recursive: true }));

  const checkOnly = (scenario: string): string => check.replace('--lacks', `--only '${scenario}' --lacks`);

  it('accepts the example, and ends with what it cannot see', async () => {
    const { code, stdout, stderr } = await shell(check);
    expect(code, stdout + stderr).to.equal(0);
    // Only root can install libfaketime.
    expect(stdout).to.contain(`The client passed ${stdout.includes('\nskipped ') ? 13 : 14} scenarios.`);
    expect(stdout).to.match(/cannot see them: .*shared within a process.*before the work has stopped.*\n$/);
  });

  /** Checks a changed copy of the example with one scenario. */
  function checkCopy(scenario: string, replace: readonly string[]): Promise<ProcessRun> {
    const copy = mkdtempSync(join(copies, 'copy-'));
    cpSync(join(ROOT, EXAMPLE), copy, { recursive: true });
    let source = readFileSync(join(copy, 'lock.ts'), 'utf8');
    for (let index = 0; index < replace.length; index += 2) {
      expect(source).to.contain(replace[index]);
      source = source.replace(replace[index], replace[index + 1]);
    }
    writeFileSync(join(copy, 'lock.ts'), source);
    return shell(checkOnly(scenario).replace(EXAMPLE, `'${copy}'`));
  }

  for (const [fault, { message, replace, scenario }] of Object.entries(FAULTS)) {
    it(`refuses a copy that ${fault} (nightly)`, async () => {
      const { code, stdout, stderr } = await checkCopy(scenario, replace);
      expect(code, stdout + stderr).to.equal(1);
      expect(stdout).to.match(message);
    });
  }

  it('accepts a copy that reports a held lock in its own words, and prints a traceback (nightly)', async () => {
    const text = "info.reason === 'HELD' ? (console.error('Traceback'), 'taken') : details);";
    const { code, stdout, stderr } = await checkCopy('longer than its TTL', ["'', details);", `'', ${text}`]);
    expect(code, stdout + stderr).to.equal(0);
  });

  it('neither accepts nor refuses a copy that libfaketime does not reach, breaks or stops (nightly)', async () => {
    const unreached = await shell(checkOnly('wall clock').replace(' node ', ' env -u LD_PRELOAD node '));
    const step = 'Date.now() < performance.timeOrigin || now() >= deadline';
    const stopped = await checkCopy('wall clock', ['now() >= deadline', step]);
    const crash = "(console.error('panic'), process.exit(1))";
    const crashIf = (condition: string) =>
      checkCopy('wall clock', ['now() >= deadline', `(${condition} && ${crash}) || now() >= deadline`]);
    const brokenEarly = await crashIf("process.env['LD_PRELOAD']");
    const brokenLate = await crashIf('Date.now() < performance.timeOrigin');
    // The crash may be the client's own fault, so its author must see it.
    expect(brokenLate.stdout).to.contain('panic');
    for (const { code, stdout } of [unreached, stopped, brokenEarly, brokenLate]) {
      expect(stdout).to.contain('skipped stops in time when the wall clock is set back');
      expect(code).to.equal(2);
    }
  });

  it('refuses a selection of no scenario, instead of passing', async () => {
    const { code, stderr } = await shell(checkOnly('nonesuch'));
    expect([code, stderr.split('\n')[0]]).to.deep.equal([2, 'no scenario has this in its title: nonesuch']);
  });

  it('has an example without type errors', () => run(join(ROOT, 'node_modules/.bin/tsc'), '-p', EXAMPLE));
});
