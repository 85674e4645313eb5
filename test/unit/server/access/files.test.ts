import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { CertificateAuthority, type Issued } from '#support/certificate-authority.js';
import { type Certificates, certificatePaths, readCertificates } from '../../../../server/src/access/certificates.js';
import {
  formatRule,
  narrowPermissions,
  Permissions,
  type Rule,
  readPermissions,
} from '../../../../server/src/access/permissions.js';
import { makeToken, narrowTokens, readTokens, tokenHash } from '../../../../server/src/access/tokens.js';
import { WatchedFiles } from '../../../../server/src/access/watched-files.js';

/** A manual clock that triggers one poll at a time and reports its completion. */
class Looks {
  #next: (() => void) | undefined;
  #waiting: (() => void) | undefined;

  after(_: number, callback: () => void): { cancel(): void } {
    this.#next = callback;
    this.#waiting?.();
    return { cancel: () => undefined };
  }

  async poll(): Promise<void> {
    const looked = new Promise<void>((resolve) => {
      this.#waiting = resolve;
    });
    this.#next?.();
    await looked;
  }
}

describe('Certificate files', () => {
  const wallMs = Date.now();
  let authority: CertificateAuthority;
  let issued: readonly Issued[];

  before(() => {
    authority = new CertificateAuthority();
    issued = ['first', 'second', 'third'].map((name) => authority.issue(name));
  });
  after(() => authority.remove());

  /** Records successful and failed reloads. */
  async function watched(at: { cert: string; key: string }) {
    const files = { ...at, clientCa: undefined };
    const clock = new Looks();
    const received: string[] = [];
    const opened = await WatchedFiles.open<Certificates>({
      clock,
      paths: certificatePaths(files),
      read: (contents) => readCertificates(files, contents, wallMs),
    });
    opened.watch({
      changed: ({ cert }) => void received.push(`took ${issued.findIndex(({ pem }) => pem.cert === String(cert))}`),
      kept: (problem) => void received.push(problem.replaceAll(/\/\S+\//g, '')),
    });
    return { clock, received, opened };
  }

  const pair = (name: string, { pem }: Issued): { cert: string; key: string } => {
    const paths = { cert: authority.path(`${name}.pem`), key: authority.path(`${name}.key`) };
    writeFileSync(paths.cert, pem.cert);
    writeFileSync(paths.key, pem.key);
    return paths;
  };

  it('reload once both are replaced, without reporting the mismatch between the writes', async () => {
    const [first, second] = issued as [Issued, Issued];
    const paths = pair('written', first);
    const { clock, received } = await watched(paths);
    await clock.poll();
    writeFileSync(paths.cert, second.pem.cert);
    await clock.poll();
    expect(received).to.deep.equal([]);
    writeFileSync(paths.key, second.pem.key);
    await clock.poll();
    expect(received).to.deep.equal(['took 1']);
  });

  it('stay in use if the replacement is truncated or mismatched, which is reported once', async () => {
    const [first, second] = issued as [Issued, Issued];
    const paths = pair('torn', first);
    const { clock, received, opened } = await watched(paths);
    writeFileSync(paths.cert, second.pem.cert.slice(0, 200));
    for (let reads = 0; reads < 4; reads += 1) await clock.poll();
    const torn = 'torn.pem has no valid certificate: it must be PEM, with BEGIN CERTIFICATE in it';
    expect(received).to.deep.equal([torn]);
    writeFileSync(paths.cert, second.pem.cert);
    for (let reads = 0; reads < 4; reads += 1) await clock.poll();
    const foreign = 'torn.key is not the key of the first certificate in torn.pem: use a matching pair';
    expect(received).to.deep.equal([torn, foreign]);
    expect(String(opened.current.cert)).to.equal(first.pem.cert);
    writeFileSync(paths.key, second.pem.key);
    await clock.poll();
    expect(received.at(-1)).to.equal('took 1');
  });

  it('reload after a Kubernetes-style symlink swap', async () => {
    const [first, second] = issued as [Issued, Issued];
    const mount = authority.path('mount');
    const version = (name: string, { pem }: Issued): void => {
      mkdirSync(join(mount, name), { recursive: true });
      writeFileSync(join(mount, name, 'tls.crt'), pem.cert);
      writeFileSync(join(mount, name, 'tls.key'), pem.key);
      symlinkSync(name, join(mount, '..data_tmp'));
      renameSync(join(mount, '..data_tmp'), join(mount, '..data'));
    };
    version('..2026_01', first);
    for (const name of ['tls.crt', 'tls.key']) symlinkSync(join('..data', name), join(mount, name));
    const { clock, received } = await watched({ cert: join(mount, 'tls.crt'), key: join(mount, 'tls.key') });
    version('..2026_02', second);
    rmSync(join(mount, '..2026_01'), { recursive: true });
    await clock.poll();
    expect(received).to.deep.equal(['took 1']);
  });

  it('count an empty file only once it has stayed empty', async () => {
    const path = authority.path('emptied');
    writeFileSync(path, 'text');
    const clock = new Looks();
    const file = await WatchedFiles.open({ clock, paths: [path], read: String });
    file.watch({ changed: () => undefined, kept: (problem) => expect.fail(problem) });
    writeFileSync(path, '');
    await clock.poll();
    expect(file.current).to.equal('text');
    await clock.poll();
    expect(file.current).to.equal('');
  });

  it('are not reloaded if expired', async () => {
    const paths = pair('old', authority.issue('old', { days: -1 }));
    await watched(paths).then(
      () => expect.fail('taken'),
      (error: Error) => expect(error.message).to.match(/old\.pem has expired on 20..-.*: renew it$/),
    );
  });

  it('are refused with an impossible date', () => {
    const { cert, key } = authority.issue('impossible').pem;
    const der = Buffer.from(cert.replace(/-----.*-----/g, ''), 'base64');
    // The last time in the certificate is its expiry, as YYMMDDhhmmssZ.
    const expiry = [...der.toString('latin1').matchAll(/\d{12}Z/g)].at(-1)?.index ?? 0;
    der.write('99', expiry + 2);
    const pem = `-----BEGIN CERTIFICATE-----\n${der.toString('base64')}\n-----END CERTIFICATE-----\n`;
    const files = { cert: 'cert.pem', key: 'key.pem', clientCa: undefined };
    expect(() => readCertificates(files, [Buffer.from(pem), Buffer.from(key)], wallMs)).to.throw('impossible date');
  });
});

describe('The token file', () => {
  const read = (text: string) => readTokens('tokens', Buffer.from(text));

  it('accepts the token command’s output after manual editing', () => {
    const [first, second] = [makeToken('invoicer'), makeToken('reports')];
    const names = read(
      `\uFEFF# who may use it\r\n${first.line}\r\n\n  ${second.line.toUpperCase().replace('REPORTS SHA', 'reports sha')}  # nightly`,
    );
    expect(first.token).to.match(/^hf_[\w-]{43}$/);
    expect([first, second].map(({ token }) => names.get(tokenHash(token)))).to.deep.equal(['invoicer', 'reports']);
  });

  it('may have CR line ends, like the permissions file', () => {
    expect(read(`# tokens\r${makeToken('a').line}\r${makeToken('b').line}\r`).size).to.equal(2);
    expect(() => readPermissions('may', Buffer.from('# rules\ra acquire *\r\r\nb\r'))).to.throw(/^line 3 of may/);
  });

  it('must be UTF-8, like the other access files', () => {
    const { line, token } = makeToken('invoicer');
    const names = readTokens('tokens', Buffer.from(`\uFEFF${line} # für sie\r\n`));
    expect(names.get(tokenHash(token))).to.equal('invoicer');
    for (const encoding of ['utf16le', 'latin1'] as const) {
      const [tokens, permissions] = [`${line}\nkäse ${line}`, 'invoicer acquire default/käse/*'];
      expect(() => readTokens('tokens', Buffer.from(tokens, encoding))).to.throw(/^tokens is not text in UTF-8/);
      expect(() => readPermissions('may', Buffer.from(permissions, encoding))).to.throw(/^may is not text in UTF-8/);
    }
  });

  const { token, line } = makeToken('canary');
  const hash = line.split(' ')[1] ?? '';
  for (const [what, text, message] of [
    ['a token instead of its hash', `\ncanary ${token}`, /^line 2 of tokens has a token where its hash belongs/],
    ['half a hash', `canary ${hash.slice(0, 40)}`, /^line 1 of tokens is not a name and a hash/],
    ['a name that is none', `a*b ${hash}`, /^line 1 of tokens begins with a name that is not/],
    ['one token under two names', `a ${hash}\nb ${hash}`, /^line 2 of tokens has the token of another name/],
  ] as const) {
    it(`is rejected with ${what}, without revealing its content`, () => {
      expect(() => read(text))
        .to.throw(message)
        .with.property('message')
        .that.does.not.match(/hf_|[0-9a-f]{16}/);
    });
  }
});

describe('An invalid file of tokens', () => {
  const [leaked, kept, fresh] = [makeToken('leaked').line, makeToken('kept').line, makeToken('fresh').line];
  const before = Buffer.from(`${leaked}\n${kept}\n`);

  for (const [what, text, names] of [
    ['withdraws an absent token, and adds none', `${kept}\n${fresh}\ntypo\n`, 'kept'],
    ['withdraws a token in a comment', `${kept}\n# ${leaked}\ntypo\n`, 'kept'],
    ['keeps a token whose own line has the typo', `${fresh}\n${kept.replace(':', '').toUpperCase()}\n`, 'kept'],
    ['withdraws nothing if no line is valid', 'typo\n', 'leaked,kept'],
    ['withdraws nothing if it may be cut off', `${kept}\n${leaked.slice(0, 30)}`, 'leaked,kept'],
  ] as const) {
    it(what, () => {
      expect([...narrowTokens(readTokens('', before), Buffer.from(text)).values()].join()).to.equal(names);
    });
  }

  it('applies each edit once it has stayed, and a return to the previous file', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-tokens-'));
    const [path, clock, heard] = [join(folder, 'tokens'), new Looks(), [] as string[]];
    writeFileSync(path, before);
    const read = ([content = Buffer.alloc(0)]: readonly Buffer[]) => readTokens('tokens', content);
    const file = await WatchedFiles.open({ clock, paths: [path], read, narrow: narrowTokens });
    const note = (event: string) => () => void heard.push(`${event} ${[...file.current.values()]}`);
    file.watch({ changed: note('changed'), kept: note('kept') });
    for (const [content, polls] of [
      [`typo\n${fresh}\n`, 1],
      [Buffer.from(`${fresh}\nkäse\n`, 'latin1'), 3],
      [`typo\n${kept}\n`, 3],
      [`typo\n${fresh}\n`, 3],
      [before, 1],
    ] as const) {
      writeFileSync(path, content);
      for (let poll = 0; poll < polls; poll += 1) await clock.poll();
    }
    rmSync(folder, { recursive: true });
    expect(heard).to.deep.equal(['kept leaked,kept', 'kept kept', 'kept ', 'changed leaked,kept']);
  });
});

describe('An invalid file of permissions', () => {
  const narrow = (before: string, after: string) =>
    narrowPermissions(readPermissions('', Buffer.from(before)), Buffer.from(after));

  for (const [what, before, after, rules] of [
    [
      'withdraws an absent rule, and adds none',
      'a acquire *\nb admin *',
      'a acquire *\nc admin *\ntypo\n',
      'a acquire *',
    ],
    ['withdraws an absent verb', 'a acquire,admin *', 'a inspect,acquire *\ntypo\n', 'a acquire *'],
    [
      'keeps the rules of an identity with an invalid line',
      'a%20b admin *\na admin *',
      'c admin *\na%20b amin *\n',
      'a%20b admin *',
    ],
    ['keeps the rules for everyone beside an invalid one', '* inspect *', 'c admin *\n* inspect\n', '* inspect *'],
    ['keeps a rule that became wider as it was', 'a acquire n/x/*', '* acquire n/*\ntypo\n', 'a acquire n/x/*'],
    ['applies a rule that became narrower', '* acquire *', 'a acquire n/x\ntypo\n', 'a acquire n/x'],
    ['takes no single name for a prefix', 'a acquire n/x', 'a acquire n/x*\ntypo\n', 'a acquire n/x'],
    ['takes no namespace for all of them', 'a acquire n/*', 'a acquire *\ntypo\n', 'a acquire n/*'],
    ['withdraws nothing if it may be cut off', 'a admin *', 'b admin *\nc adm', 'a admin *'],
  ] as const) {
    it(what, () => expect(narrow(before, after).rules.map(formatRule).join('\n')).to.equal(rules));
  }

  it('is compared with the previous rules in a few steps for each', () => {
    const count = 200;
    const text = Array.from({ length: count }, (_, tenant) => `a acquire n/${tenant}/*\n`).join('');
    let reads = 0;
    const get = (rule: Rule, field: keyof Rule) => {
      reads += 1;
      return rule[field];
    };
    const previous = readPermissions('', Buffer.from(text)).rules.map((rule) => new Proxy(rule, { get }));
    expect(narrowPermissions(new Permissions(previous), Buffer.from(`${text}typo\n`)).rules).to.have.length(count);
    expect(reads).to.be.within(count, 50 * count);
  });

  it('changes no limit', () => {
    const permissions = narrow('a acquire *\na limit leases=5', 'a acquire *\na limit waiters=1\ntypo\n');
    expect(permissions.limitsOf('a')).to.deep.equal({ leases: 5 });
  });
});
