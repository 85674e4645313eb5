import { expect } from 'chai';
import { reconnectDelayMs } from '../../../../../../server/src/core/time/backoff.js';
import { nodeFault } from '../../../../../../server/src/store/redlock/node/node-fault.js';
import { inspect } from '../../../../../../server/src/store/redlock/node/node-info.js';
import { lockPattern } from '../../../../../../server/src/store/redlock/node/node-keys.js';
import {
  luaString,
  scriptBeginning,
  scriptTexts,
} from '../../../../../../server/src/store/redlock/node/scripts/script-texts.js';

describe('a Redis INFO reply', () => {
  const good = {
    redis_version: '7.0.15',
    redis_mode: 'standalone',
    run_id: 'a'.repeat(40),
    master_replid: 'b'.repeat(40),
    role: 'master',
    maxmemory_policy: 'noeviction',
    loading: '0',
    evicted_keys: '12',
  };
  const info = (fields: object): string =>
    `# Server\r\n${Object.entries(fields)
      .map(([name, value]) => `${name}:${value}\r\n`)
      .join('')}`;

  it('is parsed into the node’s facts', () => {
    expect(inspect(info(good))).to.deep.equal({
      kind: 'fit',
      facts: {
        identity: 'a'.repeat(40),
        promotion: '',
        version: 'redis 7.0.15',
        evictedKeys: 12,
        isFull: false,
        hasReplicas: false,
      },
    });
    const { redis_mode, ...others } = good;
    const valkey = { ...others, redis_version: '7.2.4', valkey_version: '8.0.1', server_mode: redis_mode };
    expect(inspect(info(valkey))).to.deep.nested.include({ 'facts.version': 'valkey 8.0.1' });
    const promoted = inspect(info({ ...good, master_replid2: 'c'.repeat(40) }));
    expect(promoted).to.deep.nested.include({ 'facts.promotion': 'c'.repeat(40) });
    const memory = { maxmemory: '1000', used_memory: '1500', mem_not_counted_for_evict: '400' };
    expect(inspect(info({ ...good, ...memory }))).to.deep.nested.include({ 'facts.isFull': true });
    expect(inspect(info({ ...good, ...memory, mem_not_counted_for_evict: '500' }))).to.deep.nested.include({
      'facts.isFull': false,
    });
  });

  for (const [change, kind, message] of [
    [{ loading: '1' }, 'loading', 'is still loading its data'],
    [{ run_id: '' }, 'unsuitable', 'does not report run_id and master_replid in INFO'],
    [{ redis_mode: 'cluster' }, 'unsuitable', 'runs in cluster mode, not standalone'],
    [
      { redis_mode: 'sentinel' },
      'unsuitable',
      'is a Redis Sentinel, which stores no data; list it in --redis-sentinels instead',
    ],
    [{ redis_version: '6.2.14' }, 'unsuitable', 'is redis 6.2.14; it must be Redis 7.0 or Valkey'],
    [{ role: 'slave' }, 'read_only', 'is a replica'],
    [{ maxmemory_policy: 'allkeys-lru' }, 'unsuitable', 'has the eviction policy allkeys-lru; it must be noeviction'],
    [{ redis_mode: 'sesame' }, 'unsuitable', 'runs in another mode, not standalone'],
    [{ redis_version: 'sesame' }, 'unsuitable', 'is redis (unknown); it must be Redis 7.0 or Valkey'],
    [
      { maxmemory_policy: 'volatile-lru', connected_slaves: '1' },
      'unsuitable',
      'has the eviction policy volatile-lru; it must be noeviction; it also has a replica, which is unsafe if it is the only node in --redis-nodes',
    ],
    [{ maxmemory_policy: '' }, 'unsuitable', 'has the eviction policy (unknown); it must be noeviction'],
  ] as const) {
    it(`is rejected: ${message}`, () => {
      expect(inspect(info({ ...good, ...change }))).to.deep.equal({ kind: 'unfit', fault: { kind, message } });
    });
  }
});

