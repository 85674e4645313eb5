import { type Fetch, LeaseLostError, LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';

/** Checks that a handle learns of its loss behind a cache that looks only at URL and body, and drops the nonce. */
export async function expectNoCachedExtension(httpUrl: string): Promise<void> {
  const cache = new Map<string, Response>();
  const caching: Fetch = async (url, init) => {
    const { 'holdfast-nonce': _, ...headers } = init.headers;
    const response = cache.get(url + init.body) ?? (await fetch(url, { ...init, headers }));
    cache.set(url + init.body, response.clone());
    return response;
  };
  const [locks, direct] = [new LockClient(httpUrl, { fetch: caching }), new LockClient(httpUrl)];
  const handle = (await locks.acquire('cached')).handOff();
  const first = locks.restore(handle, { takeOver: false });
  await first.extend();
  await direct.restore(handle).release();
  await using _second = await direct.acquire('cached');
  expect(await first.extend().catch((error) => error)).to.be.instanceOf(LeaseLostError);
}
