import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { type Client, InvalidArgumentError, LeaseLostError } from '@holdfast/client';
import { expect } from 'chai';
import { feature } from '#support/features/feature.js';

const failureOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);

feature('reentry', (deployment) => {
  let client: Client;
  let rival: Client;
  let name: string;
  let other: string;
  beforeEach(async () => {
    [client, rival] = [await deployment.connect(), await deployment.connect()];
    name = `reentry/${randomUUID()}`;
    other = `${name}/other`;
  });

  it('joins the enclosing lease on request, and leaves it held', async () => {
    await client.using([name, other], async (outer) => {
      const inner = await client.using(name, { join: outer, mode: 'shared' }, async (lease) => {
        expect([lease.id, lease.mode, [...lease.tokens]]).to.deep.equal([outer.id, 'exclusive', [[name, outer.token]]]);
        await lease.release();
        return lease;
      });
      expect([inner.state, inner.remainingMs(), inner.signal.aborted]).to.deep.equal(['released', 0, false]);
      expect(() => inner.token).to.throw(LeaseLostError, 'has been released');
      expect(await failureOf(inner.extend())).to.be.instanceOf(LeaseLostError);
      outer.assertHeld();
      expect([await client.tryAcquire(name), await rival.tryAcquire(name)]).to.deep.equal([undefined, undefined]);
    });
    await rival.acquire([name, other], { waitMs: 5_000 });
  });

  it('keeps the lock until the last user is done, even if that is not the first', async () => {
    const [outer, inner] = await client.using(name, async (lease) => [
      lease,
      await client.acquire(name, { join: lease }),
    ]);
    expect([outer?.state, inner?.state]).to.deep.equal(['released', 'held']);
    expect(await rival.tryAcquire(name)).to.equal(undefined);
    expect(await client.tryAcquire(name, { join: outer })).to.equal(undefined);
    await inner?.release();
    await rival.acquire(name, { waitMs: 5_000 });
  });

  it('joins only the lease in join, whatever the asynchronous context is', async () => {
    await client.using(name, async (outer) => {
      // A task that an in-process queue starts here for another request has this context, but not this lease.
      expect(await client.tryAcquire(name, { join: undefined })).to.equal(undefined);
      await using own = await client.acquire(other);
      expect(await client.tryAcquire(name, { join: own })).to.equal(undefined);
      expect(await client.using(name, { join: [own, outer] }, ({ id }) => id)).to.equal(outer.id);
      const refused = [
        rival.acquire(name, { join: outer }),
        client.acquire(name, { join: outer.id as never }),
        client.acquire(name, { reentrant: true } as object),
      ];
      for (const error of await Promise.all(refused.map(failureOf)))
        expect(error).to.be.instanceOf(InvalidArgumentError);
    });
  });

  it('takes a new lease if the one in join was released, but not if it was lost', async () => {
    const released = await client.acquire(name);
    await released.release();
    const lease = await client.acquire(name, { join: released });
    const lost = once(lease.signal, 'abort');
    await deployment.cli('revoke', name, '--now', '--yes');
    await lost;
    expect(await failureOf(client.acquire(name, { join: lease }))).to.be.instanceOf(LeaseLostError);
  });

  it('refuses an upgrade, a partial overlap, a minimum hold and an aborted signal', async () => {
    await client.using(name, { mode: 'shared' }, async (join) => {
      const refusals = [
        [client.acquire(name, { join }), 'cannot be upgraded'],
        [client.tryAcquire([name, other], { join, mode: 'shared' }), 'only partly covered'],
        [client.acquire(other, { join, holdLeastMs: 1_000 }), 'omitted with join'],
      ] as const;
      const errors = await Promise.all(refusals.map(([call]) => failureOf(call)));
      for (const [index, [, text]] of refusals.entries()) {
        expect(errors[index]).to.be.instanceOf(InvalidArgumentError).and.have.property('message').that.includes(text);
      }
      const signal = AbortSignal.abort('too late');
      expect(await failureOf(client.acquire(name, { join, mode: 'shared', signal }))).to.equal('too late');
    });
    await rival.acquire([name, other], { waitMs: 5_000 });
  });

  it('never joins a permit, or joins as one, or as once', async () => {
    await client.using({ name, of: 1 }, async (permit) => {
      expect(await client.tryAcquire({ name, of: 1 }, { join: permit })).to.equal(undefined);
      await client.using(name, { join: permit }, async (lock) => {
        expect(lock.id).not.to.equal(permit.id);
        expect(await client.tryAcquire({ name, of: 1 }, { join: lock })).to.equal(undefined);
        const joined = client.once(name, { join: lock } as object, () => 'ran');
        expect(await failureOf(joined)).to.be.instanceOf(InvalidArgumentError);
      });
    });
  });

  it('tells every user of a loss', async () => {
    const outer = await client.acquire(name, { ttlMs: 2_000, autoExtend: false });
    const inner = client.using(name, { join: outer }, ({ signal }) => once(signal, 'abort'));
    const [error] = await Promise.all([failureOf(inner), once(outer.signal, 'abort')]);
    expect(error).to.be.instanceOf(LeaseLostError);
  });

  it("aborts a helper's signal with the campaign whose term it joined", async () => {
    const leave = new AbortController();
    const helper = await client.campaign(name, { signal: leave.signal }, async (term) => {
      const joined = await client.acquire(name, { join: term });
      leave.abort('shutdown');
      return joined;
    });
    expect([helper?.signal.reason, helper?.state]).to.deep.equal(['shutdown', 'held']);
  });

  it('lets running work join while the client is closing', async () => {
    let closed: Promise<void> | undefined;
    await client.using(name, async (join) => {
      closed = client.close({ finishWithinMs: 30_000 });
      expect(await client.using(name, { join }, (lease) => lease.token)).to.equal(join.token);
    });
    await closed;
  });
});
