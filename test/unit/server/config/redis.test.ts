import { expect } from 'chai';
import { readCommandLine } from '../../../../server/src/config/command-line.js';
import { effectiveSettings, problemReport } from '../../../../server/src/config/report.js';
import { resolveSettings } from '../../../../server/src/config/resolve.js';
import { serverConfig } from '../../../../server/src/config/server-config.js';
import { canonicalSettings, settingsHash } from '../../../../server/src/store/redlock/open-redlock-store.js';

type Texts = Parameters<typeof resolveSettings>[0];

const FIVE = [1, 2, 3, 4, 5].map((n) => `redis-${n}=redis://10.0.0.${n}`).join(',');
const SECRET = 'tops3cret';

const redlock = (texts: Texts = {}): Texts => ({ store: 'redlock', redisNodes: FIVE, ...texts });

function reportOf(texts: Texts, environment: Readonly<Record<string, string>> = {}): string {
  const resolved = resolveSettings(texts, environment);
  return resolved.ok ? '' : problemReport(resolved.problems);
}

function nodesOf(redisNodes: string) {
  const resolved = resolveSettings({ store: 'redlock', redisNodes }, {});
  if (!resolved.ok) throw new Error(problemReport(resolved.problems));
  return resolved.values.redisNodes;
}

describe('settings of the redlock store', () => {
  it('are converted to the store configuration', () => {
    const resolved = resolveSettings(redlock({ redisWindow: '2s', redisCluster: 'east' }), {});
    if (!resolved.ok) throw new Error(problemReport(resolved.problems));
    const { store } = serverConfig(resolved.values);
    expect(store).to.deep.include({
      kind: 'redlock',
      clusterId: 'east',
      keyTemplate: 'holdfast:{ns}:lock:{name}',
      foreignMaxTtlMs: 0,
      windowMs: 2_000,
      nodeDeadlineMs: 300,
      tls: { ca: undefined, cert: undefined, key: undefined },
    });
    expect(store).to.have.property('nodes').with.lengthOf(5);
  });

  it('include node addresses and credentials', () => {
    const place = (host: string, port: number, encrypted = false) => ({ host, port, encrypted });
    const nobody = { username: undefined, password: undefined };
    const nodes = nodesOf('a=redis://db:7000/3, b=rediss://:p%40ss@[::1] ,c=redis://User:x@Host:1/');
    expect(nodes.map(({ id }) => id)).to.deep.equal(['a', 'b', 'c']);
    expect(nodes.map(({ address }) => address)).to.deep.equal([
      { endpoint: place('db', 7_000), ...nobody, database: 3, shown: 'redis://db:7000/3' },
      { endpoint: place('::1', 6_379, true), ...nobody, password: 'p@ss', database: 0, shown: 'rediss://[::1]:6379' },
      { endpoint: place('host', 1), username: 'User', password: 'x', database: 0, shown: 'redis://host:1' },
    ]);
    expect(nodesOf('only=redis://127.0.0.1')).to.have.length(1);
    const [named] = nodesOf('a=rediss://10.0.0.1/?server-name=cache.example');
    expect(named?.address).to.deep.include({ shown: 'rediss://10.0.0.1:6379' });
    expect(named?.address.endpoint).to.deep.equal({ ...place('10.0.0.1', 6_379, true), serverName: 'cache.example' });
  });

  describe('refuse', () => {
    const cases: readonly (readonly [string, Texts, RegExp])[] = [
      ['no nodes', { store: 'redlock' }, /--redis-nodes: "none", from the default, names no node/],
      ['two nodes', redlock({ redisNodes: 'a=redis://x,b=redis://y' }), /two nodes: a majority of two is both/],
      [
        'ten nodes',
        redlock({ redisNodes: Array.from({ length: 10 }, (_, n) => `n${n}=redis://h${n}`).join() }),
        /10 nodes/,
      ],
      ['an id twice', redlock({ redisNodes: 'a=redis://x,b=redis://y,a=redis://z' }), /number 3 has the id a/],
      [
        'an address twice',
        redlock({ redisNodes: 'a=redis://x,b=redis://y,c=redis://X:6379/1' }),
        /number 3 has the address of a/,
      ],
      ['an address without an id', redlock({ redisNodes: 'redis://x' }), /number 1 has no id/],
      ['an id in capitals', redlock({ redisNodes: 'A=redis://x' }), /number 1 has an id that is not/],
      ['another protocol', redlock({ redisNodes: 'a=http://x' }), /no redis:\/\/ or rediss:\/\/ address/],
      ['an invalid port', redlock({ redisNodes: 'a=redis://x:99999' }), /not a valid URL/],
      ['an invalid database', redlock({ redisNodes: 'a=redis://x/first' }), /database that is not a number/],
      ['a query', redlock({ redisNodes: 'a=rediss://x/1?ssl_cert_reqs=none' }), /always verified \(see --redis-ca/],
      ['a ? in a password', redlock({ redisNodes: 'a=redis://me:12?34@x' }), /percent-encode \? and # in a password/],
      ['a user without a password', redlock({ redisNodes: 'a=redis://me@x' }), /user without a password/],
      ['a template without a name', redlock({ redisKeyTemplate: 'x:{ns}' }), /does not contain \{name\}/],
      ['a template with two names', redlock({ redisKeyTemplate: '{name}{name}' }), /\{name\} more than once/],
      ['a template with two namespaces', redlock({ redisKeyTemplate: '{ns}{ns}{name}' }), /\{ns\} more than once/],
      ['a template the wrong way round', redlock({ redisKeyTemplate: '{name}:{ns}' }), /\{ns\}, some text, and then/],
      [
        'a template whose namespace has no clear end',
        redlock({ redisKeyTemplate: '{ns}a{name}' }),
        /right after \{ns\}/,
      ],
      ['a template with nothing between', redlock({ redisKeyTemplate: '{ns}{name}' }), /\{ns\}, some text, and then/],
      [
        'a template with a misspelling',
        redlock({ redisKeyTemplate: '{nmae}:{name}' }),
        /\{nmae\}, which is not a known placeholder/,
      ],
      ['a template with a control character', redlock({ redisKeyTemplate: 'a\u0000{name}' }), /control character/],
      ['a cluster with a space', redlock({ redisCluster: 'a b' }), /is not an id/],
      ['a window shorter than two calls', redlock({ redisWindow: '500ms' }), /less than twice --redis-node-deadline/],
      [
        'a foreign TTL without shared keys',
        redlock({ redisForeignMaxTtl: '1m' }),
        /the keys are not shared with other libraries/,
      ],
      ['a CA for plain connections', redlock({ redisCa: '/ca.pem' }), /no node of --redis-nodes has a rediss:/],
      [
        'a certificate without its key',
        redlock({ redisNodes: 'a=rediss://x', redisCert: '/cert.pem' }),
        /--redis-cert: .* cannot be used without --redis-key/,
      ],
      [
        'a key without its certificate',
        redlock({ redisNodes: 'a=rediss://x', redisKey: '/key.pem' }),
        /--redis-key: .* cannot be used without --redis-cert/,
      ],
      ['nodes with another store', { redisNodes: FIVE }, /has no effect with --store embedded/],
      ['a window with another store', { redisWindow: '5s' }, /--redis-window: .* has no effect with --store embedded/],
    ];
    for (const [title, texts, message] of cases) {
      it(title, () => {
        const report = reportOf(texts);
        expect(report).to.match(message);
        expect(report).to.include('1 setting is wrong');
      });
    }
  });

  it('accept foreign clients where keys are shared', () => {
    expect(reportOf(redlock({ redisKeyTemplate: '{name}', redisForeignMaxTtl: '5m' }))).to.equal('');
  });

  describe('never show a password:', () => {
    for (const entry of [
      `a=redis://:${SECRET}@x:99999`,
      `a=redis://u:${SECRET}`,
      `a=redis://u:${SECRET}@`,
      `a=redis://u:x${SECRET},x@h`,
      `a=redis://u:x@${SECRET}@h:x`,
      `a=redis://u:${SECRET}#x@h`,
      `a=redis://u:${SECRET}?@h`,
      `a=redis://u:%${SECRET}@h`,
      `a=redis://u:${SECRET}@h/x`,
      `a=u:${SECRET}@h`,
      `redis://u:${SECRET}@h`,
      `${SECRET}=redis://h:x`,
    ]) {
      it(`${entry}, as a flag and as a variable`, () => {
        for (const report of [
          reportOf({ store: 'redlock', redisNodes: entry }),
          reportOf({}, { HOLDFAST_STORE: 'redlock', HOLDFAST_REDIS_NODES: entry }),
        ]) {
          expect(report).to.include('--redis-nodes');
          expect(report).to.not.include(SECRET);
        }
      });
    }

    it('when a flag without a value consumes the node list', () => {
      const report = reportOf({ grace: `--redis-nodes=a=redis://u:${SECRET}@x` });
      expect(report).to.include('--grace: "--redis-nodes=a=redis://***@x"');
    });

    it('when it is passed to an unknown flag', () => {
      for (const dashes of ['-', '--']) {
        const line = readCommandLine([`${dashes}redis-node=a=redis://u:${SECRET}@x`], '1.2.3');
        expect(line).to.include({ kind: 'misused' });
        expect(JSON.stringify(line)).to.include(`${dashes}redis-node`).and.to.not.include(SECRET);
      }
    });

    it('when a comma makes part of it look like a host or a port', () => {
      for (const login of [':p@zebra,quagga', 'user:54321,quagga']) {
        const report = reportOf({ store: 'redlock' }, { HOLDFAST_REDIS_NODES: `a=redis://${login}@x` });
        expect(report)
          .to.include('cannot be read')
          .and.to.not.match(/zebra|54321|quagga/);
      }
    });

    it('when the node list is valid, even if another setting conflicts with it', () => {
      const nodes = `a=redis://:${SECRET}@x,b=redis://u:${SECRET}@y:1/2,c=redis://z`;
      const environment = { HOLDFAST_STORE: 'redlock', HOLDFAST_REDIS_NODES: nodes };
      const resolved = resolveSettings({}, environment);
      if (!resolved.ok) throw new Error(problemReport(resolved.problems));
      const shown = effectiveSettings(resolved.settings);
      expect(shown).to.include('a=redis://:***@x:6379,b=redis://u:***@y:1/2,c=redis://z:6379 ');
      expect(shown).to.not.include(SECRET);
      expect(reportOf({ store: 'embedded' }, environment))
        .to.include('has no effect')
        .and.to.not.include(SECRET);
    });
  });
});

describe('the cluster configuration', () => {
  const terms = {
    clusterId: 'default',
    nodeIds: ['redis-1', 'redis-2', 'redis-3'],
    windowMs: 5_000,
    clockRateDrift: 0.01,
    keyTemplate: 'holdfast:{ns}:lock:{name}',
  };

  it('has a stable text and hash, which other versions compare', () => {
    expect(canonicalSettings(terms)).to.equal(
      '[["cluster","default"],["nodes",3,"redis-1","redis-2","redis-3"],["window_ms",5000],' +
        '["clock_drift_ppm",10000],["key_template","holdfast:{ns}:lock:{name}"]]',
    );
    expect(settingsHash(terms)).to.equal('35af040a2ae4b1d7');
  });

  it('does not depend on the order of the nodes', () => {
    expect(settingsHash({ ...terms, nodeIds: ['redis-3', 'redis-1', 'redis-2'] })).to.equal(settingsHash(terms));
  });

  for (const differs of [
    { clusterId: 'other' },
    { nodeIds: ['redis-1', 'redis-2', 'redis-4'] },
    { nodeIds: ['redis-1', 'redis-2', 'redis-3', 'redis-4', 'redis-5'] },
    { windowMs: 5_001 },
    { clockRateDrift: 0.02 },
    { keyTemplate: '{name}' },
  ]) {
    it(`differs by ${Object.keys(differs)[0]}`, () => {
      expect(settingsHash({ ...terms, ...differs })).to.not.equal(settingsHash(terms));
    });
  }
});

describe('settings of a Redis group', () => {
  const group = (texts: Texts = {}): Texts => ({
    store: 'redlock',
    redisSentinels: 'a,b,c',
    redisSentinelGroup: 'main',
    ...texts,
  });

  function resolved(texts: Texts) {
    const outcome = resolveSettings(group(texts), {});
    if (!outcome.ok) throw new Error(problemReport(outcome.problems));
    const { store } = serverConfig(outcome.values);
    if (store.kind !== 'redlock') throw new Error('another store');
    return { store, shown: effectiveSettings(outcome.settings) };
  }

  it('identify a Sentinel by its host and port, unless it has an id', () => {
    const { store, shown } = resolved({ redisSentinels: `S1,rediss://me:${SECRET}@[::1]:5000,third=:${SECRET}@s3:1` });
    expect(store.group?.sentinels.map(({ id }) => id)).to.deep.equal(['s1:26379', '[::1]:5000', 'third']);
    expect(store.group?.sentinels[2]?.address).to.include({ password: SECRET, shown: 'redis://s3:1' });
    expect(shown).to.include('redis://s1:26379,rediss://me:***@[::1]:5000,third=redis://:***@s3:1');
  });

  it("take the login, database and TLS from the group's URL, which do not change its recorded address", () => {
    const { store, shown } = resolved({ redisSentinelGroup: `rediss://me:${SECRET}@My_Main/2`, redisCa: '/ca.pem' });
    const [node] = store.nodes;
    expect([store.group?.name, node?.id]).to.deep.equal(['My_Main', 'My_Main']);
    expect(node?.address).to.include({ username: 'me', password: SECRET, database: 2 });
    expect(node?.address.endpoint.encrypted).to.equal(true);
    expect(node?.address.shown).to.equal(resolved({ redisSentinelGroup: 'My_Main' }).store.nodes[0]?.address.shown);
    expect(shown).to.include('rediss://me:***@My_Main/2');
  });

  for (const [what, texts, message] of [
    ['two Sentinels', { redisSentinels: `:${SECRET}@a,b` }, /fewer than three Sentinels/],
    ['a Sentinel twice', { redisSentinels: 'a,b,rediss://A:26379' }, /names a Sentinel twice: number 3/],
    ['a Sentinel under two ids', { redisSentinels: 'x=a,y=b,z=a' }, /number 3 has the address of x/],
    ['a database at a Sentinel', { redisSentinels: 'a/1,b,c' }, /belongs in --redis-sentinel-group/],
    ['a comma in a password', { redisSentinels: `me:1,${SECRET}@a,b,c` }, /user without a password/],
    ['Sentinels without a group', { redisSentinelGroup: 'none' }, /cannot be used without --redis-sentinel-group/],
    ['a group without Sentinels', { redisSentinels: 'none' }, /cannot be used without --redis-sentinels/],
    ['two groups', { redisSentinelGroup: 'a,b' }, /more than one group/],
    ['a group with a port', { redisSentinelGroup: `:${SECRET}@main:6379` }, /has a port/],
    ['a group beside nodes', { redisNodes: 'a=redis://x' }, /--redis-nodes: .* cannot be used with --redis-sentinels/],
    ['shared keys', { redisKeyTemplate: '{name}' }, /a group cannot share its keys/],
    ['a CA for plain Sentinels', { redisSentinelCa: '/ca.pem' }, /no node of --redis-sentinels has a rediss:/],
    [
      'a certificate without its key',
      { redisSentinels: 'rediss://a,b,c', redisSentinelCert: '/cert.pem' },
      /cannot be used without --redis-sentinel-key/,
    ],
  ] as const) {
    it(`refuse ${what}`, () => {
      expect(reportOf(group(texts)))
        .to.match(message)
        .and.not.include(SECRET);
    });
  }
});
