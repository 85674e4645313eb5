import type { RedisServer } from '../redis-server.js';

/** Gives nodes a key of another cluster. Servers then copy no locks, so a quarantine lasts until its timer ends. */
export async function preventCopies(redises: readonly RedisServer[]): Promise<void> {
  await Promise.all(redises.map(({ client }) => client.set('holdfast\0neighbour\0memory', '1')));
}
