import { flagOf, OPTION_NAMES, type OptionName, type OptionValues } from './options.js';

/** A conflict between settings. `bound` describes the allowed values. */
export interface Finding {
  readonly message: string;
  readonly bound: string;
}

/** A validation rule across settings. It runs only if every setting in `needs` is valid on its own. */
export interface Check {
  /** The setting that the error is reported for. */
  readonly reportedFor: OptionName;
  readonly needs: readonly OptionName[];
  /** `given` contains the settings that were set explicitly. */
  readonly test: (values: OptionValues, given: ReadonlySet<OptionName>) => Finding | undefined;
}

/** Rejects settings whose names start with `prefix` unless their store is selected. */
export function onlyWithStore(kind: OptionValues['store'], prefix: string): readonly Check[] {
  return OPTION_NAMES.filter((name) => name.startsWith(prefix)).map((name) => ({
    reportedFor: name,
    needs: ['store'],
    test: ({ store }, given) =>
      store === kind || !given.has(name)
        ? undefined
        : {
            message: `has no effect with ${flagOf('store')} ${store}`,
            bound: `nothing; or add ${flagOf('store')} ${kind}`,
          },
  }));
}

type PairOption = 'tlsCert' | 'tlsKey' | `${'redis' | 'redisSentinel'}${'Cert' | 'Key'}`;

/** Requires a certificate and its private key to be set together. */
export function certificatePair(certificate: PairOption, key: PairOption): readonly Check[] {
  return [requires(certificate, key), requires(key, certificate)];
}

function requires(name: PairOption, other: PairOption): Check {
  return {
    reportedFor: name,
    needs: [name, other],
    test: (values) =>
      values[name] === undefined || values[other] !== undefined
        ? undefined
        : { message: `cannot be used without ${flagOf(other)}`, bound: `none; or add ${flagOf(other)}` },
  };
}
