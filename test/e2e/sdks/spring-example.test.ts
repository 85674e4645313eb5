import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import pg from 'pg';
import { Child } from '#support/child.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { startNginx } from '#support/nginx.js';
import { ROOT } from '#support/project-root.js';
import { ProxyTls } from '#support/proxy-tls.js';
import { BUILD_LIMIT_MS, jdbcUrl, MAVEN, outputOf, QUICK_JVM } from '#support/sdks/java.js';

const EXAMPLE = 'examples/spring-counter';
const GUIDES = ['docs/guides/java.md', 'docs/guides/spring.md', 'docs/guides/coming-from-shedlock.md'];
const TESTING = 'docs/guides/testing-your-code.md';
const PROXIES = 'docs/operations/proxies.md';
const blocks = [
  ...GUIDES.flatMap((page) => blocksOf(page, pageText(page))),
  ...blocksOf(TESTING, pageText(TESTING)).filter(({ language }) => language === 'java'),
];
/** The example's own version of Boot, and the oldest supported one. */
const BOOTS = {
  4: { version: undefined, healthPackage: 'org.springframework.boot.health.contributor' },
  3: { version: '3.5.16', healthPackage: 'org.springframework.boot.actuate.health' },
} as const;
type Boot = keyof typeof BOOTS;
const ACTUATOR = `<dependency><groupId>org.springframework.boot</groupId>
  <artifactId>spring-boot-starter-actuator</artifactId></dependency>`;
const tagged = (tag: string): string[] => blocks.filter(({ words }) => words.includes(tag)).map(({ text }) => text);

/** The guide's snippets as one bean of the example, which runs them under the profile `guide`. */
const guideBean = (boot: Boot): string => `package counter;
import ${BOOTS[boot].healthPackage}.*;
import holdfast.client.*;
import java.sql.*;
import java.time.Duration;
import org.slf4j.LoggerFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Bean;
import org.springframework.transaction.annotation.Transactional;
@org.springframework.stereotype.Service @org.springframework.context.annotation.Profile("guide")
class Guide implements org.springframework.boot.CommandLineRunner {
  @Autowired Holdfast client;
  @Autowired holdfast.spring.HoldfastTransactions transactions;
  @Autowired javax.sql.DataSource dataSource;
  @Autowired org.springframework.jdbc.core.JdbcTemplate jdbc;
  @Autowired org.springframework.context.ApplicationContext context;
  void work(Lease lease) { System.out.println("working under the " + lease); }
  ${tagged('member').join('')}
  public void run(String... arguments) throws Exception {
    ${tagged('statements').join('').replace('.servers("localhost:7420")', '.fromEnv()')}
    context.getBean(Guide.class).ship(42);
    Health health = context.getBean("holdfastHealthIndicator", HealthIndicator.class).health();
    System.out.println("shipped, and " + health.getStatus());
  }
}`;

/** A running instance of the example, and the totals that it has acknowledged. */
interface Service {
  readonly name: string;
  readonly child: Child;
  readonly totals: number[];
  readonly failures: string[];
}

