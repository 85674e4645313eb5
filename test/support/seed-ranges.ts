// Each range of seeds selects a simulated system.

/** The first PostgreSQL seed. A separate range keeps the lower seeds stable. */
export const POSTGRES_SEEDS_FROM = 100_000_000;

/** The first seed for read-write locks and semaphores. */
export const SHARING_SEEDS_FROM = 200_000_000;

/** The first seed for the embedded store with `--defer-flush`. */
export const DEFERRING_SEEDS_FROM = 300_000_000;

/** The first seed for Redis with Sentinel. */
export const SENTINEL_SEEDS_FROM = 400_000_000;
