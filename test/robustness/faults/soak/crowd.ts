import { nowUs } from '#support/history/events.js';
import { SeededRandom } from '#support/seeded-random.js';
import type { Participant } from '../harness/participant.js';
import { type ProxiedDeployment, TTL_MS } from '../harness/proxied-deployment.js';
import { sleepUntil } from '../scenarios/steps.js';

/** The contended resources. */
export const NAMES = ['r-1', 'r-2', 'r-3'] as const;
/** The TTL of the leases on `KEPT`, which is long enough for some to survive a failover. */
export const KEPT_TTL_MS = 12_000;
export const KEPT = 'kept';
/** On a group, this many clients contend only for `KEPT`, and hold it for longer than its TTL. */
export const KEEPERS = 2;
const WAIT_MS = 4_000;
/** Most leases are short; some last long enough to need extensions. */
const SHORT_MS = 120;
const LONG_MS = 2 * TTL_MS;
const LONG_SHARE = 0.05;
/** Fraction of requests for a resource that is used only once. */
const ONCE_SHARE = 0.1;
/** Fraction of holders that stall past their lease and then try to write. */
const STALL_SHARE = 0.02;
export const STALL_MS = 1.2 * TTL_MS;
/** Pause after a failure, to avoid flooding a deployment that is down. */
const RETRY_DELAY_MS = 100;

/** A process was terminated with a command pending. */
class Gone extends Error {}

/** Client processes that each acquire, use and release one lease at a time, continuing after failures. */
export class Crowd {
  readonly #random: SeededRandom;
  readonly #gone = new Set<Participant>();
  readonly #loops = new Map<Participant, Promise<void>>();
  readonly #once = new Set<string>();
  #resting = false;
  #writes = 0;

  constructor(
    private readonly deployment: ProxiedDeployment,
    seed: number,
    private readonly usesHttp: (number: number) => boolean,
  ) {
    this.#random = new SeededRandom(seed);
  }

  get writes(): number {
    return this.#writes;
  }

  /** Number of distinct resources requested. */
  get names(): number {
    return [...NAMES, KEPT].length + this.#once.size;
  }

  /** Describes the clients that have crashed, as a Go client does at a panic or a data race. */
  get crashes(): readonly string[] {
    return [...this.#gone, ...this.#loops.keys()]
      .filter(({ crash }) => crash !== undefined)
      .map(({ name, crash }) => `client crashed: ${name} ended with ${crash}`);
  }

  async begin(): Promise<void> {
    await Promise.all(this.deployment.clients.map((client, index) => this.#join(client, index)));
  }

  /** Terminates a client immediately. */
  async end(number: number, how: 'killed' | 'leaves' = 'killed'): Promise<void> {
    const client = this.deployment.client(number);
    this.#gone.add(client);
    this.#loops.delete(client);
    await (how === 'killed' ? client.kill() : client.leave());
  }

  /** Replaces a terminated client. */
  async replace(number: number): Promise<void> {
    await this.#join(await this.deployment.replaceClient(number), number - 1);
  }

  /** Stops all clients after their current operation. */
  async rest(): Promise<void> {
    this.#resting = true;
    await Promise.all(this.#loops.values());
  }

  async #join(client: Participant, index: number): Promise<void> {
    const targets = this.usesHttp(index + 1) ? this.deployment.httpProxies : this.deployment.clientProxies;
    const from = index % targets.length;
    await client.connect(...targets.slice(from), ...targets.slice(0, from));
    const keeps = this.deployment.config.group !== undefined && index < KEEPERS;
    this.#loops.set(client, this.#work(client, this.#random.fork(), keeps));
  }

  async #work(client: Participant, random: SeededRandom, keeps: boolean): Promise<void> {
    while (!this.#resting && !this.#gone.has(client)) {
      try {
        await this.#lease(client, random, keeps);
      } catch (error) {
        if (error instanceof Gone) return;
        await sleepUntil(nowUs() + RETRY_DELAY_MS * 1_000);
      }
    }
  }

  async #lease(client: Participant, random: SeededRandom, keeps: boolean): Promise<void> {
    const name = keeps ? KEPT : this.#name(random);
    const order = <T>(give: () => Promise<T>): Promise<T> => {
      if (this.#gone.has(client)) throw new Gone();
      return give();
    };
    await order(() => client.acquire(name, keeps ? KEPT_TTL_MS : TTL_MS, WAIT_MS));
    try {
      await order(() => this.#write(client, name, random.chance(STALL_SHARE) ? STALL_MS : 0));
      await sleepUntil(nowUs() + 1_000 * (random.chance(LONG_SHARE) ? LONG_MS : random.unit() * SHORT_MS));
      await order(() => this.#write(client, name));
      for (const endUs = nowUs() + 2_000 * KEPT_TTL_MS; keeps && !this.#resting && nowUs() < endUs;) {
        await sleepUntil(nowUs() + 1_000 * SHORT_MS);
        await order(() => this.#write(client, name));
      }
    } finally {
      await order(() => client.release(name));
    }
  }

  async #write(client: Participant, name: string, stallMs = 0): Promise<void> {
    this.#writes += 1;
    await client.write(name, this.deployment.resource.address, `write-${this.#writes}`, { stallMs });
  }

  #name(random: SeededRandom): string {
    if (!random.chance(ONCE_SHARE)) return random.pick(NAMES);
    const name = `once-${this.#once.size + 1}`;
    this.#once.add(name);
    return name;
  }
}
