import { join } from 'node:path';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { runIn } from './support/dist.js';

const PAGE = 'docs/guides/coming-from-redis-locks.md';

/** Runs the recipe on two items. `is_free` tries each lock as a process of the earlier or the later deploy would. */
const PROGRAM = `import holdfast, sys
from redis import Redis
url, address, recipe, during_work = sys.argv[1:]
redis, client, other, items = Redis.from_url(url), holdfast.Client(address), holdfast.Client(address), [1, 2]
redis.flushall()
def is_free():
    return redis.lock("report").acquire(blocking=False), other.lock("report").try_acquire() is not None
def work(item, token):
    print("item", item)
    exec(during_work)
try:
    exec(recipe)
except Exception as error:
    print(type(error).__name__)
print("free afterwards", *is_free())
other.close()`;

describe('the documented migration from redis-py', () => {
  let node: RedisServer;
  let server: ServerProcess;
  let python: string;

  before(async function () {
    this.timeout(900_000);
    python = join(await runIn(ROOT, 'scripts/tools/python-env'), 'bin/python');
    [node, server] = await Promise.all([startRedis(), startServer()]);
  });
  after(() => Promise.all([node.stop(), server.stop()]));

  /** Returns what the recipe printed, after checking that it has released both locks. */
  async function runRecipe(duringWork: string): Promise<readonly string[]> {
    const recipe = blocksOf(PAGE, pageText(PAGE)).find(({ words }) => words.includes('redis-py'))?.text ?? '';
    const env = { PYTHONPATH: join(ROOT, 'sdks/python/src') };
    const program = new Child([python, '-Bc', PROGRAM, node.url, server.address, recipe, duringWork], { env });
    const { stdout, stderr } = await program.result();
    const lines = stdout.trim().split('\n');
    expect(lines.pop(), stderr).to.equal('free afterwards True True');
    return lines;
  }

  it('excludes the processes of the earlier and the later deploy (S1)', async () => {
    expect(await runRecipe('print(*is_free())')).to.deep.equal(['item 1', 'False False', 'item 2', 'False False']);
  });

  it("restarts the old lock's timeout for each item", async () => {
    const lines = await runRecipe('print(redis.ttl("report") > 30); redis.expire("report", 30)');
    expect(lines).to.deep.equal(['item 1', 'True', 'item 2', 'True']);
  });

  it('stops the work when the old lock is lost', async () => {
    expect(await runRecipe('redis.flushall()')).to.deep.equal(['item 1', 'LockNotOwnedError']);
  });

  it('stops the work when the lease has ended', async () => {
    expect(await runRecipe('client.close()')).to.deep.equal(['item 1', 'LeaseLostError']);
  });
});
