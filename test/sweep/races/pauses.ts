import assert from 'node:assert';
import { callOf } from '../../../server/src/store/postgres/sql-call.js';
import { CEILING_MS, HOUR_MS, LEASES, row, soonMs } from './leases.js';
import type { Call, Subject } from './subject.js';

const CEILING_HOURS = CEILING_MS / HOUR_MS;

interface PauseCall extends Call {
  /** Only a heartbeat has this. */
  readonly startsPause?: boolean;
}

/** The heartbeat of a server whose own leases last for at most an hour. */
function heartbeat(hasSeenJump: boolean, knownIdentity: string): (place: number) => PauseCall {
  return (place) => ({
    sql: callOf('heartbeat', [place, 'rows', soonMs(), HOUR_MS, '0/0', hasSeenJump, knownIdentity, 0].map(String)),
    startsPause: hasSeenJump || knownIdentity !== '',
  });
}

const ending = (hours: number): string =>
  `update holdfast.state set longest_ms = ${CEILING_MS}, resumes_at = now() + interval '${hours} h';`;
const hoursUntil = (time: string): string => `round(date_part('epoch', ${time} - now()) / 3600)`;

/** In each state, a running pause, another server or a stored lease needs the TTL ceiling. */
export const PAUSES: Subject<PauseCall> = {
  tables: ['leases', 'shares', 'servers', 'token_bound'],
  states: {
    running: ending(1),
    // The first caller is registered, so only the pause gives it a reason to write.
    'too long': `${ending(20)} insert into holdfast.servers values ('0', ${HOUR_MS}, 'rows', now());`,
    'bound by a token': `${ending(20)} insert into holdfast.token_bound values (true, now() + interval '15 h');`,
    'over for two servers': `${ending(-9)} insert into holdfast.servers values ('other', ${CEILING_MS}, 'rows', now());`,
    'over with a long lease': ending(-9) + row('c', '1'.repeat(32), 2),
  },
  calls: {
    heartbeat: heartbeat(false, ''),
    'report a jump': heartbeat(true, ''),
    'report a failover': heartbeat(false, 'another database'),
    acquire: LEASES.calls.acquire,
  },
  contents: `select longest_ms, ${hoursUntil('resumes_at')} as hours,
    coalesce((select ${hoursUntil('until')} from holdfast.token_bound), '-infinity') as bound from holdfast.state`,

  async check(calls, { results, rows: [after] }, inTurn, jump) {
    const [before] = (await inTurn([])).rows;
    const needed = calls.some((call) => call?.startsPause) ? CEILING_HOURS : Math.min(before.hours, CEILING_HOURS);
    assert(after.hours - Math.min(...jump) >= needed, `S1: a pause of ${needed} h ends after ${after.hours} h`);
    assert(after.hours >= before.bound, 'S2: the pause ends before the clock has passed a lost token');
    assert(after.longest_ms === CEILING_MS, 'S1: the TTL ceiling was lowered below a lease');
    assert(before.hours < 0 || !results.flat(2).includes('granted'), 'S1: a name was granted during a pause');
    if (calls.every((call) => call?.startsPause === undefined)) return;
    const most = Math.max(CEILING_HOURS + Math.max(...jump), before.bound);
    assert(after.hours <= most, `L3: a heartbeat has left a pause of ${after.hours} h`);
  },
};
