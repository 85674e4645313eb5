import { hash } from 'node:crypto';
import { type SecureContextOptions, TLSSocket } from 'node:tls';
import {
  type Certificates,
  certificateName,
  certificatePaths,
  clientCertificateProblem,
  readCertificates,
  secureContextOptions,
  tlsServerOptions,
} from '../../access/certificates.js';
import { ClientTrust, parseBundle } from '../../access/client-trust.js';
import { type Authenticate, authenticator } from '../../access/identity.js';
import type { JwtVerifier } from '../../access/jwt.js';
import type { FetchedKeys, JwtKeys } from '../../access/jwt-keys.js';
import { formatLimits } from '../../access/limits.js';
import {
  allowsIntentLease,
  formatRule,
  narrowPermissions,
  type Permissions,
  RULE_FORM,
  readPermissions,
} from '../../access/permissions.js';
import { narrowTokens, readTokens, type TokenNames } from '../../access/tokens.js';
import type { WatchedFiles } from '../../access/watched-files.js';
import { flagOf } from '../../config/options.js';
import type { ServerConfig } from '../../config/server-config.js';
import type { IdentityLimits } from '../../core/model/quotas.js';
import { type ResourceKey, resourceParts } from '../../core/names.js';
import type { Logger } from '../../telemetry/logger.js';
import type { Reading } from '../../telemetry/metric-table.js';
import type { MetricsAccess } from '../../telemetry/metrics-endpoint.js';
import { systemClock } from '../system-clock.js';
import { openWatchedFiles, refuseStart } from './open-watched-files.js';

/** The reload status of one setting's files or URL. */
export interface ReloadStatus {
  readonly flag: string;
  /** Why the latest reload failed; `undefined` if it succeeded. */
  readonly problem: string | undefined;
}

/** Reacts to reloaded certificates, tokens and permissions. */
export interface AccessListener {
  renewCertificates?(context: SecureContextOptions): void;
  /** Ends open calls whose credential was withdrawn. */
  recheckCallers?(): void;
  /** Applies new permissions to waiting requests and open calls. */
  permissionsChanged?(): void;
}

/** Certificates, tokens and permissions of a server, from files that may change while it runs. */
export class Access {
  readonly authenticate: Authenticate;
  /** Detects connections to the metrics endpoint whose client CA has since been removed. */
  readonly #trust: ClientTrust;

  private constructor(
    private readonly certificateFiles: WatchedFiles<Certificates> | undefined,
    private readonly tokenFile: WatchedFiles<TokenNames> | undefined,
    private readonly jwt: JwtAccess | undefined,
    private readonly permissionFile: WatchedFiles<Permissions> | undefined,
    private readonly limits: IdentityLimits,
    private readonly client: { readonly clientAuth?: string; readonly clientNames?: boolean } = {},
  ) {
    this.#trust = new ClientTrust(certificateFiles?.current.ca);
    this.authenticate = authenticator({
      tokens: () => tokenFile?.current,
      jwt: jwt?.check,
      certificate: client.clientAuth === 'required',
      certificateNames: client.clientNames === true,
    });
  }

  /** Reads the files. Rejects with `StartRefused` when one of them cannot be used. */
  static async open({ tls, tokens, jwt, permissions, limits }: ServerConfig['access']): Promise<Access> {
    const read = (contents: readonly Buffer[]): TokenNames => readTokens(tokens ?? '', contents[0] ?? Buffer.alloc(0));
    // The second argument of `openJwt` says whether signed tokens (JWTs) are the only way to identify a caller.
    const access = new Access(
      tls &&
        (await openWatchedFiles({
          paths: certificatePaths(tls),
          read: (contents) => readCertificates(tls, contents, systemClock.wallMs()),
        })),
      tokens === undefined ? undefined : await openWatchedFiles({ paths: [tokens], read, narrow: narrowTokens }),
      await openJwt(jwt, tokens === undefined && tls?.clientNames !== true),
      permissions === undefined
        ? undefined
        : await openWatchedFiles({
            paths: [permissions],
            read: ([content = Buffer.alloc(0)]) => readPermissions(permissions, content),
            narrow: narrowPermissions,
          }),
      limits,
      tls,
    );
    // Emptying a file withdraws everything in it, but starting a server that nobody can use is a mistake.
    if (access.tokenCount === 0 && jwt === undefined && tls?.clientNames !== true) {
      refuseStart(`${tokens} has no token in it: make one with holdfast-server token NAME`);
    }
    if (access.permissions?.rules.length === 0) refuseStart(`${permissions} grants no permissions: ${RULE_FORM}`);
    if (
      tls?.clientCa !== undefined &&
      tls.clientAuth === 'required' &&
      parseBundle(access.certificates?.ca).length === 0
    ) {
      refuseStart(`${tls.clientCa} has no certificate in it: add the CA that signs the client certificates`);
    }
    return access;
  }

