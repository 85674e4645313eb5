import { numbered } from '#support/deployment.js';
import type { RedisGroup } from '#support/redis-group.js';
import type { GroupFault } from './strikes.js';

/** Injects a fault into a Redis group. `over` resolves after the fault's planned length. */
export async function injectGroupFault(group: RedisGroup, fault: GroupFault, over: () => Promise<void>): Promise<void> {
  const primary = await group.primary();
  switch (fault.kind) {
    case 'fail_over':
      await group.failOver();
      return;
    case 'kill_primary':
      await primary.kill();
      if (fault.untilFailover) await group.primary(primary);
      await over();
      return primary.restart({ empty: fault.empty });
    case 'part_primary': {
      const { servers, peers } = group.relaysOf(primary);
      const relays = fault.from === 'all' ? [servers, peers] : [peers];
      for (const relay of relays) {
        if (fault.by === 'closing') relay.cut(true);
        // TCP repeats dropped packets, so their bytes arrive late or never.
        else for (const direction of ['up', 'down'] as const) relay.treat(direction, { kind: 'hold' });
      }
      await group.primary(primary);
      await over();
      for (const relay of relays) relay.heal();
      return;
    }
    case 'kill_sentinels': {
      const sentinels = fault.sentinels.map((number) => numbered(group.sentinels, number, 'Sentinel'));
      await Promise.all(sentinels.map((sentinel) => sentinel.kill()));
      await over();
      await Promise.all(sentinels.map((sentinel) => group.restartSentinel(sentinel)));
    }
  }
}
