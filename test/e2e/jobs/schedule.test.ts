import { hash, randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AccessDeniedError, type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { SnippetFolder } from '#support/snippets.js';

const EVERY_SECOND = { cron: '* * * * * *', timeZone: 'UTC', catchUp: false } as const;

const until = (what: string, holds: () => boolean): Promise<true> =>
  eventually(PATIENCE_MS, what, () => holds() || undefined);

describe('schedule with real servers', () => {
  let servers: ServerProcess[];
  let clients: Client[];
  let calls: Promise<void>[];

  /** Starts a job, and returns the lists that its ticks and errors are added to. */
  function start(client: Client, name: string, options: object): { ticks: Date[]; errors: Error[] } {
    const seen = { ticks: [] as Date[], errors: [] as Error[] };
    const onError = (error: unknown): unknown => seen.errors.push(error as Error);
    clients.push(client);
    calls.push(client.schedule(name, { ...EVERY_SECOND, ...options, onError }, (_, at) => seen.ticks.push(at)));
    return seen;
  }

  beforeEach(() => {
    [servers, clients, calls] = [[], [], []];
  });
  afterEach(async () => {
    await Promise.all([...clients.map((client) => client.close()), ...calls]);
    await Promise.all(servers.map((server) => server.stop()));
  });

  it('prints permission lines with which a denied job runs', async () => {
    const folder = new SnippetFolder();
    const [token, tokens, permissions] = [randomUUID(), join(folder.path, 'tokens'), join(folder.path, 'permissions')];
    const catchUp = { withinMs: 60_000, since: new Date(0) };
    const startWith = async (rules: string): Promise<readonly ReturnType<typeof start>[]> => {
      writeFileSync(permissions, rules);
      const server = await startServer({ args: ['--tokens', tokens, '--permissions', permissions] });
      servers.push(server);
      const client = await connect(server.address, { token, namespace: 'shop/eu' });
      return [start(client, 'bill #1@*', { catchUp }), start(client, 'report', {})];
    };
    try {
      writeFileSync(tokens, `biller sha256:${hash('sha256', token)}\n`);
      const denied = await startWith('biller acquire default/other\n');
      // The first denial comes from the check at the start, and the second from a tick.
      await until('two denials each', () => denied.every(({ errors }) => errors.length > 1));
      const lines = denied.flatMap(({ errors: [first, second] }) => {
        expect(first).to.be.instanceOf(AccessDeniedError).and.to.include({ reason: 'NOT_PERMITTED' });
        expect(second?.message.split('\n').slice(1)).to.deep.equal(first?.message.split('\n').slice(1));
        return first?.message.split('\n').slice(2) ?? [];
      });
      const allowed = await startWith(lines.join('\n').replaceAll('<identity>', 'biller'));
      await until('a tick each', () => allowed.every(({ ticks }) => ticks.length > 0));
      expect(allowed.flatMap(({ errors }) => errors).filter((each) => each instanceof AccessDeniedError)).to.be.empty;
    } finally {
      folder.remove();
    }
  });
});