  /** The reload status of each configured source. The key and the client CAs reload with the certificate. */
  get reloads(): readonly ReloadStatus[] {
    const sources = [
      ['tlsCert', this.certificateFiles],
      ['tokens', this.tokenFile],
      ['jwtKeys', this.jwt?.keys],
      ['permissions', this.permissionFile],
    ] as const;
    return sources.flatMap(([option, source]) => (source ? [{ flag: flagOf(option), problem: source.problem }] : []));
  }

  /** The current TLS certificates; `undefined` without TLS. */
  get certificates(): Certificates | undefined {
    return this.certificateFiles?.current;
  }

  /** The number of valid static tokens; `undefined` without a token file. */
  get tokenCount(): number | undefined {
    return this.tokenFile?.current.size;
  }

  /** Summarises the tokens and permissions in force, by flag, so that `holdfast doctor` can compare servers. */
  get fileSummaries(): Readonly<Record<string, string>> {
    const tokens = this.tokenFile && [...this.tokenFile.current].map((entry) => entry.join(' '));
    // One entry per permission, so that the summary does not depend on how the file groups permissions into lines.
    const rules = this.permissions?.rules.flatMap((rule) =>
      [...rule.verbs].map((verb) => formatRule({ ...rule, verbs: new Set([verb]) })),
    );
    return { [flagOf('tokens')]: summarize(tokens), [flagOf('permissions')]: summarize(rules) };
  }

  /** Describes the signing keys for `--check`, fetching them first if they are at a URL. */
  async jwtKeyLine(): Promise<string | undefined> {
    const { keys } = this.jwt ?? {};
    if (keys === undefined) return undefined;
    if ('refresh' in keys) await keys.refresh();
    const { problem } = keys;
    return problem === undefined ? `JWT signing keys: ${keys.current?.count ?? 0}` : `no JWT signing keys: ${problem}`;
  }

  /** Identities in the permissions file that no token has, and that are probably misspelt. */
  get unknownNames(): readonly string[] {
    // Identities from certificates and signed tokens are not known in advance.
    if (this.client.clientNames === true || this.jwt !== undefined) return [];
    const known = new Set(this.tokenFile?.current.values());
    return this.#named.filter((name) => !known.has(name));
  }

