import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { RECORDS_SCHEMA } from '@holdfast/client/postgres';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { awaitAll } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { BUILD_LIMIT_MS, jdbcUrl, outputOf } from '#support/sdks/java.js';
import { PYTHON } from '#support/sdks/worker.js';
import {
  Caller,
  callerCommand,
  compileJava,
  createTables,
  type Language,
  type Outcome,
  once,
  STACKS,
  type Stack,
  type Step,
  sequencerOf,
} from './once-callers.js';

const LANGUAGES = ['typescript', 'python', 'go', 'java'] as const;
const KEYS = 1_000;
const KEYS_AT_ONCE = 6;
const KEYS_PER_KILL = 80;

const JAVA_GUIDES = pageText('docs/guides/java.md') + pageText('docs/guides/spring.md');
const snippet = (tag: string): string | undefined =>
  blocksOf('', JAVA_GUIDES).find(({ words }) => words.includes(tag))?.text;

/** A Boot application that calls each of the guide's Java snippets twice. It also tries a read-only transaction. */
const GUIDE = `package guide;
import holdfast.client.*; import holdfast.spring.*; import jakarta.persistence.*;
import java.sql.*; import java.util.Map;
import org.springframework.beans.factory.annotation.Autowired; import org.springframework.transaction.annotation.*;
@org.springframework.boot.autoconfigure.SpringBootApplication
public class Guide {
  @Autowired HoldfastOnce once; @Autowired Payments payments; @Autowired javax.sql.DataSource dataSource;
  ${snippet('spring')}
  public String payWithJdbc(String key, long order) throws SQLException { ${snippet('jdbc')} }
  @Transactional(readOnly = true) public void read() { pay("guide/read", 3); }
  static long insertPayment(Connection connection, long order) throws SQLException {
    String insert = "insert into booked (number) values (" + order + ") returning id";
    var row = connection.createStatement().executeQuery(insert);
    row.next();
    return row.getLong(1);
  }
  public static void main(String[] arguments) throws SQLException {
    Guide guide = org.springframework.boot.SpringApplication.run(Guide.class, arguments).getBean(Guide.class);
    for (int i = 0; i < 2; i++) System.out.println(guide.pay("guide/spring", 1) + guide.payWithJdbc("guide/jdbc", 2));
    try { guide.read(); } catch (RuntimeException refusal) { System.out.println(refusal.getMessage()); }
  }
}
interface Payments extends org.springframework.data.repository.CrudRepository<Payment, Long> {}
@Entity(name = "booked") class Payment {
  @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Long id;
  long number;
  Payment(long order) { number = order; }
  Long getId() { return id; }
}`;

