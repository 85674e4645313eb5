import { flagOf, type OptionName, type OptionValues } from './options.js';
import { durationText } from './values.js';

const percent = (share: number): string => `${Number((share * 100).toFixed(4))}%`;
/** Paths may differ between machines, so only their presence is compared. */
const presence = (value: unknown): string => (value === undefined ? 'none' : 'set');
const textOrNone = (value: string | undefined): string => value ?? 'none';

/** The settings on which the result of a request depends, and how each is shown. Capacities may differ by design. */
const FORMATS = {
  minTtl: durationText,
  defaultTtl: durationText,
  maxTtl: durationText,
  maxHold: durationText,
  minValidity: durationText,
  minValidityShare: percent,
  grace: durationText,
  clockDrift: percent,
  clockMargin: durationText,
  intentsKeep: durationText,
  maxNameBytes: String,
  tlsCert: presence,
  tlsClientCa: presence,
  tlsClientAuth: String,
  jwtKeys: presence,
  jwtIssuer: textOrNone,
  jwtAudience: textOrNone,
  jwtAudienceClaim: textOrNone,
  jwtIdentity: String,
  tlsClientNames: String,
  postgresLosslessFailover: String,
} satisfies { readonly [Name in OptionName]?: (value: OptionValues[Name]) => string };

/** Returns, by flag, the settings that all servers on one store should share. `holdfast doctor` compares them. */
export function serviceSettings(values: OptionValues): Readonly<Record<string, string>> {
  const names = Object.keys(FORMATS) as readonly (keyof typeof FORMATS)[];
  const flags = Object.fromEntries(names.map((name) => [flagOf(name), FORMATS[name](values[name] as never)]));
  // The ticks of cron expressions depend on this data.
  return { ...flags, 'time zone data of Node.js': process.versions['tz'] ?? 'unknown' };
}