  /** The identities in the permissions file. */
  get #named(): readonly string[] {
    const { rules = [], limits = [] } = this.permissions ?? {};
    return [...new Set([...rules, ...limits].flatMap(({ identity }) => identity ?? []))];
  }

  /** Returns the current limits of an identity. */
  limitsOf(identity: string): IdentityLimits {
    return { ...this.limits, ...this.permissions?.limitsOf(identity) };
  }

  /** Describes the limits for `--check`; empty if there are none. */
  limitLines(): readonly string[] {
    const named = this.permissions?.limits.flatMap(({ identity }) => identity ?? []) ?? [];
    const all = [...new Set(named)].map((name) => ({ who: name, limits: this.limitsOf(name) }));
    // No identity has the empty name, so it gets the default limits.
    const others = { who: 'every other identity', limits: this.limitsOf('') };
    const lines = [...all, others];
    if (lines.every(({ limits }) => Object.values(limits).every((most) => most === undefined))) return [];
    return lines.map(({ who, limits }) => `limits of ${who}: ${formatLimits(limits)}`);
  }

  /** The current permissions; `undefined` if everything is allowed. */
  get permissions(): Permissions | undefined {
    return this.permissionFile?.current;
  }

  /**
   * Whether an identity may take leases on a resource. The lease of an idempotency key (intent) has its own rule, for
   * which the lease's `value` can supply the key.
   */
  mayAcquire(identity: string, resource: ResourceKey, value?: string): boolean {
    const { permissions } = this;
    if (permissions === undefined) return true;
    const { namespace, name } = resourceParts(resource);
    return (
      permissions.allows(identity, 'acquire', namespace, name) ||
      allowsIntentLease(permissions, identity, { namespace, name }, value)
    );
  }

  readings(): readonly Reading[] {
    const { certificates } = this;
    const reloads = this.reloads.map(
      ({ flag, problem }): Reading => ({
        metric: 'holdfast_reload_failed',
        labels: { flag },
        value: problem === undefined ? 0 : 1,
      }),
    );
    if (certificates === undefined) return reloads;
    return [
      ...reloads,
      { metric: 'holdfast_certificate_expiry_timestamp_seconds', labels: {}, value: certificates.notAfterMs / 1_000 },
      { metric: 'holdfast_certificate_lifetime_seconds', labels: {}, value: certificates.lifetimeMs / 1_000 },
    ];
  }

  /** TLS and authentication for the metrics endpoint. */
  get metrics(): MetricsAccess {
    const { certificates, authenticate } = this;
    return {
      tls: certificates && tlsServerOptions(certificates),
      refusal: async ({ headers: { authorization }, socket }) => {
        const secured = socket instanceof TLSSocket ? socket : undefined;
        if (secured && this.#trust.isWithdrawn(secured)) return { refusal: 'client CA removed: use a new certificate' };
        const caller = await authenticate({
          authorization: authorization === undefined ? [] : [authorization],
          certificate: () => secured?.authorized === true,
          certificateName: () => secured && certificateName(secured.getPeerCertificate()),
        });
        const problem = secured && clientCertificateProblem(secured);
        if (problem !== undefined) return { refusal: problem };
        return 'refusal' in caller ? caller : undefined;
      },
    };
  }

  /** Starts reloading changed files. */
  watch(listeners: readonly AccessListener[], logger: Logger): void {
    this.certificateFiles?.watch({
      changed: (certificates) => {
        this.#trust.update(certificates.ca);
        const context = secureContextOptions(certificates);
        for (const listener of listeners) listener.renewCertificates?.(context);
        logger.log('certificate_renewed', { notAfter: new Date(certificates.notAfterMs).toISOString() });
      },
      kept: (problem) => logger.log('certificate_kept', { cause: problem }),
    });
    this.tokenFile?.watch({
      changed: (tokens) => {
        for (const listener of listeners) listener.recheckCallers?.();
        logger.log('tokens_renewed', { tokens: tokens.size });
      },
      kept: (problem) => {
        for (const listener of listeners) listener.recheckCallers?.();
        logger.log('tokens_kept', { cause: problem });
      },
    });
    this.jwt?.keys.watch({
      changed: ({ count }) => {
        for (const listener of listeners) listener.recheckCallers?.();
        logger.log('jwt_keys_renewed', { keys: count });
      },
      kept: (problem) => logger.log('jwt_keys_kept', { cause: problem }),
    });
    this.permissionFile?.watch({
      changed: ({ rules }) => {
        for (const listener of listeners) listener.permissionsChanged?.();
        logger.log('permissions_renewed', { rules: rules.length });
      },
      kept: (problem) => {
        for (const listener of listeners) listener.permissionsChanged?.();
        logger.log('permissions_kept', { cause: problem });
      },
    });
  }

  stop(): void {
    this.certificateFiles?.stop();
    this.tokenFile?.stop();
    this.jwt?.keys.stop();
    this.permissionFile?.stop();
  }
}

/** Identifies a file's entries, whatever their order, without revealing them. */
function summarize(entries: readonly string[] | undefined): string {
  if (entries === undefined) return 'none';
  return `contents ${hash('sha256', [...new Set(entries)].sort().join('\n'), 'hex').slice(0, 8)}`;
}

/** The JWT verifier and its key set, read from a file or fetched from a URL. */
interface JwtAccess {
  readonly check: JwtVerifier;
  readonly keys: WatchedFiles<JwtKeys> | FetchedKeys;
}

/**
 * Loads the JWT library on demand. Rejects with `StartRefused` if the key file is invalid, or is empty although signed
 * tokens are the only way to authenticate (`isRequired`).
 */
async function openJwt(config: ServerConfig['access']['jwt'], isRequired: boolean): Promise<JwtAccess | undefined> {
  if (config === undefined) return undefined;
  const [{ JwtVerifier }, { FetchedKeys, readJwtKeys }] = await Promise.all([
    import('../../access/jwt.js'),
    import('../../access/jwt-keys.js'),
  ]);
  const { keys: from } = config;
  if (typeof from !== 'string') {
    const keys = new FetchedKeys(from, systemClock);
    return { keys, check: new JwtVerifier(config, keys, systemClock) };
  }
  const keys = await openWatchedFiles({
    paths: [from],
    read: ([content = Buffer.alloc(0)]) => readJwtKeys(from, content),
  });
  if (keys.current.count === 0 && isRequired) refuseStart(`${from} has no key in it: copy the issuer's key set there`);
  return { keys, check: new JwtVerifier(config, keys, systemClock) };
}
