import { expect } from 'chai';
import { Deployment, type Store } from '#support/deployment.js';
import { PythonProgram } from '#support/sdks/python-program.js';
import type { Endpoint } from '#support/sdks/worker.js';

describe('the Python SDK, over gRPC and HTTP,', () => {
  let deployment: Deployment;

  async function deploy(store: Store): Promise<void> {
    deployment = await new Deployment({ store, args: ['--http-listen', '127.0.0.1:0'] }).start();
  }

  /** Runs a program once with each transport. It gets the transport's name as `via`. */
  const withEachTransport = (endpoints: readonly Endpoint[], source: string): PythonProgram[] =>
    (['address', 'httpUrl'] as const).map((via) =>
      PythonProgram.withClient(endpoints.map((endpoint) => endpoint[via]).join(), `via = "${via}"\n${source}`),
    );

  afterEach(async () => {
    await PythonProgram.killAll();
    await deployment.stop();
  });

  it('waits for, extends and releases many locks behind a balancer', async () => {
    await deploy('postgres');
    await deployment.addServer();
    await deployment.addServer();
    const balancer = await deployment.balance();
    const source = `from concurrent.futures import ThreadPoolExecutor
names = [f"{via}/{index}" for index in range(20)]
with ThreadPoolExecutor(20) as pool:
    leases = list(pool.map(lambda name: client.lock(name, ttl=6).acquire(), names))
    waiter = pool.submit(client.lock(names[0], wait=60).acquire)
    assert not leases[0].wait_lost(7) and not waiter.done()
    token = leases[0].token
    list(pool.map(holdfast.Lease.release, leases))
    assert next(client.observe(names[1])) is None
    print(waiter.result().token > token, sum(len(client.holders(name)) for name in names))`;
    const programs = withEachTransport([balancer], source);
    expect(await Promise.all(programs.map((program) => program.finish()))).to.deep.equal(Array(2).fill('True 1\n'));
  });

  it('follows a name past a frozen server, and raises once no server is left', async () => {
    await deploy('postgres');
    const first = await deployment.addServer();
    const second = await deployment.addServer();
    const programs = withEachTransport(
      [first, second],
      `try:
    for holder in client.observe("leader", resync_timeout=8): print(holder and holder.value)
except holdfast.UnavailableError as error: print(error)`,
    );
    await Promise.all(programs.map((program) => program.prints(/^None\n/)));
    first.signal('SIGSTOP');
    PythonProgram.withClient(second.httpUrl, 'client.lock("leader", value="ada").acquire(); input()');
    await Promise.all(programs.map((program) => program.prints(/ada/)));
    await Promise.all([first.kill(), second.kill()]);
    for (const program of programs) expect(await program.finish()).to.match(/^None\nada\nwatch out of date: .*\n$/);
  });
});
