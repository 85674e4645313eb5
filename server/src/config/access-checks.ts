import { type Check, certificatePair, type Finding } from './check.js';
import { choiceOf, flagOf, type OptionName, type OptionValues } from './options.js';
import { isLoopback, type ListenAddress } from './values.js';

const ACCESS_OPTIONS = [
  'tlsCert',
  'tlsClientCa',
  'tlsClientAuth',
  'tokens',
  'jwtKeys',
] as const satisfies readonly OptionName[];
const REMEDIES = {
  encryption: `${flagOf('tlsCert')} and ${flagOf('tlsKey')}`,
  identity: `${flagOf('tokens')}, ${flagOf('jwtKeys')} or ${flagOf('tlsClientCa')}`,
} as const;

/** Lists the protections that the server would still need on a non-loopback address. */
export function missingProtection(
  values: Pick<OptionValues, (typeof ACCESS_OPTIONS)[number]>,
): readonly (keyof typeof REMEDIES)[] {
  const { tlsCert, tlsClientCa, tlsClientAuth, tokens, jwtKeys } = values;
  const usesTokens = tokens !== undefined || jwtKeys !== undefined;
  const authenticates = usesTokens || (tlsClientCa !== undefined && tlsClientAuth === 'required');
  return [...(tlsCert === undefined ? ['encryption' as const] : []), ...(authenticates ? [] : ['identity' as const])];
}

/** Whether the server authenticates its clients, and then allows each of them everything. */
export function lacksPermissions({ jwtKeys, permissions, tlsClientCa, tokens }: OptionValues): boolean {
  return permissions === undefined && (tokens ?? jwtKeys ?? tlsClientCa) !== undefined;
}

/** Refuses an address that other machines can reach without TLS and authentication, unless `--insecure` is set. */
function checkExposure(address: ListenAddress | undefined, values: OptionValues): Finding | undefined {
  const missing = missingProtection(values);
  if (address === undefined || values.insecure || isLoopback(address) || missing.length === 0) return undefined;
  const remedy = missing.map((what) => REMEDIES[what]).join(', and ');
  return {
    message: `can be reached from other machines, without ${missing.join(' and ')}`,
    bound: `a loopback address or a unix: socket; or add ${remedy}; or ${flagOf('insecure')} if the network is trusted`,
  };
}

/** Rejects the setting `name` if it is given without `other`. A finding's `bound` tells the user what is allowed. */
const onlyWith = (name: OptionName, other: 'tlsCert' | 'tlsClientCa' | 'jwtKeys' | 'httpListen'): Check => ({
  reportedFor: name,
  needs: [other],
  test: (values, given) =>
    values[other] !== undefined || !given.has(name)
      ? undefined
      : { message: `has no effect without ${flagOf(other)}`, bound: `nothing; or add ${flagOf(other)}` },
});

const neededWithJwtKeys = (name: OptionName, bound: string): Check => ({
  reportedFor: name,
  needs: [name, 'jwtKeys'],
  test: (values) =>
    values.jwtKeys === undefined || values[name] !== undefined
      ? undefined
      : { message: `is needed with ${flagOf('jwtKeys')}`, bound },
});

/** Rejects the setting `name` if it is given to a server that cannot tell its callers apart. */
const onlyWithIdentities = (name: OptionName): Check => ({
  reportedFor: name,
  needs: ['tokens', 'jwtKeys', 'tlsClientNames'],
  test: ({ tokens, jwtKeys, tlsClientNames }, given) =>
    tokens !== undefined || jwtKeys !== undefined || tlsClientNames === true || !given.has(name)
      ? undefined
      : {
          message: 'has no effect without caller identities',
          bound: `nothing; or add ${flagOf('tokens')}, ${flagOf('jwtKeys')} or ${flagOf('tlsClientNames')}`,
        },
});

const PERMISSIONS_CHOICE: Check = {
  reportedFor: 'permissions',
  needs: ['permissions', 'withoutPermissions', 'tokens', 'jwtKeys', 'tlsClientCa'],
  test: (values) => {
    if (!lacksPermissions(values) || values.withoutPermissions) return undefined;
    const names =
      (values.tokens ?? values.jwtKeys) || values.tlsClientNames ? '' : ` and ${choiceOf('tlsClientNames')}`;
    return {
      message: 'lets every authenticated client, even Prometheus, read all recorded results and free all locks',
      bound: `a permissions file${names}; or accept that risk with ${choiceOf('withoutPermissions')}`,
    };
  },
};

/** Validation rules for the TLS, authentication and authorization settings. */
export const ACCESS_CHECKS: readonly Check[] = [
  ...certificatePair('tlsCert', 'tlsKey'),
  onlyWith('tlsClientCa', 'tlsCert'),
  onlyWith('tlsClientAuth', 'tlsClientCa'),
  onlyWith('tlsClientNames', 'tlsClientCa'),
  onlyWith('httpHosts', 'httpListen'),
  onlyWith('jwtIssuer', 'jwtKeys'),
  onlyWith('jwtAudience', 'jwtKeys'),
  onlyWith('jwtAudienceClaim', 'jwtKeys'),
  onlyWith('jwtIdentity', 'jwtKeys'),
  neededWithJwtKeys('jwtIssuer', 'the issuer of the tokens'),
  neededWithJwtKeys('jwtAudience', 'the aud claim for this server, so that tokens for other services are rejected'),
  neededWithJwtKeys('jwtAudienceClaim', 'the claim that names the audience, such as aud'),
  neededWithJwtKeys('jwtIdentity', 'the claim that names the caller, such as sub'),
  onlyWithIdentities('permissions'),
  PERMISSIONS_CHOICE,
  onlyWithIdentities('maxSessionsPerIdentity'),
  onlyWithIdentities('maxLeasesPerIdentity'),
  onlyWithIdentities('maxWaitersPerIdentity'),
  onlyWithIdentities('maxWatchesPerIdentity'),
  onlyWithIdentities('maxRequestRatePerIdentity'),
  ...(['listen', 'metricsListen', 'httpListen'] as const).map(
    (name): Check => ({
      reportedFor: name,
      needs: [name, 'insecure', ...ACCESS_OPTIONS],
      test: (values) => checkExposure(values[name], values),
    }),
  ),
];
