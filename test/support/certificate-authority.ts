import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** A certificate and its key, as files and as text. */
export interface Issued {
  readonly cert: string;
  readonly key: string;
  readonly pem: { readonly cert: string; readonly key: string };
}

export interface IssueOptions {
  /** Days until expiry; negative for an expired certificate. Default: 1. */
  readonly days?: number;
  /** Subject alternative names. Default: `localhost` and 127.0.0.1. */
  readonly names?: string;
  /** Backdates a certificate of the root, as `YYYYMMDDHHMMSSZ`. */
  readonly validFrom?: string;
  /** Another certificate, whose key this one gets too. Default: a new key. */
  readonly keyOf?: Issued;
  /** Issues an intermediate CA. */
  readonly isCa?: boolean;
  /** The intermediate CA that signs it. Default: the root. */
  readonly by?: Issued;
}

const KEY = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes'];

/** Returns a time as `YYYYMMDDHHMMSSZ`. */
const dateIn = (days: number): string =>
  new Date(Date.now() + days * 86_400_000).toISOString().replace(/[-:T]|\.\d+/g, '');

/** A temporary certificate authority built with `openssl`. `remove` deletes its directory. */
export class CertificateAuthority {
  readonly #directory = mkdtempSync(join(tmpdir(), 'holdfast-ca-'));
  #issued = 0;
  /** The CA certificate, as a path and as PEM text. */
  readonly file = this.path('ca.pem');
  readonly pem: string;

  /** `flags` are further arguments for `openssl req`. */
  constructor(name = 'test authority', ...flags: readonly string[]) {
    const files = ['-keyout', 'ca.key', '-out', 'ca.pem'];
    this.#openssl('req', '-x509', ...KEY, '-days', '2', '-subj', `/CN=${name}`, ...files, ...flags);
    this.pem = readFileSync(this.file, 'utf8');
  }

  issue(
    name: string,
    { days = 1, names = 'DNS:localhost,IP:127.0.0.1', isCa = false, by, keyOf, validFrom }: IssueOptions = {},
  ): Issued {
    this.#issued += 1;
    const [cert, key, request] = ['pem', 'key', 'csr'].map((kind) => `${this.#issued}.${kind}`) as [
      string,
      string,
      string,
    ];
    writeFileSync(this.path('names.cnf'), `subjectAltName=${names}\nbasicConstraints=CA:${isCa}\n`);
    const keyFlags = keyOf === undefined ? KEY : ['-new', '-nodes', '-key', keyOf.key];
    this.#openssl('req', ...keyFlags, '-subj', `/CN=${name}`, '-keyout', key, '-out', request);
    const signing = [
      '-CA',
      by?.cert ?? 'ca.pem',
      '-CAkey',
      by?.key ?? 'ca.key',
      '-CAcreateserial',
      '-extfile',
      'names.cnf',
    ];
    // OpenSSL 3.6 refuses a negative number of days, so an expired certificate gets both of its dates.
    const startDate = validFrom ?? (days < 0 ? dateIn(days - 1) : undefined);
    const command = startDate === undefined ? ['x509', '-req', ...signing] : this.#backdating(startDate);
    const end = days < 0 ? ['-enddate', dateIn(days)] : ['-days', String(days)];
    this.#openssl(...command, '-in', request, ...end, '-out', cert);
    const [certFile, keyFile] = [this.path(cert), this.path(key)];
    return {
      cert: certFile,
      key: keyFile,
      pem: { cert: readFileSync(certFile, 'utf8'), key: readFileSync(keyFile, 'utf8') },
    };
  }

  /** A path in the authority's directory, for files of the test. */
  path(name: string): string {
    return join(this.#directory, name);
  }

  remove(): void {
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** In OpenSSL 3.0 only the `ca` command takes a start date. */
  #backdating(validFrom: string): readonly string[] {
    writeFileSync(this.path('index'), '');
    const files = 'database=index\nserial=serial\nnew_certs_dir=.\ncertificate=ca.pem\nprivate_key=ca.key';
    writeFileSync(this.path('ca.cnf'), `[own]\n${files}\ndefault_md=sha256\npolicy=any\n[any]\ncommonName=supplied\n`);
    return `ca -batch -notext -rand_serial -config ca.cnf -name own -extfile names.cnf -startdate ${validFrom}`.split(
      ' ',
    );
  }

  #openssl(...args: readonly string[]): void {
    execFileSync('openssl', args, { cwd: this.#directory, stdio: ['ignore', 'ignore', 'pipe'] });
  }
}
