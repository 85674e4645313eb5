import { expect } from 'chai';
import { resolveSettings } from '../../../../server/src/config/resolve.js';
import { serverConfig } from '../../../../server/src/config/server-config.js';

/** Returns the parsed connection string, or its error. */
function read(postgresUrl: string) {
  const resolved = resolveSettings({ store: 'postgres', postgresUrl }, {});
  if (!resolved.ok) return resolved.problems.map(({ message }) => message).join();
  const { store } = serverConfig(resolved.values);
  return store.kind === 'postgres' ? store.database : undefined;
}

describe('--postgres-url', () => {
  it('is read as libpq reads it', () => {
    expect(read(' postgres://me:a%40b@db-1:5433,[::1],db-3/app ')).to.deep.include({
      hosts: [
        { host: 'db-1', port: 5_433 },
        { host: '::1', port: 5_432 },
        { host: 'db-3', port: 5_432 },
      ],
      user: 'me',
      password: 'a@b',
      database: 'app',
      shown: 'postgres://db-1:5433,[::1]:5432,db-3:5432/app',
    });
    expect(read('postgresql://')).to.include({ user: undefined, shown: 'postgres://localhost:5432' });
    const socket = { hosts: [{ host: '/run/postgresql', port: 6_432 }], user: 'me', database: 'app' };
    expect(read('postgres:///app?host=/run/postgresql&port=6432&user=me')).to.deep.include(socket);
    expect(read('postgres://me@%2Frun%2Fpostgresql:6432/app')).to.deep.include(socket);
  });

  it('verifies the server certificate when a CA is given', () => {
    const modeOf = (query: string) => (read(`postgres://db/app?${query}`) as { tls: { mode: string } }).tls.mode;
    expect(modeOf('')).to.equal('prefer');
    expect(modeOf('sslmode=require')).to.equal('require');
    expect(modeOf('sslmode=require&sslrootcert=ca.pem')).to.equal('verify-ca');
    expect(modeOf('sslrootcert=ca.pem')).to.equal('verify-full');
  });

  for (const [url, problem] of [
    ['db.internal', 'is not a PostgreSQL connection string'],
    ['mysql://db/app', 'is not a PostgreSQL connection string'],
    ['postgres://me:a#b@db/app', 'percent-encode'],
    ['postgres://me:%zz@db/app', 'a % that is not a valid escape'],
    ['postgres://db:0/app', 'a port that is not 1 to 65535'],
    ['postgres://db:99999/app', 'a port that is not 1 to 65535'],
    ['postgres://d b/app', 'a host that cannot be read'],
    ['postgres://db/app?sslmode=full', 'sslmode that is not one of'],
    ['postgres://db/app?sslcert=a.pem', 'only one of sslcert and sslkey'],
    ['postgres://db/app?sslmod=x', 'the parameter sslmod'],
    ['postgres://db/app?sslmode=', 'sslmode that is not one of'],
    ['postgres://db/app?gssencmode=require', 'gssencmode that is not one of'],
    ['postgres://db/app?sslmode=require&sslrootcert=system', 'needs sslmode=verify-full'],
    ['postgres://db/app?sslcrl=crl.pem', 'needs sslmode=verify-ca'],
    ['postgres://db/app?sslmode=verify-ca', 'has sslmode=verify-ca without sslrootcert'],
    ['service=production', 'not supported'],
    ["host=db password='a", 'single quotes'],
    ['none', 'names no database'],
  ] as const) {
    it(`refuses ${url}`, () => {
      expect(read(url)).to.include(problem);
    });
  }

  it('is never shown with its password', () => {
    const texts = [
      'postgres://me:hidden@db/app',
      'postgres://db/app?password=hidden',
      'postgres://me:hidden@d b/app',
      'postgres://me:1?hidden@db/app',
      'postgres://me:1/hidden@db/app',
      'postgres://me:a@hidden/b@db/app',
      'postgres://db/app?password=a&hidden',
      'postgres://db/app&password=hidden',
      'host=db password=a hidden=b',
      'dbname= password=hidden',
    ];
    for (const postgresUrl of texts) {
      const resolved = resolveSettings({ store: 'postgres', postgresUrl }, {});
      expect(JSON.stringify(resolved.ok ? resolved.settings : resolved.problems)).to.not.include('hidden');
    }
  });
});

describe('--postgres-trusted-failover', () => {
  it('is refused without the declaration that it trusts', () => {
    const given = { store: 'postgres', postgresUrl: 'postgres://me@db/app', postgresTrustedFailover: 'true' };
    const alone = resolveSettings(given, {});
    expect(alone.ok ? '' : alone.problems[0]?.message).to.equal('has no effect without --postgres-lossless-failover');
    expect(resolveSettings({ ...given, postgresLosslessFailover: 'true' }, {}).ok).to.equal(true);
  });
});
