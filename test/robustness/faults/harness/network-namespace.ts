import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { requireTools } from '#support/tools.js';

/** Number of /30 subnets in 198.18.0.0/15, the range reserved for network tests. */
const NETS = 2 ** 15;
const FAR_DEVICE = 'far';
const DEVICES = '/sys/class/net';
/** Every packet gets a random number of 32 bits. */
const RANDOMS = 2 ** 32;

/** A network namespace behind a veth pair, which can drop packets or limit bandwidth. Requires root. */
export class NetworkNamespace {
  static #made = 0;
  /** Address of the host end of the veth pair. */
  readonly near: string;
  /** Address of the namespace end. */
  readonly far: string;
  /** Command prefix that runs a program in the namespace. */
  readonly command: readonly string[];
  readonly #device: string;

  private constructor(private readonly keeper: ChildProcess) {
    const number = (process.pid * 8 + NetworkNamespace.#made) % NETS;
    NetworkNamespace.#made += 1;
    this.near = addressOf(number, 1);
    this.far = addressOf(number, 2);
    this.command = ['nsenter', `--net=/proc/${keeper.pid}/ns/net`, '--'];
    this.#device = `${devicesOf(process.pid)}${NetworkNamespace.#made}`;
  }

  /** Creates the namespace, or throws an error that explains why it cannot. */
  static async begin(): Promise<NetworkNamespace> {
    if (process.getuid?.() !== 0) throw new Error('only root may create network namespaces');
    requireTools('ip');
    // `cat` keeps the namespace alive until the parent exits and closes its input.
    const side = new NetworkNamespace(spawn('unshare', ['--net', 'cat'], { stdio: ['pipe', 'ignore', 'ignore'] }));
    try {
      await side.#connect();
      return side;
    } catch (error) {
      side.end();
      throw error;
    }
  }

  /** Returns why namespaces are unavailable on this machine, or `undefined` if they work. */
  static async impossible(): Promise<string | undefined> {
    try {
      const side = await NetworkNamespace.begin();
      try {
        side.lose(1);
        side.slow(1_000);
      } finally {
        side.end();
      }
      return undefined;
    } catch (error) {
      return `no network namespace with loss: ${error instanceof Error ? error.message : String(error)}`;
    }
  }

  /** Drops this percentage of packets in both directions. Drops happen on ingress, unnoticed by the sender. */
  lose(percent: number): void {
    const limit = Math.round((RANDOMS * percent) / 100);
    // BPF program: drop the packet if a random number is below the limit, otherwise take the default action.
    const drops = `4,32 0 0 4294963256,53 1 0 ${limit},6 0 0 2,6 0 0 4294967295`;
    this.#atBothEnds(
      (device) => `tc filter replace dev ${device} ingress prio 1 handle 1 bpf direct-action bytecode`,
      drops,
    );
  }

  /** Limits bandwidth in both directions. Packets that overflow a short queue are dropped. */
  slow(bitsPerSecond: number): void {
    const shape = `tbf rate ${bitsPerSecond}bit burst 1600 limit 8000`;
    this.#atBothEnds((device) => `tc qdisc replace dev ${device} root ${shape}`);
  }

  /** Removes packet loss and bandwidth limits. */
  heal(): void {
    this.#atBothEnds((device) => `tc filter del dev ${device} ingress`);
    this.#atBothEnds((device) => `tc qdisc replace dev ${device} root pfifo`);
  }

  /** Number of TCP segments retransmitted from the namespace. */
  get retransmits(): number {
    const lines = readFileSync(`/proc/${this.keeper.pid}/net/snmp`, 'utf8').split('\n');
    const [names = [], values = []] = lines.filter((line) => line.startsWith('Tcp:')).map((line) => line.split(' '));
    return Number(values[names.indexOf('RetransSegs')]);
  }

  /** Tears down the namespace. The caller must stop the processes that it started there. */
  end(): void {
    this.keeper.kill('SIGKILL');
    removeDevice(this.#device);
  }

  async #connect(): Promise<void> {
    const { keeper, near, far } = this;
    // A failed spawn is detected by the missing process id.
    keeper.on('error', () => undefined);
    const network = (pid: number | 'self' = 'self'): string => readlinkSync(`/proc/${pid}/ns/net`);
    await eventually(PATIENCE_MS, 'a network namespace', () => {
      if (keeper.exitCode !== null || keeper.pid === undefined) throw new Error('unshare --net failed');
      return network(keeper.pid) !== network() || undefined;
    });
    run(`ip link add ${this.#device} type veth peer name ${FAR_DEVICE} netns ${keeper.pid}`);
    run(`ip address add ${near}/30 dev ${this.#device}`);
    run(`ip address add ${far}/30 dev ${FAR_DEVICE}`, this.command);
    run('ip link set lo up', this.command);
    this.#atBothEnds((device) => `ip link set ${device} up`);
    this.#atBothEnds((device) => `tc qdisc add dev ${device} clsact`);
  }

  #atBothEnds(command: (device: string) => string, ...more: readonly string[]): void {
    run(command(this.#device), [], more);
    run(command(FAR_DEVICE), this.command, more);
  }
}

const devicesOf = (pid: number): string => `hf${pid}-`;

/** Removes a process's veth pairs, which would linger if the namespace had unsent data. */
export function removeVethPairs(pid: number): void {
  for (const device of devices()) if (device.startsWith(devicesOf(pid))) removeDevice(device);
}

function devices(): readonly string[] {
  return existsSync(DEVICES) ? readdirSync(DEVICES) : [];
}

/** Removes a veth device and its peer. */
function removeDevice(device: string): void {
  if (devices().includes(device)) run(`ip link delete ${device}`);
}

function addressOf(net: number, host: number): string {
  const offset = net * 4 + host;
  return `198.${18 + (offset >> 16)}.${(offset >> 8) & 255}.${offset & 255}`;
}

function run(command: string, before: readonly string[] = [], after: readonly string[] = []): void {
  const [program = '', ...args] = [...before, ...command.split(' '), ...after];
  execFileSync(program, args, { stdio: ['ignore', 'ignore', 'pipe'] });
}
