import { type Check, onlyWithStore } from './check.js';
import { flagOf } from './options.js';

/**
 * Startup validation of the `--postgres-*` settings and of `--intents-url`, the database in which the redlock store
 * keeps idempotency records (intents). `Check` describes the fields of a rule.
 */
export const POSTGRES_CHECKS: readonly Check[] = [
  {
    reportedFor: 'intentsUrl',
    needs: ['store', 'intentsUrl'],
    test: ({ store, intentsUrl }) =>
      store === 'redlock' || intentsUrl === undefined
        ? undefined
        : {
            message: `has no effect with ${flagOf('store')} ${store}, which stores idempotency records itself`,
            bound: `none; or ${flagOf('store')} redlock`,
          },
  },
  // Settings whose names begin with `postgres` require `--store postgres`, except one that also covers `--intents-url`.
  ...onlyWithStore('postgres', 'postgres').filter(({ reportedFor }) => reportedFor !== 'postgresAsynchronousStandbys'),
  {
    reportedFor: 'postgresLockKeys',
    needs: ['store', 'postgresScope', 'postgresLockKeys'],
    test: ({ store, postgresScope }, given) =>
      store !== 'postgres' || postgresScope === 'advisory' || !given.has('postgresLockKeys')
        ? undefined
        : {
            message: `has no effect with ${flagOf('postgresScope')} row`,
            bound: `nothing; or add ${flagOf('postgresScope')} advisory`,
          },
  },
  {
    reportedFor: 'postgresTrustedFailover',
    needs: ['store', 'postgresLosslessFailover', 'postgresTrustedFailover'],
    test: ({ store, postgresLosslessFailover, postgresTrustedFailover }) =>
      store !== 'postgres' || postgresLosslessFailover || !postgresTrustedFailover
        ? undefined
        : {
            message: `has no effect without ${flagOf('postgresLosslessFailover')}`,
            bound: `false; or add ${flagOf('postgresLosslessFailover')}`,
          },
  },
  {
    reportedFor: 'postgresUrl',
    needs: ['store', 'postgresUrl'],
    test: ({ store, postgresUrl }) =>
      store !== 'postgres' || postgresUrl !== undefined
        ? undefined
        : {
            message: `names no database, and ${flagOf('store')} postgres requires one`,
            bound: 'like postgres://holdfast:secret@db.internal/holdfast',
          },
  },
];
