import { writeFileSync } from 'node:fs';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { readCommandLine } from '../../../../../client/src/cli/args/command-line.js';
import { UsageError } from '../../../../../client/src/cli/args/usage-error.js';

describe('CLI TLS and authentication flags', () => {
  let authority: CertificateAuthority;
  let tokenFile: string;
  before(() => {
    authority = new CertificateAuthority();
    tokenFile = authority.path('invoicer.token');
    writeFileSync(tokenFile, 'hf_first\n');
  });
  after(() => authority.remove());

  /** Resolves the current credentials. */
  async function shown(args: readonly string[], environment: Readonly<Record<string, string>> = {}) {
    const line = readCommandLine(['ls', ...args], environment, '1.2.3');
    if (line.kind !== 'action') throw new Error(line.kind);
    const { tls, token } = line.options.access;
    return {
      tls: typeof tls === 'function' ? await tls() : tls,
      token: typeof token === 'function' ? await token() : token,
      again: async () => (typeof token === 'function' ? token() : undefined),
    };
  }

  it('come from flags or variables, and reread files for each connection', async () => {
    const byFlags = await shown(['--ca', authority.file, '--access-token-file', tokenFile]);
    const variables = { HOLDFAST_CA: authority.file, HOLDFAST_ACCESS_TOKEN_FILE: tokenFile };
    for (const { tls, token, again } of [byFlags, await shown([], variables)]) {
      expect(tls).to.deep.include({ ca: authority.pem, cert: undefined });
      expect(token).to.equal('hf_first\n');
      writeFileSync(tokenFile, 'hf_second\n');
      expect(await again()).to.equal('hf_second\n');
      writeFileSync(tokenFile, 'hf_first\n');
    }
  });

  it('take one token source, prefer flags and ignore the fencing token variable', async () => {
    const variables = { HOLDFAST_ACCESS_TOKEN: 'hf_variable', HOLDFAST_TOKEN: '17' };
    expect((await shown([], variables)).token).to.equal('hf_variable');
    expect((await shown(['--access-token-file', tokenFile], variables)).token).to.equal('hf_first\n');
    expect((await shown([], { HOLDFAST_TOKEN: '17' })).token).to.equal(undefined);
    const both = { ...variables, HOLDFAST_ACCESS_TOKEN_FILE: tokenFile };
    await shown([], both).then(
      () => expect.fail('taken'),
      (error: Error) => expect(error.message).to.match(/^give HOLDFAST_ACCESS_TOKEN or HOLDFAST_ACCESS_TOKEN_FILE, /),
    );
  });

  it('enable TLS on request or with certificates, unless it is disabled', async () => {
    expect((await shown(['--tls'])).tls).to.include({ ca: undefined });
    expect((await shown([], { HOLDFAST_TLS: 'TRUE' })).tls).to.include({ ca: undefined });
    expect((await shown(['--no-tls'], { HOLDFAST_TLS: '1' })).tls).to.equal(false);
    expect((await shown([])).tls).to.equal(undefined);
  });

  it('report an empty token file', () => {
    writeFileSync(authority.path('empty.token'), '\n');
    const read = () => readCommandLine(['ls'], { HOLDFAST_ACCESS_TOKEN_FILE: authority.path('empty.token') }, '1.2.3');
    expect(read).to.throw(UsageError, 'empty token file: the file of HOLDFAST_ACCESS_TOKEN_FILE');
  });

  it('name the flag or variable of an unreadable file without revealing its value', () => {
    for (const [args, environment, source] of [
      [['--access-token-file', 'hf_canary'], {}, '--access-token-file'],
      [[], { HOLDFAST_CLIENT_KEY: '-----BEGIN canary' }, 'HOLDFAST_CLIENT_KEY'],
    ] as const) {
      const message = `the file of ${source} cannot be read (ENOENT); give its path`;
      expect(() => readCommandLine(['ls', ...args], environment, '1.2.3')).to.throw(UsageError, message);
    }
  });
});
