import { join } from 'node:path';
import { Child } from '#support/child.js';
import { Deployment } from '#support/deployment.js';
import { ROOT } from '#support/project-root.js';
import { STORES } from './stores.js';

const BUILT_SERVER = join(ROOT, 'server/dist/main.js');
const [store, ...args] = process.argv.slice(2);

// The store and the server have process groups of their own, so that on Ctrl-C the server can be stopped first.
const group = store === 'sentinel' ? {} : undefined;
const config = store === 'postgres' ? STORES.postgres : { ...STORES.redlock, group };
const deployment = new Deployment({ ...config, args });
let server: Child | undefined;
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.on(signal, () => (server ? server.signal(signal === 'SIGHUP' ? 'SIGTERM' : signal) : process.exit(1)));
}

try {
  await deployment.start();
  if (store === 'postgres') {
    const { postgres } = deployment;
    process.stderr.write(`PostgreSQL runs with pid ${postgres.pid}; connect with: psql ${postgres.url()}\n`);
  } else {
    for (const [index, { url, pid }] of deployment.redises.entries()) {
      process.stderr.write(`redis-${index + 1} runs at ${url}, pid ${pid}\n`);
    }
    if (group !== undefined) {
      const [first] = deployment.group.sentinels;
      process.stderr.write(
        `three Sentinels watch them; fail over with: redis-cli -p ${first?.port} sentinel failover main\n`,
      );
    }
    // A temporary server declares the cluster, so that the real one can grant immediately. Its metrics show when.
    await (await deployment.addServer({ args: ['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'] })).stop();
  }
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exit(1);
}
const command = ['--no-memory-reducer', BUILT_SERVER, '--log-format', 'pretty', ...deployment.flags()];
server = new Child([process.execPath, ...command], { cwd: ROOT, stdio: 'inherit' });
const { code } = await server.ended;
await deployment.stop();
process.exit(code ?? 1);
