import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { pageText } from '#support/markdown-blocks.js';
import {
  environmentNameOf,
  flagOf,
  OPTION_NAMES,
  OPTIONS,
  type OptionName,
} from '../../../../server/src/config/options.js';
import { effectiveSettings, problemReport } from '../../../../server/src/config/report.js';
import { type Problem, resolveSettings, unknownVariables } from '../../../../server/src/config/resolve.js';
import { serverConfig } from '../../../../server/src/config/server-config.js';
import { rpcDefaults } from '../../../../server/src/rpc/rpc-settings.js';

type Texts = Partial<Record<OptionName, string>>;

const PAIR: Texts = { tlsCert: 'c', tlsKey: 'k' };
const OPEN_TO_ALL: Texts = { withoutPermissions: 'true' };

function problemsOf(flags: Texts, environment: Readonly<Record<string, string>> = {}): readonly Problem[] {
  const resolved = resolveSettings(flags, environment);
  return resolved.ok ? [] : resolved.problems;
}

function settled<K extends OptionName>(name: K, flags: Texts, environment: Readonly<Record<string, string>> = {}) {
  const resolved = resolveSettings(flags, environment);
  if (!resolved.ok) throw new Error(problemReport(resolved.problems));
  return resolved.values[name];
}

describe('an embedded store', () => {
  it('counts as exposed if gRPC or HTTP listens beyond loopback, or with --insecure', () => {
    const isExposed = (flags: Texts): boolean => {
      const resolved = resolveSettings({ ...PAIR, tokens: 't', permissions: 'p', ...flags }, {});
      const store = resolved.ok ? serverConfig(resolved.values).store : expect.fail(problemReport(resolved.problems));
      return store.kind === 'embedded' && store.isExposed;
    };
    const exposed = [{ listen: '0.0.0.0:1' }, { httpListen: '[::]:1' }, { insecure: 'true' }];
    const local = [{}, { listen: 'unix:/run/holdfast', httpListen: '127.0.0.1:1' }, { metricsListen: '0.0.0.0:1' }];
    expect([...exposed, ...local].filter(isExposed)).to.deep.equal(exposed);
  });
});

describe('authentication without permissions', () => {
  const jwt = { jwtKeys: 'keys', jwtIssuer: 'issuer', jwtAudience: 'holdfast' };

  it('is refused unless the operator accepts it', () => {
    for (const flags of [{ tokens: 't' }, jwt, { ...PAIR, tlsClientCa: 'ca', tlsClientNames: 'true' }]) {
      expect(problemReport(problemsOf(flags))).to.match(
        /--permissions: .* free all locks\n.*_WITHOUT_PERMISSIONS=true/,
      );
      expect(problemsOf(flags, { HOLDFAST_WITHOUT_PERMISSIONS: 'true' })).to.deep.equal([]);
      expect(problemsOf({ ...flags, permissions: 'p' })).to.deep.equal([]);
    }
  });

  it('is refused for certificates that name nobody, with the setting that permissions need', () => {
    expect(problemReport(problemsOf({ ...PAIR, tlsClientCa: 'ca' }))).to.include('HOLDFAST_TLS_CLIENT_NAMES=true');
  });
});