describe('an error of a Redis node', () => {
  for (const [text, kind] of [
    ['WRONGPASS invalid username-password pair or user is disabled.', 'refused_password'],
    ['NOAUTH Authentication required.', 'refused_password'],
    ["NOPERM this user has no permissions to run the 'script|load' command", 'no_permission'],
    ["READONLY You can't write against a read only replica.", 'read_only'],
    ['LOADING Redis is loading the dataset in memory', 'loading'],
    ['MISCONF Redis is configured to save RDB snapshots', 'cannot_persist'],
    ['NOSCRIPT No matching script.', 'unverified'],
    ['BUSY Redis is busy running a script.', 'overloaded'],
    ['ERR max number of clients reached', 'overloaded'],
    ['ERR anything else', 'error'],
    ["ERR unknown command 'auth', with args beginning with: 'sesame' ", 'unsuitable'],
    ['SESAME is no password of mine', 'error'],
  ] as const) {
    it(`is classified without echoing the node’s text: ${text}`, () => {
      const { kind: actual, message } = nodeFault(new Error(text));
      expect(actual).to.equal(kind);
      expect(message).not.to.match(/sesame/i);
    });
  }

  // The error texts of Redis 7.0, and of Redis 7.2 or later and Valkey.
  for (const [text, what] of [
    ["ERR The user executing the script can't run this command or subcommand", ''],
    ["ERR The user executing the script can't access at least one of the keys mentioned", 'the keys of Holdfast'],
    ["ERR ACL failure in script: User u has no permissions to run the 'publish' command", 'the command publish'],
    [
      'ERR ACL failure in script: No permissions to access a key script: 88c9, on @user_script:1.',
      'the keys of Holdfast',
    ],
    ['ERR ACL failure in script: No permissions to access a channel', 'the channel of Holdfast'],
    ["NOPERM User u has no permissions to run the 'script|load' command", 'the command script load'],
  ] as const) {
    it(`names the missing permission ${what}`, () => {
      const message = `denies this user a required permission${what && `: the ACL must allow ${what}`}`;
      expect(nodeFault(new Error(text))).to.deep.equal({ kind: 'no_permission', message });
    });
  }

  it('names --redis-cert for a TLS alert about the client certificate', () => {
    for (const alert of [
      'TLSV13_ALERT_CERTIFICATE_REQUIRED',
      'SSLV3_ALERT_HANDSHAKE_FAILURE',
      'SSL/TLS_ALERT_HANDSHAKE_FAILURE',
      'TLSV1_ALERT_UNKNOWN_CA',
      'SSLV3_ALERT_CERTIFICATE_EXPIRED',
    ]) {
      const { message } = nodeFault(Object.assign(new Error('alert'), { code: `ERR_SSL_${alert}` }));
      expect(message).to.contain('--redis-cert').and.not.contain('ERR_SSL');
    }
  });

  it('gets a readable message for a socket error code', () => {
    const refused = Object.assign(new Error('connect ECONNREFUSED 127.0.0.1:1'), { code: 'ECONNREFUSED' });
    expect(nodeFault(refused)).to.deep.equal({ kind: 'unreachable', message: 'refused the connection' });
    expect(nodeFault('what?').kind).to.equal('error');
  });
});

describe('waiting before the next connection', () => {
  it('doubles up to five seconds, jittered by half', () => {
    const most = [0, 1, 2, 3, 4, 5, 6, 7, 8, 1_000].map((failures) => reconnectDelayMs(failures, { unit: () => 1 }));
    expect(most).to.deep.equal([50, 100, 200, 400, 800, 1_600, 3_200, 5_000, 5_000, 5_000]);
    expect(reconnectDelayMs(2, { unit: () => 0 })).to.equal(100);
  });
});

describe('the text of a script', () => {
  const constants = {
    identity: 'run',
    database: 0,
    clusterId: "it's\\main",
    configuration: 'c0ffee/1',
    windowMs: 5_000,
    ballotMs: 600_000,
    stampTtlMs: 300_000,
    sharedKeys: false,
    lockPattern: 'holdfast:*:lock:*',
  };

  it('quotes any string', () => {
    expect(luaString('a\u0000b')).to.equal("'a\\000b'");
    expect(luaString("it's \\ é")).to.equal("'it\\039s \\092 \\195\\169'");
  });

  it('differs for each process, cluster and setting', () => {
    const text = scriptBeginning(constants);
    expect(text).to.contain('wire version 3');
    for (const change of [
      { identity: 'other' },
      { clusterId: 'other' },
      { database: 1 },
      { configuration: 'c0ffee/2' },
      { windowMs: 6_000 },
      { ballotMs: 1 },
      { stampTtlMs: 1 },
      { sharedKeys: true },
      { lockPattern: '*' },
    ]) {
      expect(scriptBeginning({ ...constants, ...change }), JSON.stringify(change)).not.to.equal(text);
    }
  });

  it('exists once for each operation and control command', () => {
    const names = scriptTexts(constants).map(([name]) => name);
    expect(new Set(names).size).to.equal(names.length);
    expect(names).to.have.length(19);
  });

  it('escapes glob characters in the key template', () => {
    expect(lockPattern('holdfast:{ns}:lock:{name}')).to.equal('holdfast:*:lock:*');
    expect(lockPattern('a[b]*?{name}')).to.equal('a\\[b\\]\\*\\?*');
  });
});
