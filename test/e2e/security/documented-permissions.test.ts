import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { makeToken } from '../../../server/src/access/tokens.js';

const PAGE = 'docs/operations/security.md';

describe('the documented permissions', () => {
  const [reports, relay] = [makeToken('reports'), makeToken('relay')];
  let folder: string;
  let server: ServerProcess;

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-rules-'));
    const rules = blocksOf(PAGE, pageText(PAGE)).find(({ text }) => text.startsWith('# who'))?.text ?? '';
    writeFileSync(join(folder, 'permissions'), rules);
    writeFileSync(join(folder, 'tokens'), `${reports.line}\n${relay.line}`);
    server = await startServer({
      args: ['tokens', 'permissions'].flatMap((name) => [`--${name}`, join(folder, name)]),
    });
  });
  after(async () => {
    await server.stop();
    rmSync(folder, { recursive: true });
  });

  it('suffice for a scheduled job', async () => {
    await using client = await connect(server.address, { token: reports.token });
    let runs = 0;
    await client.runScheduled('report', { everyMs: 1_000 }, () => runs++);
    expect(runs).to.equal(1);
  });

  it('suffice for a partition group', async () => {
    await using client = await connect(server.address, { token: relay.token });
    const stop = new AbortController();
    await client.runPartitions('outbox', 1, { signal: stop.signal }, async () => stop.abort());
    expect(stop.signal.aborted).to.equal(true);
  });
});
