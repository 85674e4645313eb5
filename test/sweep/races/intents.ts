import assert from 'node:assert';
import { callOf, textArray } from '../../../server/src/store/postgres/sql-call.js';
import type { Call, Outcome, Subject } from './subject.js';

const KEEP_MS = '3600000';
const KEYS = ['a', 'b'];
const DONE = '{"kind":"done"}';
/** The attempt of the starting state has the token 1. */
const TOKEN_BY_PLACE = [3, 2, 4];

/** Builds a call on both keys, with the same other values for each. */
function batch(name: string, values: (token: number) => readonly unknown[]): (place: number) => Call {
  const column = (value: unknown): string => textArray(KEYS.map(() => String(value)));
  return (place) => ({
    sql: callOf(name, [KEEP_MS, column('default'), textArray(KEYS), ...values(TOKEN_BY_PLACE[place]).map(column)]),
  });
}

const begin = (takesOver: boolean) => batch('begin_intents', (token) => ['f', token, token, '', '', takesOver]);
const finish = (outcome: string) => batch('finish_intents', () => [1, 1, '', outcome]);
const settle = (outcome: string) => (place: number) => {
  const token = String(TOKEN_BY_PLACE[place]);
  return { sql: callOf('settle_intent', [KEEP_MS, 'default', 'a', token, token, '', '', outcome]) };
};
const records = (end: string): string =>
  `insert into holdfast.intents select 'default', key, 'f', now(), '1', 1, '', '', ${end} from unnest('{${KEYS}}'::text[]) key;`;

function orders(places: readonly number[]): number[][] {
  if (places.length === 0) return [[]];
  return places.flatMap((first) => orders(places.filter((place) => place !== first)).map((rest) => [first, ...rest]));
}

export const INTENTS: Subject = {
  tables: ['intents'],
  states: {
    absent: '',
    begun: records('null, null'),
    finished: records(`now(), '${DONE}'`),
    failed: records(`now(), '{"kind":"failed"}'`),
    kept: records(`now() + interval '1 h', '{"keepMs":${KEEP_MS},"kind":"done"}'`),
    expired: records(`now() - interval '1 day', '${DONE}'`),
  },
  calls: {
    begin: begin(false),
    'take over': begin(true),
    'take over and keep': batch('begin_kept_intents', (token) => ['f', token, token, '', '', true, KEEP_MS]),
    finish: finish(DONE),
    abandon: finish(''),
    settle: settle('{"kind":"failed"}'),
    'settle as not run': settle(''),
    reopen: (place) => {
      const token = String(TOKEN_BY_PLACE[place]);
      return { sql: callOf('reopen_intent', [KEEP_MS, 'default', 'a', token, token, '', '', '1']) };
    },
    import: batch('import_intents', (token) => ['f', 0, token, token, '', '', Date.now(), DONE]),
    forget: () => ({ sql: callOf('forget_intents', [KEEP_MS, '10']) }),
  },
  contents: `select key, token, outcome, finished_at < now() - interval '1 h' as expired from holdfast.intents order by 1`,

  /** Each key must end as if the calls had run one after another, for which the store contract checks S7. */
  async check(calls, outcome, inTurn) {
    const places = [...calls.keys()].filter((place) => outcome.results[place] !== undefined);
    const serial: Outcome[] = [];
    for (const order of orders(places)) serial.push(await inTurn(order));
    for (const [index, key] of KEYS.entries()) {
      const view = ({ results, rows }: Outcome): string =>
        JSON.stringify([
          places.map((place) => results[place].find(([entry]) => Number(entry) === index + 1)?.[1]),
          rows.find((row) => row.key === key && !row.expired),
        ]);
      assert(serial.map(view).includes(view(outcome)), `S7: no order of the calls gives ${view(outcome)}`);
    }
  },
};
