import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { redisFlags } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { type RedisServer, startRedisServers } from '#support/redis-server.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

const PAGE = 'docs/operations/redis-nodes.md';
const QUICK = ['--default-ttl', '1s', '--max-ttl', '1s', '--redis-window', '600ms'];

/** The output of `holdfast ls --nodes --json`. */
interface Listed {
  readonly quorum: number;
  readonly generation: number;
  readonly nodes: readonly { readonly state: string; readonly memory: string }[];
}

describe('the manual’s procedures for Redis nodes', () => {
  let redises: readonly RedisServer[];
  const servers: ServerProcess[] = [];

  beforeEach(async () => {
    redises = await startRedisServers(4);
  });
  afterEach(() => Promise.all([...servers.splice(0), ...redises].map((started) => started.stop())));

  const redis = (number: number): RedisServer => redises[number - 1] as RedisServer;

  /** Starts a server on these nodes. `redis-3` may be a replacement process. */
  async function serverOver(numbers: readonly number[], ...more: readonly string[]): Promise<ServerProcess> {
    const store = redisFlags(numbers.map((number) => redis(number).url));
    const server = await startServer({ args: [...QUICK, ...store, ...more] });
    servers.push(server);
    return server;
  }

  const refused = (server: ServerProcess): Promise<unknown> =>
    eventually(PATIENCE_MS, 'its refusal', () => {
      return server.logs.some(({ event }) => event === 'configuration_conflict') || undefined;
    });

  async function listed({ address }: ServerProcess): Promise<Listed> {
    return JSON.parse((await runHoldfast(['ls', '--nodes', '--json'], { server: address })).stdout);
  }

  const allVote = (server: ServerProcess, count: number): Promise<Listed> =>
    eventually(PATIENCE_MS, `${count} nodes that vote`, async () => {
      const found = await listed(server);
      const voting = found.nodes.filter(({ state }) => state === 'admitted').length;
      return voting === count && found.quorum === (count >> 1) + 1 ? found : undefined;
    });

  /** Runs the manual's code block that contains `word`, with `third` as its `redis-3`. */
  async function follow(word: string, server: ServerProcess, third = redis(3)): Promise<void> {
    const block = blocksOf(PAGE, pageText(PAGE)).find(({ words }) => words.includes(word));
    if (block === undefined) throw new Error(`${PAGE} does not say how to ${word}`);
    for (const line of block.text.trim().split('\n')) {
      const [program, ...args] = line.split(' ');
      if (program === 'holdfast') {
        const { code, stderr } = await runHoldfast(args, { server: server.address });
        expect(code, stderr).to.equal(0);
        continue;
      }
      expect(program).to.equal('redis-cli');
      const there = args.flatMap((arg) =>
        arg === '-h' ? [] : arg === '10.0.0.3' ? ['-p', String(third.port)] : [arg],
      );
      await once(spawn('redis-cli', there, { cwd: third.directory, stdio: 'ignore' }), 'exit');
    }
  }

  const grants = async (server: ServerProcess): Promise<void> => {
    const { code, stderr } = await runHoldfast(['run', 'x', '--', 'true'], { server: server.address });
    expect(code, stderr).to.equal(0);
  };

  it('backs up a node without effect, quarantines it after a restart, and replaces it', async () => {
    const server = await serverOver([1, 2, 3]);
    const before = await allVote(server, 3);
    await follow('back-up', server);
    expect(existsSync(join(redis(3).directory, 'redis-3.rdb'))).to.equal(true);
    rmSync(join(redis(3).directory, 'redis-3.rdb'));
    expect(await listed(server)).to.deep.nested.include({
      generation: before.generation,
      'nodes[2].state': 'admitted',
    });
    await follow('upgrade', server);
    await grants(server);
    await redis(3).restart({ empty: true });
    expect((await allVote(server, 3)).nodes[2]?.memory).to.not.equal(before.nodes[2]?.memory);
    const moved = await serverOver([1, 2, 4]);
    await eventually(PATIENCE_MS, 'the other two', async () => (await listed(moved)).generation > 0 || undefined);
    await grants(moved);
    await follow('replace', moved);
    await allVote(moved, 3);
    await grants(server);
  });

  it('grows from one node to three, changes a setting, and shrinks again', async () => {
    const alone = await serverOver([1]);
    await allVote(alone, 1);
    const grown = await serverOver([1, 2, 3]);
    await allVote(grown, 1);
    await follow('grow', grown);
    expect(await allVote(grown, 3)).to.include({ quorum: 2 });
    const other = await serverOver([1, 2, 3], '--redis-window', '700ms');
    await refused(other);
    await follow('set', other);
    await grants(other);
    await refused(grown);
    await follow('shrink', other);
    expect(await allVote(other, 1)).to.include({ quorum: 1 });
    await grants(await serverOver([1], '--redis-window', '700ms'));
  });
});
