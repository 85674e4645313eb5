import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { BUILD_LIMIT_MS, outputOf } from '#support/sdks/java.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { createTables } from './once-callers.js';

const ACCOUNTS = ['ada', 'bob', 'cy', 'dee', 'eve'];
const OPENING_CENTS = 1_000;
const ROUNDS = 5;
const KEYS_PER_ROUND = 40;

/** Makes each transfer of its argument, retries it until there is an answer, and prints the key with that answer. */
const MAIN = `package main
import ("context"; "database/sql"; "encoding/json"; "fmt"; "log"; "os"; "sync"; "holdfast")
import _ "github.com/jackc/pgx/v5/stdlib"
func main() {
  client, err := holdfast.New(holdfast.Config{Servers: os.Args[1:2]})
  if err != nil { log.Fatal(err) }
  defer client.Close()
  db, err := sql.Open("pgx", os.Args[2])
  if err != nil { log.Fatal(err) }
  var transfers map[string]Transfer
  if err := json.Unmarshal([]byte(os.Args[3]), &transfers); err != nil { log.Fatal(err) }
  var running sync.WaitGroup
  for key, t := range transfers {
    running.Go(func() {
      for {
        answer, err := transfer(context.Background(), client, db, key, t)
        if err == nil { fmt.Println(key, answer); return }
        log.Print(err)
      }
    })
  }
  running.Wait()
}`;

/** Returns transfers between all pairs of accounts, in both directions. One in ten exceeds every balance. */
function transfersOf(round: number): Record<string, { from: string; to: string; cents: number }> {
  const account = (index: number): string => ACCOUNTS[index % ACCOUNTS.length] as string;
  return Object.fromEntries(
    Array.from({ length: KEYS_PER_ROUND }, (_, index) => {
      const cents = index % 10 === 0 ? 1_000_000 : 1 + index + round;
      return [`transfers/${round}/${index}`, { from: account(index), to: account(index + 1 + (index % 4)), cents }];
    }),
  );
}

describe("the transfer in Go's guide", function () {
  this.timeout(BUILD_LIMIT_MS);
  const workers: Child[] = [];
  let server: ServerProcess;
  let database: TestDatabase;
  let folder: string;

  function startWorker(round: number): Child {
    const args = [server.httpUrl, database.url, JSON.stringify(transfersOf(round))];
    const worker = new Child([join(folder, 'transfer'), ...args]);
    workers.push(worker);
    return worker;
  }

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-go-transfer-'));
    const guide = blocksOf('', pageText('docs/guides/go.md')).find(({ words }) => words.includes('transfer'));
    const files = [join(folder, 'guide.go'), join(folder, 'main.go')] as const;
    writeFileSync(files[0], guide?.text ?? '');
    writeFileSync(files[1], MAIN);
    const build = ['go', 'build', '-race', '-o', join(folder, 'transfer'), ...files];
    await outputOf(build, { cwd: join(ROOT, 'test/e2e/sdks') });
    // A killed worker keeps its accounts locked for the TTL.
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0', '--default-ttl', '2s'] });
    database = await (await sharedPostgres()).newDatabase();
    await createTables(database);
    await database.client.query('create table accounts (id text primary key, cents bigint)');
    await database.client.query('insert into accounts select unnest($1::text[]), $2', [ACCOUNTS, OPENING_CENTS]);
  });
  after(async () => {
    await Promise.all(workers.map((worker) => worker.kill()));
    await Promise.all([server.stop(), database.stop()]);
    rmSync(folder, { recursive: true });
  });

  it('S7: keeps every balance exact, with duplicates and kill -9', async () => {
    const balances = Object.fromEntries(ACCOUNTS.map((id) => [id, OPENING_CENTS]));
    const linesOf = (worker: Child): string[] => worker.stdout.split('\n').slice(0, -1);
    for (let round = 0; round < ROUNDS; round++) {
      const victim = startWorker(round);
      await victim.until('some transfers', () => linesOf(victim).length > 3 * round || undefined);
      await victim.kill();
      const [first, second] = [startWorker(round), startWorker(round)];
      for (const worker of [first, second])
        expect((await worker.exits(BUILD_LIMIT_MS)).code, worker.output).to.equal(0);

      const answers = linesOf(first);
      expect(answers).to.have.members(linesOf(second)).and.include.members(linesOf(victim));
      for (const [key, { cents, from, to }] of Object.entries(transfersOf(round))) {
        if (answers.includes(`${key} declined`)) continue;
        expect(answers).to.include(`${key} paid`);
        balances[from] -= cents;
        balances[to] += cents;
      }
      expect(answers.join()).to.contain('paid').and.contain('declined');
      const { rows } = await database.client.query('select json_object_agg(id, cents) as balances from accounts');
      expect(rows).to.deep.equal([{ balances }]);
    }
  });
});