describe('the Spring example, built from the release archive, with three replicas behind nginx and TLS,', function () {
  this.timeout(BUILD_LIMIT_MS);
  const children: Child[] = [];
  let home: string;
  let tls: ProxyTls;
  let deployment: Deployment;
  let balancer: string;

  const query = async (sql: string) => (await deployment.database.client.query(sql)).rows;

  const folderOf = (boot: Boot): string => join(home, `boot-${boot}`);
  const maven = (boot: Boot, goals: readonly string[], env = process.env): Promise<string> =>
    outputOf([...MAVEN, `-Dmaven.repo.local=${join(home, '.m2/repository')}`, ...goals], { cwd: folderOf(boot), env });

  async function install(): Promise<void> {
    await outputOf(['scripts/packaging/pack-java', home]);
    const command = blocks.find(({ language }) => language === 'sh')?.text ?? '';
    await outputOf(['sh', '-c', command], { cwd: home, env: { ...process.env, HOME: home } });
    // The two repositories share their downloads, but Holdfast comes only from the archive.
    const [repository, shared] = [join(home, '.m2/repository'), join(homedir(), '.m2/repository')];
    mkdirSync(shared, { recursive: true });
    for (const group of readdirSync(shared))
      if (group !== 'holdfast') symlinkSync(join(shared, group), join(repository, group));
  }

  async function build(boot: Boot): Promise<void> {
    const folder = folderOf(boot);
    cpSync(join(ROOT, EXAMPLE, 'src'), join(folder, 'src'), { recursive: true });
    writeFileSync(join(folder, 'src/main/java/counter/Guide.java'), guideBean(boot));
    const pom = pageText(`${EXAMPLE}/pom.xml`)
      .replace(/(?<=starter-parent<\/artifactId>\s*<version>)[^<]+/, (own) => BOOTS[boot].version ?? own)
      .replace('</dependencies>', `${ACTUATOR}$&`);
    writeFileSync(join(folder, 'pom.xml'), pom);
    await maven(boot, ['--quiet', '-DskipTests', 'package']);
  }

  before(async () => {
    home = mkdtempSync(join(tmpdir(), 'holdfast-spring-'));
    tls = await ProxyTls.create();
    await install();
    await build(4);
    await build(3);
  });
  beforeEach(async () => {
    deployment = new Deployment({
      store: 'postgres',
      args: [...tls.serverFlags, '--default-ttl', '8s', '--metrics-listen', 'off'],
    });
    await (await deployment.start()).addServers([{}, {}, {}]);
    const addresses = [...deployment.addresses];
    const roundRobin = (blocksOf(PROXIES, pageText(PROXIES)).find(({ language }) => language === 'nginx')?.text ?? '')
      .replace('hash holdfast;', '')
      .replace('listen 7420', 'listen LISTEN')
      .replace(/holdfast-\w:7420/g, () => addresses.shift() ?? '');
    balancer = deployment.own(await startNginx(tls.withPaths(roundRobin))).address;
    await query(pageText('sql/guard-schema.sql') + pageText(`${EXAMPLE}/schema.sql`));
  });
  afterEach(async () => {
    await Promise.all(children.splice(0).map((child) => child.kill()));
    await deployment.stop();
  });
  after(() => {
    tls.authority.remove();
    rmSync(home, { recursive: true });
  });

  function environmentOf(name: string): NodeJS.ProcessEnv {
    return {
      ...process.env,
      HOLDFAST_SERVER: balancer,
      HOLDFAST_CA: tls.authority.file,
      HOLDFAST_ACCESS_TOKEN: tls.clientOptions.token,
      SPRING_DATASOURCE_URL: `${jdbcUrl(deployment.database.url)}&ApplicationName=${name}`,
    };
  }

  function launch(boot: Boot, name: string, ...flags: readonly string[]): Child {
    const command = [
      'java',
      ...QUICK_JVM,
      '-jar',
      'target/counter-1.jar',
      '--server.address=127.0.0.1',
      '--server.port=0',
    ];
    const child = new Child([...command, ...flags], { cwd: folderOf(boot), env: environmentOf(name) });
    children.push(child);
    return child;
  }

  /** Starts an instance, and three callers that increment a counter there until it ends. */
  async function startLoaded(boot: Boot, name: string, threads: string): Promise<Service> {
    const child = launch(boot, name, `--spring.threads.virtual.enabled=${threads === 'virtual'}`);
    const port = await child.until('Tomcat', () => /started on port (\d+)/.exec(child.output)?.[1], 3 * PATIENCE_MS);
    const service: Service = { name, child, totals: [], failures: [] };
    const call = async (): Promise<void> => {
      const response = await fetch(`http://127.0.0.1:${port}/counters/${threads}`, { method: 'POST' });
      const body = await response.text();
      if (response.ok) service.totals.push(Number(body));
      else service.failures.push(body);
    };
    const keepCalling = async (): Promise<void> => {
      // An instance that is stopping refuses connections.
      for (; child.isRunning; await sleep(50)) await call().catch(() => undefined);
    };
    for (let caller = 0; caller < 3; caller += 1) void keepCalling();
    return service;
  }

  async function progress(...services: readonly Service[]): Promise<void> {
    for (const { child, name, totals } of services) {
      const goal = totals.length + 10;
      await eventually(PATIENCE_MS, `increments at ${name}`, () => totals.length >= goal || undefined).catch((error) =>
        expect.fail(`${error}\n${child.output.replace(/^\s+at .*\n/gm, '').slice(-4_000)}`),
      );
    }
  }

  /** Freezes the instance that has the lock, in the middle of its transaction. */
  async function freezeHolder(services: readonly Service[]): Promise<Service> {
    const blocker = new pg.Client(deployment.database.url);
    await blocker.connect();
    try {
      await blocker.query('begin; lock table counter');
      const blocked = `select application_name as name from pg_locks join pg_stat_activity using (pid)
        where relation = 'counter'::regclass and not granted`;
      const holder = await eventually(PATIENCE_MS, 'a holder to read', async () => {
        const rows = await query(blocked);
        return services.find(({ name }) => rows.some((row) => row.name === name));
      });
      holder.child.signal('SIGSTOP');
      // On a busy machine, the holder could otherwise commit before the signal takes effect.
      const status = `/proc/${holder.child.pid}/status`;
      await eventually(PATIENCE_MS, 'the freeze', () => /^State:\s+T/m.exec(readFileSync(status, 'utf8')) ?? undefined);
      return holder;
    } finally {
      await blocker.end();
    }
  }

  it("contains the guides' excerpts", () => {
    const files = [
      'main/resources/application.yaml',
      'main/java/counter/Counters.java',
      'test/java/counter/CountersWithMocksTest.java',
      'test/java/counter/CountersWithServerTest.java',
    ];
    const flat = (text: string): string => text.replace(/\s+/g, ' ');
    const source = flat(files.map((file) => pageText(`${EXAMPLE}/src/${file}`)).join(''));
    for (const excerpt of tagged('excerpt')) expect(source).to.contain(flat(excerpt));
    // shedlock.test.ts runs `job` and `shedlock`, and transactional-once-languages.test.ts runs `spring` and `jdbc`.
    const tested = /^(excerpt|member|statements|job|shedlock|spring|jdbc)$/;
    const untested = blocks.filter(({ words }) => !tested.test(words.join()));
    expect(untested.map(({ language }) => language)).to.deep.equal(['sh']);
  });

  for (const boot of [4, 3] as const) {
    it(`passes its own tests, with mocks and with a server, on Boot ${boot}`, async () => {
      const report = await maven(boot, ['test'], environmentOf('tests'));
      expect(report)
        .to.contain(`(v${boot}.`)
        .and.match(/Tests run: 4, Failures: 0, Errors: 0, Skipped: 0$/m);
    });

    it(`runs the guide's other snippets together, and ends its term at SIGTERM, on Boot ${boot}`, async () => {
      await query(
        `create table orders as select 42 as id, 'new' as state; select holdfast_guard.require_guard('orders')`,
      );
      const child = launch(boot, 'guide', '--spring.profiles.active=guide');
      const printed = /fencing token \d+.*accounts\/7, accounts\/9.*on gpus.*shipped, and UP.*on relay/s;
      await child.until('the snippets', () => printed.test(child.output) || undefined, 3 * PATIENCE_MS);
      expect(await query('select state from orders')).to.deep.equal([{ state: 'shipped' }]);
      expect((await child.stop(PATIENCE_MS)).code).to.equal(143);
      expect(child.output).not.to.match(/lease lost|ERROR/);
    });
  }

  it("fails its start with the guide's check and a wrong token", async () => {
    const child = launch(4, 'guide', '--spring.profiles.active=guide', '--holdfast.access-token=wrong');
    expect((await child.exits(3 * PATIENCE_MS)).code).to.equal(1);
    expect(child.output).to.contain('RefusedException').and.not.contain('Tomcat started');
  });

  for (const [boot, threads] of [
    [4, 'platform'],
    [4, 'virtual'],
    [3, 'platform'],
  ] as const) {
    it(`loses no increment through killed servers, a frozen holder and a deploy, on Boot ${boot} and ${threads} threads`, async () => {
      const old = await Promise.all(['first', 'second'].map((name) => startLoaded(boot, name, threads)));
      await progress(...old);
      for (const number of [1, 2, 3]) {
        await deployment.server(number).kill();
        await progress(...old);
        await deployment.restart(number);
      }
      expect(old.flatMap(({ failures }) => failures)).to.deep.equal([]);

      const frozen = await freezeHolder(old);
      await progress(...old.filter((service) => service !== frozen));
      frozen.child.signal('SIGCONT');
      await eventually(PATIENCE_MS, 'the frozen request to fail', () => frozen.failures[0]);
      await progress(...old);
      expect(new Set(frozen.failures)).to.deep.equal(new Set(['try again later']));

      const next = await startLoaded(boot, 'next', threads);
      const services = [...old, next];
      for (const { child, failures } of services) {
        await progress(next);
        failures.length = 0;
        expect((await child.stop(PATIENCE_MS)).code, child.output).to.equal(143);
        expect([...failures, ...next.failures], child.output).to.deep.equal([]);
      }
      // Tomcat gives its virtual threads this name.
      expect(frozen.child.output.includes('cat-handler-')).to.equal(threads === 'virtual');
      const totals = services.flatMap((service) => service.totals);
      expect(new Set(totals).size, 'distinct totals').to.equal(totals.length);
      const [{ total }] = await query(`select total::int from counter where name = '${threads}'`);
      expect(total).to.be.at.least(Math.max(...totals));
    });
  }
});
