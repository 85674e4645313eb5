import { expect } from 'chai';
import { CertificateAuthority, type Issued } from '#support/certificate-authority.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';
import { defaults } from '#support/postgres/postgres-stores.js';
import type { PostgresTls } from '../../../server/src/store/postgres/connection/address.js';
import { onConnection } from '../../../server/src/store/postgres/schema/manual-migration.js';

/** Trusts the tests' own connections, and requires a matching client certificate from the server's role. */
const HBA = ['local all all trust', 'hostssl all holdfast all cert', 'host all postgres all trust', ''].join('\n');

describe('a database that requires mTLS', () => {
  let authority: CertificateAuthority;
  let stranger: CertificateAuthority;
  let mine: Issued;
  let server: PostgresServer;

  before(async () => {
    authority = new CertificateAuthority();
    stranger = new CertificateAuthority('stranger');
    mine = authority.issue('holdfast');
    const { cert, key } = authority.issue('database').pem;
    const files = { 'server.pem': cert, 'server.key': key, 'ca.pem': authority.pem, hba: HBA };
    const ssl = ['ssl=on', 'ssl_cert_file=../server.pem', 'ssl_key_file=../server.key', 'ssl_ca_file=../ca.pem'];
    server = await PostgresServer.start({
      files,
      settings: [...ssl, 'hba_file=hba', 'listen_addresses=127.0.0.1,127.0.0.2'],
    });
    const admin = await server.client();
    await admin.query('create role holdfast login');
    await admin.query('create database holdfast owner holdfast');
    await admin.end();
  });
  after(async () => {
    authority.remove();
    stranger.remove();
    await server.stop();
  });

  const probe = (host: string, tls: Partial<PostgresTls>) => {
    const hosts = [{ host, port: server.port }];
    const login = { user: 'holdfast', password: undefined, database: 'holdfast' };
    const address = { hosts, ...login, tls: { mode: 'prefer' as const, ca: undefined, ...mine.pem, ...tls } };
    return onConnection({ ...defaults(server.url()), address }, async (_, facts) => facts).then(
      ({ version }) => version,
      (error: Error) => error.message,
    );
  };

  it('accepts a client certificate, and is verified according to sslmode', async () => {
    const { pem: ca } = authority;
    expect(await probe('localhost', {})).to.match(/^postgres \d/);
    expect(await probe('localhost', { mode: 'verify-full', ca })).to.match(/^postgres \d/);
    expect(await probe('127.0.0.1', { mode: 'require' })).to.match(/^postgres \d/);
  });

  it('is rejected for an untrusted CA or a wrong host name', async () => {
    expect(await probe('localhost', { mode: 'verify-ca', ca: stranger.pem })).to.include('certificate');
    expect(await probe('localhost', { mode: 'verify-full' })).to.include('certificate');
    expect(await probe('127.0.0.2', { mode: 'verify-full', ca: authority.pem })).to.include('127.0.0.2');
    expect(await probe('127.0.0.2', { mode: 'verify-ca', ca: authority.pem })).to.match(/^postgres \d/);
  });

  it('refuses a client without a certificate', async () => {
    expect(await probe('localhost', { mode: 'disable' })).to.include('no pg_hba.conf entry');
    expect(await probe('localhost', { cert: undefined, key: undefined })).to.include('certificate');
  });
});
