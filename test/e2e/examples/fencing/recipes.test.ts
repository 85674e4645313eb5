import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { freePort } from '#support/free-port.js';
import { blocksOf, documentPages, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { run } from '#support/snippets.js';
import { STORES, variablesFor } from './stores.js';

const START_MS = 90_000;
const FOLDER = join(ROOT, 'build/fencing');
const RECIPES = documentPages()
  .flatMap((page) => blocksOf(page, pageText(page)))
  .filter(({ words }) => words.includes('external'));

/** Gives a recipe a holder that stops where its argument says, and prints how its work ended. */
const HOLDER = `import { once } from 'node:events';
import { connect, type Lease } from '@holdfast/client';
const real = await connect(process.env['HOLDFAST_SERVER'] ?? '');
async function reach(place: string) {
  if (process.argv[2] !== place) return;
  console.log('reached');
  await once(process.stdin, 'data');
}
const work = () => reach('write');
const client = {
  async using(name: string, recipe: (lease: Pick<Lease, 'name' | 'token' | 'remainingMs'>) => Promise<unknown>) {
    await real.using(name, async (lease) => {
      // The token is read before the stall, so that only the store can refuse it.
      const { token } = lease;
      await reach('read');
      const remainingMs = () => Number(process.argv[3] ?? 5_000);
      console.log(await recipe({ name, token, remainingMs }).then(() => 'written', String));
    }).catch((error) => console.log(error.name));
    process.exit();
  },
};
`;

describe('the fencing recipes for other stores', () => {
  let server: ServerProcess;
  let tools: string;

  before(async function () {
    this.timeout(1_200_000);
    tools = (await run('scripts/tools/conda-tools', 'fencing')).trim();
    cpSync(join(ROOT, 'test/e2e/examples/fencing/drivers'), FOLDER, { recursive: true });
    await run(
      'sh',
      '-ec',
      `cd build/fencing
      cmp -s package-lock.json node_modules/.installed-lock.json || npm ci --prefix . --ignore-scripts
      cp package-lock.json node_modules/.installed-lock.json`,
    );
    for (const [index, { text }] of RECIPES.entries()) writeFileSync(join(FOLDER, `${index}.ts`), HOLDER + text);
    server = await startServer({ args: ['--default-ttl', '4s'] });
  });
  after(() => server?.stop());

  it('are strict TypeScript, and each has a store', async () => {
    expect(RECIPES).to.have.length(Object.keys(STORES).length);
    const flags = '--ignoreConfig --noEmit --strict --skipLibCheck --module nodenext --target esnext --types node';
    await run('node_modules/.bin/tsc', ...flags.split(' '), ...RECIPES.map((_, index) => join(FOLDER, `${index}.ts`)));
  });

  for (const [index, [name, store]] of Object.entries(STORES).entries()) {
    describe(name, () => {
      const recipe = RECIPES[index]?.text ?? '';
      const stops: (() => Promise<unknown>)[] = [];
      let home: string;
      let env: Record<string, string>;

      function start(cwd: string, program: string, ...args: string[]) {
        const child = spawn(program, args, { cwd, env });
        let output = '';
        for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (output += data));
        const ended = once(child, 'close').then(() => output);
        stops.push(() => {
          child.kill('SIGKILL');
          return ended;
        });
        return { child, ended, output: () => output };
      }

      const node = (...args: string[]) => start(FOLDER, process.execPath, '--no-warnings', '--import', 'tsx', ...args);
      const write = (limitMs = '5000'): Promise<string> => node(`${index}.ts`, 'nowhere', limitMs).ended;

      /** Starts a holder and waits until it is about to read or write. Returns the function that lets it finish. */
      async function stall(place: 'read' | 'write', how: 'frozen' | 'renewing', limitMs = '5000') {
        const { child, ended, output } = node(`${index}.ts`, place, limitMs);
        expect(await eventually(START_MS, 'a holder', () => output() || undefined)).to.equal('reached\n');
        if (how === 'frozen') child.kill('SIGSTOP');
        return (): Promise<string> => {
          child.stdin.write('\n');
          child.kill('SIGCONT');
          return ended;
        };
      }

      /** Runs source text with the recipe's driver. */
      function execute(source: string): Promise<string> {
        const migration = `const MIGRATION = '${/create table .*/.exec(recipe)}';`;
        const declarations = recipe.slice(0, recipe.indexOf('await client.using'));
        writeFileSync(join(FOLDER, 'step.ts'), `${migration}${declarations}${source}; process.exit();`);
        return node('step.ts').ended;
      }

      const balance = async (): Promise<string> => (await execute(`console.log(${store.balance})`)).trim();

      before(async () => {
        home = mkdtempSync(join(tmpdir(), 'holdfast-fencing-'));
        const PATH = `${tools}:${process.env['PATH']}`;
        env = { ...variablesFor(await freePort()), HOLDFAST_SERVER: server.address, HOME: home, PATH };
        const { child, output } = start(home, 'sh', '-ec', store.serve);
        await eventually(START_MS, name, async () => {
          await sleep(1_000);
          expect(child.exitCode, output()).to.equal(null);
          return (await execute(store.create)) === '' || undefined;
        });
        expect([await write(), await balance()], 'the first write').to.deep.equal(['written\n', '1']);
      });
      beforeEach(async () => expect(await execute(store.reset)).to.equal(''));
      after(async () => {
        await Promise.all(stops.map((stop) => stop()));
        rmSync(home, { recursive: true });
      });

      it('refuses a holder that stalled before its read', async () => {
        const thaw = await stall('read', 'frozen');
        expect(await write()).to.equal('written\n');
        expect(await thaw()).to.match(/stale fencing token\nLeaseLostError\n$/);
        expect(await balance()).to.equal('11');
      });

      it('lets successors write while a holder is frozen after its read', async () => {
        // In MySQL, this transaction outlasts the lease and the successor's first wait.
        const thaw = await stall('write', 'frozen', '10000');
        expect([await write('4000'), await write()]).to.deep.equal(['written\n', 'written\n']);
        expect(await thaw())
          .to.match(store.lateWrite)
          .and.match(/\nLeaseLostError\n$/);
        expect(await balance()).to.equal('12');
      });

      it("refuses a stale write between the successor's read and write", async () => {
        const thaw = await stall('write', 'frozen');
        const finish = await stall('write', 'renewing', '60000');
        expect(await thaw()).to.match(store.lateWrite);
        expect([await finish(), await balance()]).to.deep.equal(['reached\nwritten\n', '11']);
      });
    });
  }
});
