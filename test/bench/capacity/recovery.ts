import { ROUNDS } from '../rows/row.js';
import { median } from '../statistics.js';
import type { Testbed } from '../systems/testbed.js';
import { Holders } from './holding.js';

export const CLIENTS = 100;
export const LEASES = 1_000;

export interface Recovery {
  /** From the kill until every client has a new grant. */
  readonly servedMs: number;
  /** The most leases that a round lost. */
  readonly lost: number;
}

/** Kills the first server. A single server is started again at once; a replica only after the measurement. */
export async function measureRecovery(testbed: Testbed, target: string): Promise<Recovery> {
  const targets = target.split(',');
  const rounds: Recovery[] = [];
  for (let round = 0; round < ROUNDS; round += 1) {
    const holders = await Holders.start(targets, CLIENTS, LEASES, `round-${round}`);
    let disconnected = 0;
    for (const client of holders.clients) {
      client.on('state', (state) => {
        if (state === 'reconnecting') disconnected += 1;
      });
    }
    const killedMs = performance.now();
    const restart = await testbed.killFirstServer();
    if (targets.length === 1) await restart();
    await Promise.all(
      holders.clients.map((client) => client.acquire(`after/${client.sessionId}`, { waitMs: 120_000 })),
    );
    rounds.push({ servedMs: performance.now() - killedMs, lost: holders.lost });
    if (disconnected === 0) throw new Error('no client was connected to the killed server');
    await holders.close();
    if (targets.length > 1) await restart();
  }
  return {
    servedMs: median(rounds.map(({ servedMs }) => servedMs)),
    lost: Math.max(...rounds.map(({ lost }) => lost)),
  };
}
