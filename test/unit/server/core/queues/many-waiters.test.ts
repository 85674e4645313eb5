import { expect } from 'chai';
import { CoreRig, hash } from '#support/core-rig.js';
import { LinkedList } from '../../../../../server/src/core/structures/linked-list.js';

const CROWD = 1_000;

describe('core: a long wait queue', () => {
  const find = LinkedList.prototype.find;
  let reads = 0;
  before(() => {
    LinkedList.prototype.find = function (suits) {
      return find.call(this, (item) => {
        reads += 1;
        return suits(item as never);
      }) as never;
    };
  });
  after(() => {
    LinkedList.prototype.find = find;
  });

  it('is not rescanned for every waiter whose session grace period ends (L4)', async () => {
    const rig = new CoreRig();
    const holder = await rig.client('holder');
    const held = holder.acquire('r', { ttlMs: 60_000 });
    const crowd = await rig.client('crowd');
    for (let index = 0; index < CROWD; index += 1) crowd.acquire('r', { waitMs: 600_000, hash: hash(`${index}`) });
    await rig.clock.settle();
    crowd.cut();
    holder.release(held);
    await rig.clock.settle();
    reads = 0;
    await rig.clock.advance(31_000);
    expect(rig.core.sizes()).to.include({ waiters: 0, resources: 0, sessionsDetached: 0 });
    expect(reads).to.be.lessThan(10 * CROWD);
  });

  it('is not scanned for every request that finds the lock held and does not wait', async () => {
    const rig = new CoreRig();
    const [holder, crowd] = [await rig.client('holder'), await rig.client('crowd')];
    holder.acquire('r');
    await rig.clock.settle();
    for (let index = 0; index < CROWD; index += 1) crowd.acquire('r', { names: ['r', `${index}`], waitMs: 600_000 });
    await rig.clock.settle();
    reads = 0;
    for (let index = 0; index < CROWD; index += 1) crowd.acquire('r');
    await rig.clock.settle();
    expect(crowd.all('denied')).to.have.length(CROWD);
    expect(reads).to.be.lessThan(10 * CROWD);
  });
});
