// Follows the Java guide's steps from ShedLock, with its snippets and a shorter schedule.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { useReplicatedPair } from '#support/postgres/replicated-pair.js';
import { ROOT } from '#support/project-root.js';
import { BUILD_LIMIT_MS, jdbcUrl, outputOf, QUICK_JVM } from '#support/sdks/java.js';
import { startServer } from '#support/server-process.js';
import { requireTools } from '#support/tools.js';

const GUIDES = pageText('docs/guides/spring.md') + pageText('docs/guides/coming-from-shedlock.md');
const PERIOD_MS = 20_000;
const SKEW_MS = 300;
/** After a promotion, grants pause for about the maximum TTL. */
const TTLS = ['--max-ttl', '8s', '--default-ttl', '8s'];

const snippet = (tag: string): string =>
  (blocksOf('', GUIDES).find(({ words }) => words.includes(tag))?.text ?? '')
    .replace('0 0 3 * * *', `*/${PERIOD_MS / 1_000} * * * * *`)
    .replace('lockAtLeastFor = "5m"', 'lockAtLeastFor = "5s"');

/** The service has three versions, which are profiles. Each run writes a row, and finishes it three seconds later. */
const source = (): string => `package shop;
import holdfast.client.*;
import java.time.*;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import net.javacrumbs.shedlock.spring.annotation.*;
import org.springframework.beans.factory.annotation.*;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.*;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.*;
import org.springframework.stereotype.Component;
@SpringBootApplication
public class Shop {
  public static void main(String[] arguments) {
    var jdbc = SpringApplication.run(Shop.class, arguments).getBean(JdbcTemplate.class);
    long ahead = Long.MAX_VALUE;
    for (int sample = 0; sample < 100; sample++) {
      long exact = jdbc.queryForObject("select (extract(epoch from clock_timestamp()) * 1000)::bigint", Long.class);
      ahead = Math.min(ahead, System.currentTimeMillis() - exact);
    }
    System.out.println("the clock is ahead by " + ahead + " ms");
  }
  @Component static class Billing {
    @Autowired JdbcTemplate jdbc;
    @Value("\${instance}") String instance;
    void run(Instant tick) {
      String scheduler = Thread.currentThread().getName().startsWith("holdfast-job-") ? "Holdfast" : "ShedLock";
      Integer id = jdbc.queryForObject("insert into runs (tick, scheduler, instance) values (?, ?, ?) returning id",
          Integer.class, (tick.toEpochMilli() + 1000) / ${PERIOD_MS} * ${PERIOD_MS}, scheduler, instance);
      jdbc.execute("select pg_sleep(3)");
      jdbc.update("update runs set is_finished = true where id = ?", id);
    }
  }
  @Configuration @Profile("!after") @EnableScheduling @EnableSchedulerLock(defaultLockAtMostFor = "2h")
  static class ShedLockSetup {
    @Bean LockProvider lockProvider(JdbcTemplate jdbc) { return new JdbcTemplateLockProvider(jdbc); }
  }
  @Component @Profile("before") static class Before {
    @Autowired Billing billing;
    ${snippet('shedlock').replace(/^@Value.*?;|if \(.*?}/gms, '')}
  }
  @Component @Profile("during") static class During {
    @Autowired Billing billing;
    ${snippet('shedlock')}
  }
  @Configuration @Profile("!before") static class Jobs {
    ${snippet('job')}
  }
}`;

const SCHEMA = `create table shedlock
  (name varchar(64) primary key, lock_until timestamp not null, locked_at timestamp not null, locked_by varchar(255) not null);
create table runs (id serial, tick float8, scheduler text, instance text, is_finished boolean default false)`;

type Instance = 'ahead' | 'exact';
type Version = 'before' | 'during' | 'after';

interface Run {
  readonly tick: number;
  readonly scheduler: string;
  readonly instance: Instance;
  readonly is_finished: boolean;
}

