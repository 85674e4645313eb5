import { expect } from 'chai';
import { runServer } from '#support/server-process.js';
import { tokenHash } from '../../../server/src/access/tokens.js';

describe('holdfast-server token', () => {
  it('writes only the token to a redirected stderr, so that the file is a valid header value', async () => {
    const { stdout, stderr } = await runServer({ args: ['token', 'prometheus'] });
    expect(stdout).to.equal(`prometheus sha256:${tokenHash(stderr)}\n`);
  });

  it('keeps the token on its own line when both streams lead to one place', async () => {
    const { stdout } = await runServer({ args: ['token', 'prometheus'], inside: ['sh', '-c', 'exec "$@" 2>&1', 'sh'] });
    expect(stdout).to.match(/^hf_\S+\nprometheus sha256:\w+\n$/);
  });
});
