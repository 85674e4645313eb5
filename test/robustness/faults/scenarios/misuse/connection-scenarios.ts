import { connect, type Socket } from 'node:net';
import { STEP_TIMEOUT_MS } from '../../harness/proxied-deployment.js';
import type { Control } from '../../harness/stage.js';
import type { Scenario } from '../scenario.js';
import { type Misused, misuse } from './misuse.js';

const CAP = 2_000;
const CONNECTIONS = 20_000;
const AT_ONCE = 500;
/** Loopback source addresses. One alone has too few ports for this many connections. */
const ADDRESSES = 10;
/** Allowance for the server's other, temporary file descriptors. */
const OTHER_FILES = 10;
/** Memory allowance for the idle connections that the server keeps. */
const MAX_GROWTH_MB = 160;

const NO_CAP: Control = {
  without: 'the connection limit',
  edits: [
    {
      file: 'server/src/rpc/connections/listener.ts',
      original: 'server.maxConnections = maxConnections;',
      replacement: 'server.maxConnections = maxConnections + Infinity;',
    },
  ],
  breaks: /^H13: \d+ connections kept/,
};

/** Connections that send nothing. */
class Silent {
  readonly #open = new Set<Socket>();

  constructor(private readonly address: string) {}

  /** Resolves when the connection is established, refused or closed. */
  dial(from: string): Promise<void> {
    const [host = '', port = ''] = this.address.split(':');
    return new Promise((resolve) => {
      const socket = connect({ host, port: Number(port), localAddress: from }).resume();
      this.#open.add(socket);
      socket.once('connect', () => resolve());
      socket.on('error', () => undefined);
      socket.once('close', () => {
        this.#open.delete(socket);
        resolve();
      });
    });
  }

  /** Number of connections that appear open to the client. */
  get count(): number {
    return this.#open.size;
  }

  end(): void {
    for (const socket of this.#open) socket.resetAndDestroy();
  }
}

async function dialled({ id, stage, deployment, watch }: Misused): Promise<string> {
  const silent = new Silent(deployment.server().address);
  const filesBefore = watch.files;
  let most = 0;
  try {
    for (let made = 0; made < CONNECTIONS && most <= CAP; made += AT_ONCE) {
      const from = `127.0.0.${1 + ((made / AT_ONCE) % ADDRESSES)}`;
      await Promise.all(Array.from({ length: AT_ONCE }, () => silent.dial(from)));
      // Once the server responds, it has accepted or closed all the connections.
      await deployment.metrics();
      most = Math.max(most, watch.files - filesBefore - OTHER_FILES);
    }
    stage.check(id, `${most} connections kept, and ${CAP} allowed`, most <= CAP);
    if (most > CAP) throw new Error('more and more are kept');
    await stage.soon(id, 'those over the limit closed', STEP_TIMEOUT_MS, () => silent.count <= CAP);
    const kept = silent.count;
    stage.check(id, `only ${kept} connections kept`, kept > CAP - OTHER_FILES);
    return `${kept} kept, ${CONNECTIONS - kept} closed at once`;
  } finally {
    silent.end();
  }
}

const H13: Scenario = {
  id: 'H13',
  runsAlone: true,
  title: `${CONNECTIONS} connections, ${AT_ONCE} at a time, to a server limited to ${CAP}`,
  control: NO_CAP,
  play: misuse('H13', {
    // These connections ignore pings, so keepalive would close them and free capacity.
    serverArgs: ['--max-connections', String(CAP), '--keepalive-interval', '10m'],
    maxGrowthMb: MAX_GROWTH_MB,
    play: dialled,
  }),
};

export const CONNECTION_SCENARIOS = { H13 };
