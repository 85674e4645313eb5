import { generateKeyPairSync } from 'node:crypto';
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { GUARD_SCHEMA, installGuard, installRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { FeatureDeployment } from '#support/features/feature-deployment.js';
import { ROOT } from '#support/project-root.js';
import { ProxyTls } from '#support/proxy-tls.js';
import { BUILD_LIMIT_MS, jdbcUrl, MAVEN, outputOf, QUICK_JVM } from '#support/sdks/java.js';
import { startServer } from '#support/server-process.js';

const [CLIENT_JAR, SPRING_JAR] = ['build/java/holdfast-client.jar', 'build/java/holdfast-spring.jar'];
const SOURCES = 'test/e2e/sdks/java';
const CLIENT_TESTS = [
  'LeaseTest',
  'LifetimeTest',
  'ConnectionTest',
  'GuardTest',
  'CommonPoolTest',
  'OutOfMemoryTest',
  'ScheduleTest',
  'VirtualThreadTest',
];
/** These run inside web requests, where open-in-view matters. */
const JPA_TESTS = [
  'CachedEntitiesTest',
  'FencedTransactionsTest',
  'JpaTransactionsTest',
  'KeptLeasesTest',
  'SpringOnceTest',
];
const SPRING_TESTS = [
  ...JPA_TESTS,
  'TransactionsTest',
  'AutoConfigurationTest',
  'ShutdownTest',
  'JobBeansTest',
  'JobShutdownTest',
];

const libraries = (...args: string[]): Promise<string> => outputOf(['scripts/tools/java-libraries', ...args]);

describe('the Java SDK', function () {
  this.timeout(BUILD_LIMIT_MS);
  const deployment = new FeatureDeployment('postgres');
  let tls: ProxyTls;
  let env: NodeJS.ProcessEnv;
  let runs = 0;

  /** Writes the client's token, and certificates whose keys are not in PKCS#8. */
  function writeCredentials({ authority, clientOptions }: ProxyTls): void {
    writeFileSync(authority.path('token'), clientOptions.token);
    for (const [type, { privateKey }] of [
      ['pkcs1', generateKeyPairSync('rsa', { modulusLength: 2_048 })],
      ['sec1', generateKeyPairSync('ec', { namedCurve: 'P-256' })],
    ] as const) {
      const key = authority.path(`${type}.key`);
      writeFileSync(key, privateKey.export({ type, format: 'pem' }));
      const { cert } = authority.issue('invoicer', { keyOf: { ...authority.issue('invoicer'), key } });
      copyFileSync(cert, authority.path(`${type}.pem`));
    }
  }

  before(async () => {
    tls = await ProxyTls.create();
    writeCredentials(tls);
    await deployment.start();
    const secure = deployment.own(
      await startServer({ args: [...tls.serverFlags, '--tls-client-ca', tls.authority.file] }),
    );
    await installGuard(deployment.database.client);
    await installRecords(deployment.database.client);
    await deployment.database.client.query('create table tally (id text primary key, total int)');
    env = {
      ...process.env,
      TEST_SERVER: deployment.address,
      TEST_HTTP_SERVER: deployment.httpUrl,
      TEST_SECURE_SERVER: secure.address,
      TEST_DATABASE: jdbcUrl(deployment.database.url),
      TEST_FILES: tls.authority.path(''),
    };
  });
  after(async () => {
    await deployment.stop();
    tls.authority.remove();
  });

  /** Runs JUnit tests against the finished jars. */
  async function junit(
    tests: readonly string[],
    further: readonly string[] = [],
    flags: readonly string[] = [],
  ): Promise<void> {
    runs += 1;
    const classes = tls.authority.path(`classes-${runs}`);
    const classpath = ['-cp', [classes, CLIENT_JAR, SPRING_JAR, await libraries('junit'), ...further].join(':')];
    const javac = ['javac', ...QUICK_JVM.map((flag) => `-J${flag}`), '--release', '25'];
    const files = tests.map((test) => `${SOURCES}/e2e/${test}.java`);
    await outputOf([...javac, ...classpath, '-sourcepath', SOURCES, '-d', classes, ...files]);
    const resolver = [`-Djdk.net.hosts.file=${classes}/hosts`, '-Dsun.net.inetaddr.ttl=0'];
    const launcher = [
      'org.junit.platform.console.ConsoleLauncher',
      'execute',
      '--fail-if-no-tests',
      '--disable-ansi-colors',
    ];
    const selection = ['--config=junit.jupiter.execution.timeout.default=2m', ...tests.map((test) => `-c=e2e.${test}`)];
    const jvm = ['java', ...flags, ...QUICK_JVM, ...resolver];
    const run = new Child([...jvm, ...classpath, ...launcher, ...selection], { cwd: ROOT, env });
    const { code } = await run.exits(BUILD_LIMIT_MS);
    // The failures come first, because the summary of a suite shows only the start of a message.
    expect(code, `${/^Failures \(.*/ms.exec(run.stdout) ?? ''}${run.output}`).to.equal(0);
    expect(run.stderr, 'Unsafe or native access').not.to.match(/^WARNING: .* has been called by holdfast\..*/m);
    for (const [line] of run.stdout.matchAll(/^increments kept.*|\d+ tests successful/gm)) console.log(line);
  }

  describe('in its basic setup', () => {
    it('passes its unit tests', async () => {
      const report = await outputOf([...MAVEN, '--file', 'sdks/java', '--projects', 'protocol,client', 'test']);
      expect(report).to.match(/Tests run: [1-9]\d*, Failures: 0, Errors: 0, Skipped: 0$/m);
    });

    it('has no class, service or dependency that could meet one of the application', async () => {
      const files = (await outputOf(['jar', '--list', '--file', CLIENT_JAR])).split('\n');
      const own =
        /\/$|^holdfast\/client\/.*\.(class|sql)$|^META-INF\/(MANIFEST|LICENSE|NOTICE|licenses|maven|services\/holdfast\.client)/;
      expect(files.filter((file) => !own.test(file))).to.deep.equal([]);
      const classes = files.flatMap((file) => /^holdfast\/client\/[\w$]+(?=\.class)/.exec(file) ?? []);
      const api = (await outputOf(['javap', '-protected', '-cp', CLIENT_JAR, ...classes])).match(/^public .*?^}/gms);
      expect(api?.join()).to.contain('tryAcquire').and.not.contain('.internal.');
      const pom = readFileSync(join(ROOT, 'sdks/java/client/target/released.pom'), 'utf8');
      for (const [dependency] of pom.matchAll(/<dependency>.*?<\/dependency>/gs))
        expect(dependency).to.match(/<scope>(test|provided)/);
    });

    it('shows the versions of its bundled libraries to vulnerability scanners', async () => {
      const cwd = tls.authority.path('');
      await outputOf(['jar', '--extract', '--file', join(ROOT, CLIENT_JAR), 'META-INF/maven'], { cwd });
      const bundled = readFileSync(join(ROOT, 'sdks/java/protocol/target/classpath'), 'utf8');
      for (const library of ['io.netty/netty-codec-http2', 'io.grpc/grpc-netty', 'com.google.protobuf/protobuf-java']) {
        const metadata = readFileSync(join(cwd, 'META-INF/maven', library, 'pom.properties'), 'utf8');
        expect(bundled).to.contain(`/${library.split('/')[1]}/${/^version=(.+)/m.exec(metadata)?.[1]}/`);
      }
    });

    it("contains the guard's schema", async () => {
      const file = 'holdfast/client/guard-schema.sql';
      await outputOf(['jar', '--extract', '--file', join(ROOT, CLIENT_JAR), file], { cwd: tls.authority.path('') });
      expect(readFileSync(tls.authority.path(file), 'utf8')).to.equal(GUARD_SCHEMA);
    });

    it('describes its properties for editors', async () => {
      const file = 'META-INF/spring-configuration-metadata.json';
      await outputOf(['jar', '--extract', '--file', join(ROOT, SPRING_JAR), file], { cwd: tls.authority.path('') });
      const { properties } = JSON.parse(readFileSync(tls.authority.path(file), 'utf8'));
      expect(properties.map(({ name }: { name: string }) => name)).to.include.members([
        'holdfast.ssl-bundle',
        'holdfast.jobs.enabled',
      ]);
      for (const property of properties) expect(property).to.have.property('description');
    });

    it('keeps the rules of leases, campaigns, schedules, connections and the guard', () => junit(CLIENT_TESTS));

    it('keeps the rules of transactions, jobs and shutdown in Spring', async () =>
      junit(SPRING_TESTS, [await libraries('boot,boot-redis')]));
  });

  it('keeps concurrent JPA increments only in the orders that the guide recommends (nightly)', async () =>
    junit(['IncrementsTest'], [await libraries('boot')]));

  it("gives a cron expression the ticks of Spring's scheduler, or refuses it (nightly)", async () =>
    junit(['SpringCronTest'], [await libraries('boot')]));

  it('works with Spring Boot 3.5 (nightly)', async () =>
    junit(
      [...SPRING_TESTS, 'IncrementsTest', 'SpringCronTest'],
      [await libraries('boot,boot-redis', '-Dboot.version=3.5.16')],
    ));

  for (const [boot, ...flags] of [['4'], ['3.5', '-Dboot.version=3.5.16']]) {
    it(`keeps the rules of transactions without open-in-view on Boot ${boot} (nightly)`, async () =>
      junit(
        [...JPA_TESTS, 'IncrementsTest'],
        [await libraries('boot,boot-redis', ...flags)],
        ['-Dspring.jpa.open-in-view=false'],
      ));
  }

  it('works without Unsafe (nightly)', () => junit(CLIENT_TESTS, [], ['--sun-misc-unsafe-memory-access=deny']));

  for (const [grpc, protobuf] of [
    ['1.60.0', '3.25.1'],
    ['1.86.0', '4.26.1'],
    ['1.86.0', '4.37.1'],
  ]) {
    it(`works beside gRPC ${grpc} and protobuf ${protobuf} (nightly)`, async () =>
      junit(
        ['CoexistenceTest'],
        [await libraries('grpc', `-Dgrpc.version=${grpc}`, `-Dprotobuf.version=${protobuf}`)],
      ));
  }
});
