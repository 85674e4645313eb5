import { ACCESS_CHECKS } from './access-checks.js';
import { type Check, onlyWithStore } from './check.js';
import { flagOf } from './options.js';
import { POSTGRES_CHECKS } from './postgres-checks.js';
import { REDIS_CHECKS } from './redis-checks.js';
import { addressText, durationText } from './values.js';

/** Maximum share of the shortest TTL that `--min-validity` may take, so that short leases stay usable. */
const ALLOWANCE_SHARE = 0.5;

/** Requires that the listener `name` does not use the address of the listener `other`. */
const ownAddress = (name: 'metricsListen' | 'httpListen', other: 'listen' | 'metricsListen'): Check => ({
  reportedFor: name,
  needs: [other, name],
  test: ({ [name]: address, [other]: taken }) => {
    // Port 0 picks any free port, so it cannot collide.
    if (address === undefined || taken === undefined || address.port === 0) return undefined;
    if (addressText(address) !== addressText(taken)) return undefined;
    return { message: `is the address of ${flagOf(other)} too`, bound: 'another port, or off' };
  },
});

/** Every rule about combinations of settings. `resolveSettings` applies them after parsing each setting. */
export const CHECKS: readonly Check[] = [
  ...onlyWithStore('embedded', 'deferFlush'),
  ...REDIS_CHECKS,
  ...POSTGRES_CHECKS,
  ...ACCESS_CHECKS,
  ownAddress('metricsListen', 'listen'),
  ownAddress('httpListen', 'listen'),
  ownAddress('httpListen', 'metricsListen'),
  {
    reportedFor: 'minTtl',
    needs: ['minTtl', 'maxTtl'],
    test: ({ minTtl, maxTtl }) =>
      minTtl <= maxTtl
        ? undefined
        : { message: `is greater than ${flagOf('maxTtl')}`, bound: `at most ${durationText(maxTtl)}` },
  },
  {
    reportedFor: 'defaultTtl',
    needs: ['defaultTtl', 'minTtl', 'maxTtl'],
    test: ({ defaultTtl, minTtl, maxTtl }) => {
      // Inverted bounds are reported by the previous check.
      if (minTtl > maxTtl || (minTtl <= defaultTtl && defaultTtl <= maxTtl)) return undefined;
      return {
        message: `is not between ${flagOf('minTtl')} and ${flagOf('maxTtl')}`,
        bound: `${durationText(minTtl)} to ${durationText(maxTtl)}`,
      };
    },
  },
  {
    reportedFor: 'minValidity',
    needs: ['minValidity', 'minTtl'],
    test: ({ minValidity, minTtl }) =>
      minValidity <= minTtl * ALLOWANCE_SHARE
        ? undefined
        : {
            message: `is more than half of ${flagOf('minTtl')}, so short leases could never be granted`,
            bound: `at most ${durationText(minTtl * ALLOWANCE_SHARE)}`,
          },
  },
  {
    reportedFor: 'clockMargin',
    needs: ['clockMargin', 'minTtl'],
    test: ({ clockMargin, minTtl }) =>
      clockMargin <= minTtl / 10
        ? undefined
        : {
            message: `is more than a tenth of ${flagOf('minTtl')}, so that little would be left of a short lease`,
            bound: `at most ${durationText(minTtl / 10)}`,
          },
  },
];