describe(`two Boot instances whose clocks are ${SKEW_MS} ms apart`, function () {
  this.timeout(BUILD_LIMIT_MS);
  const { pair, serve } = useReplicatedPair();
  const instances = new Map<Instance, Child>();
  const started: Child[] = [];
  let folder: string;
  let classpath: string;
  let shifted: NodeJS.ProcessEnv;
  let database: TestDatabase;

  before(async () => {
    requireTools('faketime');
    // The command would start Java as its child, and pass no signal on.
    const library = await outputOf(['faketime', '-m', '-f', '+0', 'printenv', 'LD_PRELOAD']);
    const monotonic = { FAKETIME_DONT_FAKE_MONOTONIC: '1', FAKETIME_FORCE_MONOTONIC_FIX: '0' };
    shifted = { LD_PRELOAD: library, FAKETIME: `+${SKEW_MS / 1_000}`, ...monotonic };
    folder = mkdtempSync(join(tmpdir(), 'holdfast-shedlock-'));
    const libraries = await outputOf(['scripts/tools/java-libraries', 'shedlock']);
    classpath = [folder, 'build/java/holdfast-client.jar', 'build/java/holdfast-spring.jar', libraries].join(':');
    writeFileSync(join(folder, 'Shop.java'), source());
    await outputOf(['javac', '-proc:none', '-cp', classpath, '-d', folder, join(folder, 'Shop.java')]);
    database = await (await sharedPostgres()).newDatabase();
    await database.client.query(SCHEMA);
  });
  after(async () => {
    await Promise.all(started.map((child) => child.kill()));
    await database.stop();
    rmSync(folder, { recursive: true });
  });

  const listRuns = async (): Promise<Run[]> => (await database.client.query('select * from runs order by id')).rows;
  const runAfter = (ms: number, isFinished: boolean): Promise<Run> =>
    eventually(PATIENCE_MS + ms - Date.now(), 'a run', async () =>
      (await listRuns()).find((run) => run.tick > ms && run.is_finished === isFinished),
    );

  /** Stops an instance gracefully, and starts a version in its place. */
  async function deploy(instance: Instance, version: Version, settings: readonly string[]): Promise<void> {
    await instances.get(instance)?.stop(PATIENCE_MS);
    const flags = [`--spring.profiles.active=${version}`, `--instance=${instance}`, ...settings];
    const env = { ...process.env, SPRING_DATASOURCE_URL: jdbcUrl(database.url), ...(instance === 'ahead' && shifted) };
    const child = new Child(['java', ...QUICK_JVM, '-cp', classpath, 'shop.Shop', ...flags], { cwd: ROOT, env });
    instances.set(instance, child);
    started.push(child);
    const aheadMs = await child.until('its start', () => /ahead by (\S+) ms/.exec(child.output)?.[1], PATIENCE_MS);
    expect(Number(aheadMs)).to.be.closeTo(instance === 'ahead' ? SKEW_MS : 0, 50);
  }

  it('run each tick once through the change from ShedLock, a deploy during a run, and a failover', async () => {
    const { server } = await serve(startServer, TTLS);
    const settings = [`--holdfast.server=${server.address}`];
    await Promise.all([deploy('ahead', 'before', settings), deploy('exact', 'before', settings)]);
    await runAfter(Date.now(), true);

    const startMs = (Math.floor(Date.now() / PERIOD_MS) + 3.5) * PERIOD_MS;
    settings.push(`--billing.start=${new Date(startMs).toISOString()}`);
    for (const instance of ['ahead', 'exact'] as const) await deploy(instance, 'during', settings);
    expect(Date.now(), 'the end of the rollout').to.be.below(startMs);
    await runAfter(startMs, true);

    const { instance: busy } = await runAfter(Date.now(), false);
    await deploy(busy, 'after', settings);
    await deploy(busy === 'ahead' ? 'exact' : 'ahead', 'after', settings);

    const { tick } = await runAfter(Date.now(), true);
    await sleep(tick + PERIOD_MS - 2_000 - Date.now());
    await pair.old.halt();
    await pair.standby.promote();
    await runAfter(tick + PERIOD_MS, true);
    await Promise.all([...instances.values()].map((child) => child.stop(PATIENCE_MS)));

    const runs = await listRuns();
    const ticks = runs.map((_, index) => (runs[0]?.tick ?? 0) + index * PERIOD_MS);
    expect(runs.map((run) => [run.tick, run.scheduler, run.is_finished])).to.deep.equal(
      ticks.map((at) => [at, at > startMs ? 'Holdfast' : 'ShedLock', true]),
    );
    const { stdout } = await runHoldfast(['jobs', 'billing', '--json'], { server: server.address });
    const records: readonly { at: string; outcome: string }[] = JSON.parse(stdout);
    expect(records.map(({ at, outcome }) => [Date.parse(at), outcome]).reverse()).to.deep.equal(
      ticks.filter((at) => at > startMs).map((at) => [at, 'done']),
    );
    expect(started.map(({ output }) => output).join()).not.to.match(/ ERROR /);
  });
});