describe('once in transactions of TypeScript, Python, Go and Java', function () {
  this.timeout(BUILD_LIMIT_MS);
  const commands = {} as Record<Language, readonly string[]>;
  const callers = {} as Record<Language, Caller>;
  let database: TestDatabase;
  let folder: string;

  const run = (language: Language, step: Step): Promise<Outcome> => callers[language].run(STACKS[language][0], [step]);
  const killCallers = (): Promise<unknown> => Promise.all(Object.values(callers).map(({ child }) => child.kill()));

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-once-'));
    database = await (await sharedPostgres()).newDatabase();
    await createTables(database);
    for (const language of LANGUAGES) {
      commands[language] = (await callerCommand(language, folder))(database.url);
      callers[language] = new Caller(commands[language]);
    }
  });
  after(async () => {
    await killCallers();
    await database.stop();
    rmSync(folder, { recursive: true });
  });

  it('has one schema in the TypeScript client, the manual, the wheel and the jar', async () => {
    const file = 'holdfast/client/records-schema.sql';
    await outputOf(['jar', '--extract', '--file', join(ROOT, 'build/java/holdfast-client.jar'), file], { cwd: folder });
    expect(readFileSync(join(folder, file), 'utf8')).to.equal(RECORDS_SCHEMA);
    expect(pageText('docs/reference/records-schema.sql')).to.equal(RECORDS_SCHEMA);
    const program = 'from holdfast.postgres import RECORDS_SCHEMA; print(RECORDS_SCHEMA)';
    expect(await outputOf([PYTHON, '-c', program])).to.equal(RECORDS_SCHEMA.trim());
  });

  it("runs the guide's Java snippets", async () => {
    await database.client.query('create table booked (id bigserial primary key, number int)');
    writeFileSync(join(folder, 'Guide.java'), GUIDE);
    const settings = ['holdfast.enabled=false', 'spring.main.web-application-type=none', 'logging.level.root=error'];
    const flags = [...settings, `spring.datasource.url=${jdbcUrl(database.url)}`].map((setting) => `--${setting}`);
    const output = await outputOf([
      ...(await compileJava(join(folder, 'Guide.java'), folder)),
      'guide.Guide',
      ...flags,
    ]);
    expect(output).to.contain(`${'{"payment":1}{"payment":2}\n'.repeat(2)}read-only transaction`);
    expect((await database.client.query('select from booked')).rowCount).to.equal(2);
  });

  for (const first of LANGUAGES) {
    async function replayKeys(languages: readonly Language[], ...characters: readonly string[]): Promise<void> {
      const odd = fc.constantFrom(...characters, '\0', '\x85', '\x7f', '"', '\\', '\n', ',', '}');
      const text = fc.string({ unit: fc.oneof(fc.string({ unit: 'binary', maxLength: 1 }), odd), maxLength: 8 });
      const scalar = fc.oneof(text, fc.maxSafeInteger(), fc.boolean(), fc.constant(null));
      const object = fc.dictionary(text, fc.oneof(scalar, fc.array(scalar), fc.dictionary(text, scalar)));
      const wide = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, index) => [index, index]));
      const fingerprints = [
        ...(await fc.sample(object, 30)),
        {},
        { '\uffff': 1, '😀': 2 },
        wide(68),
        wide(69),
        wide(94),
      ];
      const suffixes = [
        ...(await fc.sample(text, 25)),
        '😀'.repeat(70),
        ...[256, 257].map((size) => 'k'.repeat(size - 5)),
      ];
      for (const [index, fingerprint] of fingerprints.entries()) {
        const key = `${first.slice(0, 2)}${languages.length}${String(index).padStart(2)}${suffixes[index] ?? ''}`;
        const call = { fingerprint, work: [], result: { by: first, text: '😀\0' } };
        for (const [place, language] of [first, ...languages].entries()) {
          const expected = { answers: [{ result: call.result, replayed: place > 0 }], caught: [] };
          const label = JSON.stringify({ language, key, fingerprint });
          expect(await run(language, once(key, call)), label).to.deep.equal(expected);
        }
      }
    }

    it(`replays the keys of ${first} in every language`, () => replayKeys(LANGUAGES, '<', '\u2028'));

    if (first !== 'go') {
      it(`replays the keys of ${first} with unpaired surrogates, which Go's text cannot hold`, () =>
        replayKeys(['typescript', 'python', 'java'], '\ud800', '\udc00'));
    }

    it(`compares a fingerprint of ${first} without its sequencer`, async () => {
      const step = (order: number, token: number): Step =>
        once(`sequencer/${first}`, { fingerprint: { a: sequencerOf('a', token), order, z: sequencerOf('z', token) } });
      await run(first, step(42, 1));
      for (const language of LANGUAGES) {
        expect((await run(language, step(42, 2))).answers, language).to.deep.equal([
          { result: 'paid', replayed: true },
        ]);
        expect((await run(language, step(43, 2))).error, language).to.match(/KeyReused/);
      }
    });
  }

  // This test ends the callers, so it comes last.
  it('S7: pays each of 1,000 keys once, with duplicates in all languages and kill -9', async () => {
    const stackOf = (language: Language, turn: number): Stack =>
      STACKS[language][turn % STACKS[language].length] as Stack;
    const answers = new Map<string, Outcome['answers']>();
    const counts = { attempts: 0, kills: 0, interrupted: 0 };

    /** Retries until it has an answer. Each attempt would record a result of its own. */
    async function pay(language: Language, key: string, turn: number): Promise<Outcome['answers']> {
      for (;;) {
        const [caller, result] = [callers[language], ++counts.attempts];
        const outcome = await caller.run(stackOf(language, turn), [once(key, { result })]).catch((error: unknown) => {
          if (caller === callers[language]) throw error;
          counts.interrupted += 1;
        });
        if (outcome?.error !== undefined) expect(outcome.error).to.match(/InProgress/);
        else if (outcome !== undefined) return outcome.answers;
      }
    }

    /** Kills a caller in the work or after the seal. Its other transactions die wherever they are. */
    async function kill(key: string, turn: number): Promise<void> {
      const language = LANGUAGES[turn % LANGUAGES.length] as Language;
      const isSealed = Math.floor(turn / LANGUAGES.length) % 2 === 0 && language !== 'typescript';
      const steps: Step[] = isSealed ? [once(key), ['pause']] : [once(key, { work: [['pay', key], ['pause']] })];
      const victim = callers[language];
      await victim.runToPause(stackOf(language, turn), steps);
      callers[language] = new Caller(commands[language]);
      await victim.child.kill();
      counts.kills += 1;
    }

    let next = 0;
    async function serveKeys(): Promise<void> {
      for (let index = next++; index < KEYS; index = next++) {
        const key = `load/${index}`;
        if (index % KEYS_PER_KILL === KEYS_PER_KILL - 1) await kill(key, Math.floor(index / KEYS_PER_KILL));
        // TypeScript keeps its connections and would win most races, so it joins only one in three.
        const rivals = index % 3 === 0 ? LANGUAGES : LANGUAGES.slice(1);
        const early = await awaitAll(rivals.map((language) => pay(language, key, index)));
        answers.set(key, [...early.flat(), ...(await pay('typescript', key, index))]);
      }
    }
    await awaitAll(Array.from({ length: KEYS_AT_ONCE }, serveKeys));
    await killCallers();

    const { rows } = await database.client.query(`select key, result::int, count(p.id)::int as payments
      from holdfast_once.intents full join payments p using (key) where key like 'load/%' group by 1, 2`);
    expect(rows).to.have.lengthOf(KEYS);
    for (const { key, payments, result } of rows) {
      expect(payments, key).to.equal(1);
      expect([...new Set(answers.get(key)?.map((answer) => answer.result))], key).to.deep.equal([result]);
      expect(answers.get(key)?.filter(({ replayed }) => !replayed).length, key).to.be.at.most(1);
    }
    expect(counts.interrupted).to.be.above(0);
    console.log(JSON.stringify(counts));
  });
});
