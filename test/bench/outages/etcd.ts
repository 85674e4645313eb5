import { randomUUID } from 'node:crypto';
import { setTimeout as elapsed } from 'node:timers/promises';
import { eventually, PATIENCE_MS } from '../../support/deadline.js';
import { etcd } from '../systems/etcd.js';
import type { Testbed } from '../systems/testbed.js';
import { DOWN_MS, restartInTurn } from './events.js';
import { type Acquire, type Locker, measureOutage, type Outage } from './load.js';

const TTL_SECONDS = 30;
const ANSWER_MS = 1_000;
const POLL_MS = 500;

type Answer = { readonly ID?: string; readonly succeeded?: true };

export async function restartEtcd(testbed: Testbed): Promise<Outage> {
  const members = (await etcd(3, 'http')(testbed)).split(',');
  const [first, second] = [await connect(testbed, members, 0), await connect(testbed, members, 1)];
  return measureOutage(first, second, () => restartInTurn((index) => testbed.restartServer(index, DOWN_MS)));
}

/** A client of etcd's JSON gateway, with one lease for all its locks. A failed call moves it to the next member. */
async function connect(testbed: Testbed, members: readonly string[], firstMember: number): Promise<Locker> {
  let member = firstMember;
  const call = (path: string, body: object): Promise<Answer> =>
    eventually(PATIENCE_MS, `an answer to ${path}`, async () => {
      const asked = member;
      const request = { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(ANSWER_MS) };
      const answer = await fetch(`http://${members[asked]}/v3/${path}`, request)
        .then((response) => (response.ok ? (response.json() as Promise<Answer>) : undefined))
        .catch(() => undefined);
      if (answer === undefined && member === asked) member = (asked + 1) % members.length;
      return answer;
    });
  const { ID } = await call('lease/grant', { TTL: TTL_SECONDS });
  const extending = setInterval(
    () => call('lease/keepalive', { ID }).catch(() => undefined),
    (TTL_SECONDS * 1_000) / 3,
  );
  testbed.onStop(() => clearInterval(extending));

  const exclusive: Acquire = async (name, signal) => {
    const [key, value] = [btoa(name), btoa(randomUUID())];
    const when = async (condition: object, ...success: readonly object[]): Promise<boolean> =>
      (await call('kv/txn', { compare: [{ key, ...condition }], success })).succeeded === true;
    const free = { target: 'CREATE', create_revision: 0 };
    const own = { target: 'VALUE', value };
    // A call whose answer was lost may have taken the lock.
    while (!(await when(free, { request_put: { key, value, lease: ID } })) && !(await when(own)))
      await elapsed(POLL_MS, undefined, { signal });
    return async () => {
      const isKept = await when(own);
      await when(own, { request_delete_range: { key } });
      return isKept;
    };
  };
  return { exclusive };
}
