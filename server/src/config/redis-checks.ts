import { type Check, certificatePair, onlyWithStore } from './check.js';
import { flagOf, type OptionName, type OptionValues } from './options.js';
import { durationText } from './values.js';

const TLS_FILES = ['redisCa', 'redisCert', 'redisKey'] as const;
const SENTINEL_TLS_FILES = ['redisSentinelCa', 'redisSentinelCert', 'redisSentinelKey'] as const;
const LISTS = ['redisNodes', 'redisSentinels', 'redisSentinelGroup'] as const;

/**
 * `--redis-window` bounds how far a fencing token's timestamp may be from a node's clock. A slow call looks like such a
 * clock offset, so the window must be at least this many times the timeout of a call, `--redis-node-deadline`.
 */
const DEADLINES_IN_WINDOW = 2;

type ListOption = (typeof LISTS)[number];

const onlyWithTls = (name: OptionName, lists: readonly ListOption[]): Check => ({
  reportedFor: name,
  needs: ['store', ...lists, name],
  test: (values) => {
    const isEncrypted = lists.some((list) => values[list].some(({ address }) => address.endpoint.encrypted));
    if (values.store !== 'redlock' || values[name] === undefined || isEncrypted) return undefined;
    const used = lists.filter((list) => values[list].length > 0);
    const flags = (used.length > 0 ? used : lists.slice(0, 1)).map(flagOf).join(' or ');
    return {
      message: `has no effect: no node of ${flags} has a rediss:// address`,
      bound: 'none; or rediss:// addresses',
    };
  },
});

const withSentinels = (name: OptionName, bound: string, fits: (values: OptionValues) => boolean): Check => ({
  reportedFor: name,
  needs: ['redisSentinels', name],
  test: (values) =>
    values.redisSentinels.length === 0 || fits(values)
      ? undefined
      : { message: `cannot be used with ${flagOf('redisSentinels')}`, bound },
});

const needsList = (name: ListOption, other: ListOption): Check => ({
  reportedFor: name,
  needs: [name, other],
  test: (values) =>
    values[name].length === 0 || values[other].length > 0
      ? undefined
      : { message: `cannot be used without ${flagOf(other)}`, bound: `none; or add ${flagOf(other)}` },
});

/** Startup validation of the `--redis-*` settings, which configure the redlock store. */
export const REDIS_CHECKS: readonly Check[] = [
  // Settings whose names begin with `redis` require `--store redlock`.
  ...onlyWithStore('redlock', 'redis'),
  {
    reportedFor: 'redisNodes',
    needs: ['store', ...LISTS],
    test: (values) =>
      values.store !== 'redlock' || LISTS.some((list) => values[list].length > 0)
        ? undefined
        : {
            message: `names no node, and ${flagOf('store')} redlock requires at least one`,
            bound: 'like redis-1=redis://127.0.0.1:6379,redis-2=…; 1 or 3 to 9 nodes, best 5; or --redis-sentinels',
          },
  },
  withSentinels('redisNodes', 'none', ({ redisNodes }) => redisNodes.length === 0),
  withSentinels('redisKeyTemplate', 'a template with {ns}: a group cannot share its keys', ({ redisKeyTemplate }) =>
    redisKeyTemplate.includes('{ns}'),
  ),
  needsList('redisSentinels', 'redisSentinelGroup'),
  needsList('redisSentinelGroup', 'redisSentinels'),
  {
    reportedFor: 'redisWindow',
    needs: ['redisWindow', 'redisNodeDeadline'],
    test: ({ redisWindow, redisNodeDeadline }) =>
      redisWindow >= redisNodeDeadline * DEADLINES_IN_WINDOW
        ? undefined
        : {
            message: `is less than twice ${flagOf('redisNodeDeadline')}, so slow calls would be mistaken for clock skew`,
            bound: `at least ${durationText(redisNodeDeadline * DEADLINES_IN_WINDOW)}`,
          },
  },
  {
    // This setting is the longest TTL of other lock libraries that use the same Redis keys. The key template gives the
    // Redis key of a lock, and a template with the namespace placeholder `{ns}` is not shared with such libraries.
    reportedFor: 'redisForeignMaxTtl',
    needs: ['redisForeignMaxTtl', 'redisKeyTemplate', 'store'],
    test: ({ redisForeignMaxTtl, redisKeyTemplate, store }) =>
      store !== 'redlock' || redisForeignMaxTtl === 0 || !redisKeyTemplate.includes('{ns}')
        ? undefined
        : {
            message: `has no effect: with {ns} in ${flagOf('redisKeyTemplate')} the keys are not shared with other libraries`,
            bound: '0s; or a template without {ns}',
          },
  },
  ...TLS_FILES.map((name) => onlyWithTls(name, LISTS)),
  ...SENTINEL_TLS_FILES.map((name) => onlyWithTls(name, ['redisSentinels'])),
  ...certificatePair('redisSentinelCert', 'redisSentinelKey'),
  ...certificatePair('redisCert', 'redisKey'),
];
