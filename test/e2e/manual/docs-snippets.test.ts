import { writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { pathToFileURL } from 'node:url';
import { installGuard } from '@holdfast/client/postgres';
import { expect } from 'chai';
import { type Block, blocksOf, documentPages, pageText } from '#support/markdown-blocks.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { type SecuredServer, startSecuredServer } from '#support/secured-server.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { FROM_SOURCES, run, runNode, SnippetFolder } from '#support/snippets.js';

/** Shown, not run: pictures, output, messages. */
const ILLUSTRATIONS = ['', 'text', 'mermaid', 'json', 'yaml', 'proto', 'promql', 'ini', 'dockerfile'];
/** Run by `e2e/sdks/docs.test.ts`, `packaging/install/openapi.test.ts` and `e2e/examples/active-standby.test.ts`. */
const OTHER_LANGUAGES = ['python', 'go', 'java', 'haproxy', 'nginx'];

const blocks = documentPages().flatMap((page) => blocksOf(page, pageText(page)));
// `e2e/examples/fencing` runs the blocks that are tagged `external`, whose servers and drivers are large.
// An `excerpt` is part of a program in `examples`, whose test runs the program and compares the two.
// The tests of `e2e/examples` install the libraries of the blocks that are tagged `bullmq` and `mikro-orm`.
// `e2e/jobs/monitoring.test.ts` runs the blocks that are tagged `rerun`.
const RUN_ELSEWHERE = ['rerun', 'external', 'excerpt', 'bullmq', 'mikro-orm'];
const examples = blocks.filter(
  ({ language, words }) => ['ts', 'js'].includes(language) && !words.some((word) => RUN_ELSEWHERE.includes(word)),
);
const inTypeScript = examples.filter(({ language }) => language === 'ts');
const inJavaScript = examples.filter(({ language }) => language === 'js');
const title = ({ page, line, text }: Block): string => `${page}:${line} ${text.split('\n', 1).join('').slice(0, 60)}`;

/** Numbers differ from run to run. */
const withoutNumbers = (output: string): string => output.trim().replace(/\d+/g, '0');

/** The output a page shows for a block: the next one, marked so. */
function shownOutput(block: Block): string | undefined {
  const next = blocks[blocks.indexOf(block) + 1];
  return next?.page === block.page && next.words.includes('output') ? next.text : undefined;
}

/** Examples talk; in this process that is in the way. */
async function quietly(action: () => Promise<unknown>): Promise<void> {
  const { log } = console;
  console.log = () => undefined;
  try {
    await action();
  } finally {
    console.log = log;
  }
}

describe('examples in the documents', () => {
  let server: ServerProcess;
  let secured: SecuredServer;
  let folder: SnippetFolder;
  let database: TestDatabase;
  let redis: RedisServer;

  before(async () => {
    const databases = sharedPostgres().then((postgres) => postgres.newDatabase());
    [server, secured, redis, database] = await Promise.all([
      startServer({ args: ['--http-listen', '127.0.0.1:0'] }),
      startSecuredServer(),
      startRedis(),
      databases,
    ]);
    await database.client.query('create table orders (id int, state text)');
    await installGuard(database.client);
    process.env['DATABASE_URL'] = database.url;
    process.env['REDIS_URL'] = redis.url;
    folder = new SnippetFolder(server.httpUrl);
    const compilerOptions = { noEmit: true, composite: false, incremental: false, types: ['node'], rootDir: ROOT };
    const config = {
      extends: join(ROOT, 'tsconfig.base.json'),
      compilerOptions: { ...compilerOptions, experimentalDecorators: true },
      include: ['*.ts', join(ROOT, 'client/examples/transfer.ts'), join(ROOT, 'examples/nestjs/main.ts')],
    };
    writeFileSync(join(folder.path, 'tsconfig.json'), JSON.stringify(config));
  });
  after(async () => {
    folder.remove();
    await Promise.all([server.stop(), secured.stop(), redis.stop(), database.stop()]);
  });

  it('are in languages this test knows', () => {
    const known = ['ts', 'js', 'sql', 'sh', ...ILLUSTRATIONS, ...OTHER_LANGUAGES];
    expect(blocks.filter(({ language }) => !known.includes(language)).map(title)).to.deep.equal([]);
    expect(inTypeScript).not.to.be.empty;
    expect(inJavaScript).not.to.be.empty;
  });

  it('fence the read of a read-modify-write in Redis', async () => {
    const recipe = blocks.find(({ text }) => text.startsWith('const FENCE')) as Block;
    const lateWrite = `import { rejects } from 'node:assert';
      await redis.eval(READ, 2, 'token', 'balance', 34);
      await rejects(redis.eval(WRITE, 2, 'token', 'balance', 33, 10), /STALE/);`;
    await import(folder.write({ ...recipe, line: 0, text: recipe.text + lateWrite }, server.address));
  });

  it("wait for the end of a frozen holder's transaction", async () => {
    const recipe = blocks.find(({ page, language }) => page.endsWith('/fencing.md') && language === 'ts') as Block;
    const freeze = `import { fence } from '@holdfast/client/postgres';
      const frozen = (await pool.connect()).on('error', () => {});
      await frozen.query('begin');
      await fence(frozen, new Map([['orders/frozen', 1n]]), { withinMs: 2_000 });
      pool.once('release', () => frozen.release(true));`;
    const text = recipe.text.replace("'orders/42'", "'orders/frozen'").replace('await installGuard(pool);', freeze);
    expect(text).to.include(freeze);
    await import(folder.write({ ...recipe, line: 1, text }, server.address));
    const { rows } = await database.client.query(
      "select token from holdfast_guard.tokens where name = 'orders/frozen'",
    );
    expect(Number(rows[0]?.token)).to.be.above(1);
  });

  it('are all run, but for these', () => {
    const notRun = examples.filter(({ notRunBecause }) => notRunBecause !== undefined);
    expect(notRun.map((block) => `${title(block)}: ${block.notRunBecause}`)).to.deep.equal([]);
  });

  it('in TypeScript have no type errors', async () => {
    for (const block of inTypeScript) folder.write(block);
    const report = await run(join(ROOT, 'node_modules/.bin/tsc'), '-p', folder.path).then(
      () => '',
      (error: Error) => error.message,
    );
    const shown = [relative(ROOT, folder.path), 'examples/'];
    const errors = report.split('\n').filter((line) => line.includes('error TS'));
    expect(errors.filter((line) => shown.some((place) => line.includes(place)))).to.deep.equal([]);
  });

  for (const block of inTypeScript.filter(({ notRunBecause }) => notRunBecause === undefined)) {
    it(title(block), async () => {
      const file = block.words.includes('secured')
        ? folder.write(block, secured.address, secured.folder)
        : folder.write(block, server.address);
      // NestJS needs TypeScript's older decorators, which this process does not compile.
      const tsx = [join(ROOT, 'node_modules/.bin/tsx'), '--tsconfig', join(folder.path, 'tsconfig.json')];
      if (block.words.includes('nestjs')) await runNode(...tsx, '--conditions', '@holdfast/source', file);
      else await quietly(() => import(pathToFileURL(file).href));
    });
  }

  for (const block of blocks.filter(
    ({ language, notRunBecause }) => language === 'sql' && notRunBecause === undefined,
  )) {
    it(title(block), async () => {
      await database.client.query(block.text);
    });
  }

  for (const block of inJavaScript.filter(({ notRunBecause }) => notRunBecause === undefined)) {
    it(title(block), async () => {
      const file = folder.write(block, server.address);
      // Run through tsx below, which forgives more than Node does.
      await runNode('--check', file);
      const output = await runNode(...FROM_SOURCES, file);
      const shown = shownOutput(block);
      if (shown !== undefined) expect(withoutNumbers(output)).to.equal(withoutNumbers(shown));
    });
  }
});