describe('settings', () => {
  it('has defaults that are valid individually and together', () => {
    expect(problemsOf({})).to.deep.equal([]);
  });

  it('lets a client block for a fifth of the longest TTL before a ping ends its connection', () => {
    expect(settled('keepaliveTimeout', {})).to.be.above(settled('maxTtl', {}) / 5);
    expect(problemsOf({ keepaliveInterval: '5s' })).to.deep.equal([]);
  });

  it('gives a stream at its maximum age 30 s to move, or the drain timeout if that is longer', () => {
    const moveWithinMs = (flags: Texts): number => {
      const resolved = resolveSettings(flags, {});
      if (!resolved.ok) throw new Error(problemReport(resolved.problems));
      return serverConfig(resolved.values).rpc.moveWithinMs;
    };
    expect([{}, { drainTimeout: '0s' }, { drainTimeout: '1m' }].map(moveWithinMs)).to.deep.equal([
      30_000, 30_000, 60_000,
    ]);
  });

  it('prefers a flag to the environment and the environment to the default, ignoring empty variables', () => {
    const environment = { HOLDFAST_DEFAULT_TTL: '20s' };
    expect(settled('defaultTtl', { defaultTtl: '10s' }, environment)).to.equal(10_000);
    expect(settled('defaultTtl', {}, environment)).to.equal(20_000);
    expect(settled('defaultTtl', {}, { HOLDFAST_DEFAULT_TTL: '' })).to.equal(30_000);
  });

  it('reads a secret from a _FILE variable and never prints it', () => {
    const file = join(mkdtempSync(join(tmpdir(), 'holdfast-setting-')), 'url');
    writeFileSync(file, 'postgres://holdfast:canary@db/locks\n');
    const environment = { HOLDFAST_STORE: 'postgres', HOLDFAST_POSTGRES_URL_FILE: file };
    const resolved = resolveSettings({}, environment);
    rmSync(dirname(file), { recursive: true });
    expect(resolved).to.have.nested.property('settings.postgresUrl.source', 'file');
    expect(resolved).to.have.nested.property('values.postgresUrl').that.is.an('object');
    expect(JSON.stringify(resolved.ok && resolved.settings)).to.not.include('canary');
    expect(unknownVariables(environment)).to.deep.equal([]);
    const mistaken = resolveSettings(
      {},
      { ...environment, HOLDFAST_POSTGRES_URL_FILE: 'postgres://holdfast:canary@db' },
    );
    expect(mistaken.ok ? '' : problemReport(mistaken.problems))
      .to.include('***@db')
      .and.not.include('canary');
    const missing = resolveSettings({}, environment);
    expect(missing.ok ? '' : problemReport(missing.problems)).to.include(
      `--postgres-url: "${file}", from the variable HOLDFAST_POSTGRES_URL_FILE, names a file that cannot be read (ENOENT)`,
    );
  });

  it('gives every option a unique name', () => {
    expect(new Set(OPTION_NAMES.map(flagOf)).size).to.equal(OPTION_NAMES.length);
    expect(new Set(OPTION_NAMES.map(environmentNameOf)).size).to.equal(OPTION_NAMES.length);
  });

  it('reports unknown variables, except those that other tools set', () => {
    const environment = {
      HOLDFAST_GRACE: '1s',
      HOLDFAST_MINTTL: '1s',
      HOLDFAST_TOKEN: '7',
      HOLDFAST_PORT: 'tcp://x:1',
    };
    const kubernetes = {
      HOLDFAST_SERVICE_HOST: 'x',
      HOLDFAST_PORT_7420_TCP_ADDR: 'x',
      HOLDFAST_SERVER_SERVICE_PORT_GRPC: '7420',
      HOLDFAST_REDIS_1_PORT: 'tcp://10.0.0.1:6379',
      PATH: '/',
    };
    expect(unknownVariables({ ...environment, ...kubernetes })).to.deep.equal(['HOLDFAST_MINTTL']);
  });

  it('knows every variable of the holdfast command', () => {
    const documented = new Set([...pageText('docs/reference/cli.md').matchAll(/HOLDFAST_\w+/g)].map(([name]) => name));
    expect([...documented]).to.include.members(['HOLDFAST_SERVER', 'HOLDFAST_NAMESPACE', 'HOLDFAST_TOKEN']);
    const environment = Object.fromEntries([...documented].map((name) => [name, 'x']));
    expect(unknownVariables(environment)).to.deep.equal([]);
  });

  describe('reads', () => {
    const cases: readonly (readonly [OptionName, string, unknown])[] = [
      ['minTtl', '500ms', 500],
      ['minTtl', '1.5s', 1_500],
      ['minTtl', '1.001s', 1_001],
      ['maxTtl', '1h', 3_600_000],
      ['grace', '0', 0],
      ['clockDrift', '0.5%', 0.005],
      ['clockDrift', '0%', 0],
      ['insecure', '1', true],
      ['insecure', 'false', false],
      ['maxSessions', '7', 7],
      ['listen', '[::1]:7420', { kind: 'tcp', host: '::1', port: 7_420 }],
      ['listen', 'localhost:0', { kind: 'tcp', host: 'localhost', port: 0 }],
      ['listen', 'unix:/run/holdfast.sock', { kind: 'unix', path: '/run/holdfast.sock' }],
      ['metricsListen', 'off', undefined],
    ];
    for (const [name, text, value] of cases) {
      it(`${flagOf(name)} ${text}`, () => {
        expect(settled(name, { [name]: text })).to.deep.equal(value);
      });
    }
  });

  describe('refuses, naming the setting, its value and what is allowed,', () => {
    const cases: readonly (readonly [OptionName, string, RegExp])[] = [
      ['minTtl', '5', /has no unit/],
      ['minTtl', '-5s', /is not a duration/],
      ['minTtl', '5 s', /is not a duration/],
      ['minTtl', '100.5ms', /is not a duration/],
      ['minTtl', '99ms', /is out of bounds/],
      ['maxTtl', '25h', /is out of bounds/],
      ['clockDrift', '0.01', /is not a percentage/],
      ['clockDrift', '11%', /is out of bounds/],
      ['maxSessions', '0', /is out of bounds/],
      ['maxSessions', '1e3', /is not a whole number/],
      ['maxSessions', '1.5', /is not a whole number/],
      ['logLevel', 'loud', /is not one of the choices/],
      ['store', 'memory', /is not one of the choices/],
      ['insecure', 'yes', /neither true nor false/],
      ['dataDir', '', /is not a path/],
      ['dataDir', 'x://y', /is an address and not a path/],
      ['tlsCert', '--redis-nodes=a=redis://h', /is an address and not a path/],
      ['listen', '7420', /is not an address/],
      ['listen', '::1:7420', /is not an address/],
      ['listen', '[localhost]:7420', /no IPv6 address/],
      ['listen', '127.0.0.1:65536', /port above 65535/],
      ['listen', 'unix:', /no socket path/],
      ['listen', `unix:/${'x'.repeat(107)}`, /more than 107 bytes/],
      ['metricsListen', 'unix:/run/metrics.sock', /Unix socket/],
    ];
    for (const [name, text, message] of cases) {
      it(`${flagOf(name)} ${text.slice(0, 40)}`, () => {
        const [problem, ...others] = problemsOf({ [name]: text });
        expect(others).to.deep.equal([]);
        expect(problem).to.include({ name, bound: OPTIONS[name].kind.bound });
        expect(problem?.setting).to.deep.equal({ text, source: 'flag' });
        expect(problem?.message).to.match(message);
      });
    }
  });

  describe('rejects the combination of', () => {
    const cases: readonly (readonly [string, Texts, OptionName, RegExp, RegExp])[] = [
      ['a minimum TTL above the maximum', { minTtl: '2m' }, 'minTtl', /greater than --max-ttl/, /at most 1m/],
      ['a default TTL above the maximum', { defaultTtl: '2m' }, 'defaultTtl', /not between/, /1s to 1m/],
      ['a default TTL below the minimum', { defaultTtl: '500ms' }, 'defaultTtl', /not between/, /1s to 1m/],
      ['a margin too large for short leases', { clockMargin: '101ms' }, 'clockMargin', /a tenth/, /at most 100ms/],
      ['a validity no short lease has', { minValidity: '501ms' }, 'minValidity', /half/, /at most 500ms/],
      ['an open address', { listen: '0.0.0.0:7420' }, 'listen', /other machines/, /--insecure/],
      ['an open IPv6 address', { listen: '[::]:7420' }, 'listen', /other machines/, /--insecure/],
      ['a name that may be anywhere', { listen: 'db.internal:7420' }, 'listen', /other machines/, /--insecure/],
      ['open metrics', { metricsListen: '0.0.0.0:7421' }, 'metricsListen', /other machines/, /--insecure/],
      [
        'an open address with encryption alone',
        { listen: '0.0.0.0:7420', ...PAIR },
        'listen',
        /without identity$/,
        /--tokens, --jwt-keys or --tls-client-ca/,
      ],
      [
        'an open address with tokens in plain text',
        { listen: '0.0.0.0:7420', tokens: 't', ...OPEN_TO_ALL },
        'listen',
        /without encryption$/,
        /--tls-cert/,
      ],
      [
        'optional certificates for an identity',
        { listen: '0.0.0.0:7420', ...PAIR, tlsClientCa: 'ca', tlsClientAuth: 'optional', ...OPEN_TO_ALL },
        'listen',
        /without identity$/,
        /--tokens/,
      ],
      ['a certificate without its key', { tlsCert: 'c' }, 'tlsCert', /cannot be used without --tls-key/, /--tls-key/],
      [
        'authorities without TLS',
        { tlsClientCa: 'ca', ...OPEN_TO_ALL },
        'tlsClientCa',
        /no effect without --tls-cert/,
        /--tls-cert/,
      ],
      ['client auth without authorities', { ...PAIR, tlsClientAuth: 'optional' }, 'tlsClientAuth', /no effect/, /-ca/],
      ['one address for both', { metricsListen: '127.0.0.1:7420' }, 'metricsListen', /too/, /another port/],
    ];
    for (const [title, flags, name, message, bound] of cases) {
      it(title, () => {
        const [problem, ...others] = problemsOf(flags);
        expect(others).to.deep.equal([]);
        expect(problem?.name).to.equal(name);
        expect(problem?.message).to.match(message);
        expect(problem?.bound).to.match(bound);
      });
    }

    it('but accepts loopback addresses and explicitly allowed public ones', () => {
      for (const listen of ['127.0.0.2:1', 'localhost:1', '[::1]:1', 'unix:/x']) {
        expect(problemsOf({ listen }), listen).to.deep.equal([]);
      }
      const open = { listen: '0.0.0.0:7420', metricsListen: '[::]:7421' };
      expect(problemsOf({ ...open, insecure: 'true' })).to.deep.equal([]);
      expect(problemsOf({ ...open, ...PAIR, tokens: 't', permissions: 'p' })).to.deep.equal([]);
      expect(problemsOf({ ...open, ...PAIR, tlsClientCa: 'ca', ...OPEN_TO_ALL })).to.deep.equal([]);
    });
  });

  it('reports all invalid settings at once, with their sources', () => {
    const report = problemReport(problemsOf({ minTtl: '5' }, { HOLDFAST_GRACE: 'long', HOLDFAST_LISTEN: '0.0.0.0:1' }));
    expect(report.split('\n')).to.deep.equal([
      'holdfast-server: 3 settings are wrong; nothing was started',
      '  --min-ttl: "5", from the flag --min-ttl, has no unit; write it like 500ms, 30s or 1m',
      '      allowed: 100ms to 24h',
      '  --grace: "long", from the variable HOLDFAST_GRACE, is not a duration; write it like 500ms, 30s or 1m',
      '      allowed: 0ms to 1h',
      '  --listen: "0.0.0.0:1", from the variable HOLDFAST_LISTEN, can be reached from other machines, ' +
        'without encryption and identity',
      '      allowed: a loopback address or a unix: socket; or add --tls-cert and --tls-key, and --tokens, --jwt-keys or --tls-client-ca; ' +
        'or --insecure if the network is trusted',
      '',
    ]);
  });

  for (const [what, text] of [
    ['a key', '-----BEGIN PRIVATE KEY-----\\ncanary'],
    ['a token', `hf_canary${'x'.repeat(37)}`],
  ] as const) {
    it(`never shows ${what} that was given for a file`, () => {
      const problems = problemsOf({ tokens: text, tlsKey: text, tlsCert: 'c' });
      expect(problems.map(({ name }) => name)).to.deep.equal(['tlsKey', 'tokens']);
      expect(problemReport(problems)).to.include('give the path of its file').and.not.include('canary');
      expect(problemReport(problemsOf({ listen: text }))).to.not.include('canary');
    });
  }

  it('escapes control characters and truncates long values', () => {
    const report = problemReport(problemsOf({ logLevel: `\u001b[2J${'x'.repeat(500)}` }));
    expect(report).to.include(String.raw`"\u001b[2Jxxx`);
    expect(report).to.not.include('\u001b');
    expect(report.length).to.be.below(400);
  });

  it('lists the effective settings, one per line', () => {
    const resolved = resolveSettings({ grace: '5s' }, { HOLDFAST_STORE: 'embedded' });
    if (!resolved.ok) throw new Error('unexpected');
    const lines = effectiveSettings(resolved.settings).trimEnd().split('\n');
    expect(lines).to.have.lengthOf(OPTION_NAMES.length);
    expect(lines.find((line) => line.startsWith('grace '))).to.match(/^grace +5s +the flag --grace$/);
    expect(lines.find((line) => line.startsWith('store '))).to.match(/^store +embedded +the variable HOLDFAST_STORE$/);
  });

  it('converts durations to milliseconds and percentages to fractions', () => {
    const resolved = resolveSettings({ clockDrift: '2%', grace: '1m', dataDir: '/data/../leases' }, {});
    if (!resolved.ok) throw new Error('unexpected');
    const config = serverConfig(resolved.values);
    expect(config.store).to.deep.equal({
      kind: 'embedded',
      directory: '/leases',
      defersFlush: false,
      isExposed: false,
      createsStore: false,
    });
    const { limits } = config.core;
    expect(rpcDefaults(limits)).to.deep.include(config.rpc);
    expect(config.core).to.deep.include({ clockRateDrift: 0.02, clockMarginMs: 5, minValidityShare: 0.1 });
    expect(limits).to.deep.include({ minTtlMs: 1_000, defaultTtlMs: 30_000, maxTtlMs: 60_000 });
    expect(limits).to.deep.include({ graceMs: 60_000, maxMessageBytes: 65_536 });
  });
});
