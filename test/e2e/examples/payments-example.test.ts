import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { FROM_SOURCES } from '#support/snippets.js';

describe('the payments example', () => {
  it('starts with one command and pays once, also after a token refresh', async () => {
    const child = spawn(process.execPath, [...FROM_SOURCES, join(ROOT, 'test/demo/run-payments.ts')], {
      env: { ...process.env, PORT: '0' },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const closed = once(child, 'close');
    try {
      const url = /http:\S+/.exec(String(await Promise.race([once(child.stdout, 'data'), closed])))?.[0];
      const pay = async (key: string, cents: number, token = 'ann-1'): Promise<number> => {
        const headers = {
          authorization: `Bearer ${token}`,
          'idempotency-key': key,
          'content-type': 'application/json',
        };
        return (await fetch(`${url}/payments`, { method: 'POST', headers, body: JSON.stringify({ to: 'bob', cents }) }))
          .status;
      };
      expect(await Promise.all([pay('a', 500), pay('a', 500, 'ann-2')])).to.deep.equal([201, 201]);
      expect(await Promise.all([pay('a', 6), pay('b', 1e6), pay('c', -1), pay('d', 1, 'eve')])).to.deep.equal([
        422, 402, 400, 401,
      ]);
      const balance = await fetch(`${url}/balance`, { headers: { authorization: 'Bearer bob-1' } });
      expect(await balance.json()).to.deep.equal({ cents: 10_500 });
    } finally {
      child.kill();
      await closed;
    }
  });
});
