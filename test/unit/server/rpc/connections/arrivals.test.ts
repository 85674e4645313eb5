import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect } from 'chai';
import { Arrivals } from '../../../../../server/src/rpc/connections/arrivals.js';
import { beginsUrgentRequest } from '../../../../../server/src/rpc/http/urgent-requests.js';

const ACQUIRE = 'POST /holdfast.v1.LockService/Acquire HTTP/1.1';
const URGENT = [
  'GET /readyz HTTP/1.1',
  'HEAD /healthz HTTP/1.1',
  'POST /holdfast.v1.LockService/Extend HTTP/1.1',
  'POST /holdfast.v1.LockService/BatchLocks HTTP/1.1',
];

function arrive(requests: readonly string[]) {
  const arrivals = new Arrivals(beginsUrgentRequest);
  for (const request of requests) {
    const socket = new PassThrough().pause().end(request) as unknown as Socket;
    arrivals.add({ socket, cost: 1, run: () => undefined });
  }
  return (areMoreArriving: boolean) => arrivals.takeGroup(areMoreArriving).map(({ socket }) => String(socket.read()));
}

describe('new HTTP connections', () => {
  it('are served first in the middle of a burst if they carry a probe or an extension (L7)', async () => {
    const takeGroup = arrive([...Array(500).fill(ACQUIRE), ...URGENT, ...Array(500).fill(ACQUIRE)]);
    expect(takeGroup(true)).to.deep.equal([]);
    await nextTurn();
    expect(takeGroup(true)).to.have.members(URGENT);
    expect(takeGroup(false)).to.deep.equal(Array(64).fill(ACQUIRE));
  });

  it('are served during a burst that does not end', () => {
    expect(arrive(Array(8_192).fill(ACQUIRE))(true)).to.have.length(64);
  });
});
