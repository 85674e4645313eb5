import { flagOf } from '../../config/options.js';
import type { PeerChannel } from '../../core/peers/peer-channel.js';
import { type DatabaseIds, INTENTS_OBJECTION, INTENTS_PROPOSAL } from '../../core/peers/topics.js';
import type { Clock } from '../../core/ports/index.js';
import { IntentsUnavailableError } from '../../idempotency/intent-store.js';
import { comparedId } from './intents-agreement.js';

/** A proposal is repeated, because messages may be lost. */
const PROPOSALS = 3;
const ANSWER_MS = 200;
/** How long a server waits for its subscription. Without one it still starts, since an ACL may deny the channel. */
const SUBSCRIBE_MS = 2_000;
/** A later objection comes from a server that was frozen, and must not end one that has served since. */
const LATE_ANSWER_MS = 10_000;

export const OTHER_DATABASE =
  'record databases differ: a running server on these Redis nodes uses another one, so work could run twice. Give all ' +
  `servers the same ${flagOf('intentsUrl')}. To change the database, stop them all and move the records first`;

export interface IntentsAdmissionOptions {
  readonly serverId: string;
  readonly clock: Pick<Clock, 'after' | 'nowMs'>;
  /** Reads the ids of this server's database afresh. */
  readonly readIds: () => Promise<DatabaseIds>;
  /** Whether a Redis node has been reached, and whether messages arrive. */
  readonly messaging: () => 'unreached' | 'reached' | 'subscribed';
  readonly onRefusal: (reason: string) => void;
}

/**
 * Keeps a starting server from using another database for idempotency records than the running servers on its Redis
 * nodes. It proposes its database's ids. A running server then reads its own, and objects if they differ.
 *
 * An objection counts only if the starting server reads the proposed ids again afterwards. One database never returns
 * to an earlier id, so a failover refuses nobody. Neither does silence, which leaves a difference to `IntentsAgreement`.
 */
export class IntentsAdmission {
  #state: 'starting' | 'admitted' | 'refused' = 'starting';
  #peers: PeerChannel | undefined;
  #admission: Promise<void> | undefined;
  #verification: Promise<void> | undefined;
  #proposalsLeft = 0;
  #proposed: { readonly ids: DatabaseIds; readonly atMs: number } | undefined;

  constructor(private readonly options: IntentsAdmissionOptions) {}

  start(peers: PeerChannel): void {
    this.#peers = peers;
    // A server that cannot read its ids has nothing to compare.
    peers.on(INTENTS_PROPOSAL, (ids, server) => void this.#answer(peers, server, ids).catch(() => undefined));
    peers.on(INTENTS_OBJECTION, ([server, ids]) => {
      if (server === this.options.serverId) this.#verification = this.#verifyObjection(ids).catch(() => undefined);
    });
  }

  /** Resolves once this server may begin attempts. Rejects if it is refused or cannot ask yet; the next call asks again. */
  admit(): Promise<void> {
    this.#admission ??= this.#propose().catch((error: unknown) => {
      this.#admission = undefined;
      throw error;
    });
    return this.#admission;
  }

  async #propose(): Promise<void> {
    const { clock, messaging, readIds } = this.options;
    const sleep = (ms: number): Promise<void> => new Promise((resolve) => clock.after(ms, resolve));
    const untilMs = clock.nowMs() + SUBSCRIBE_MS;
    while (messaging() !== 'subscribed' && clock.nowMs() < untilMs) await sleep(ANSWER_MS / 10);
    if (messaging() === 'unreached') throw new IntentsUnavailableError('the server has reached no Redis node yet');
    for (this.#proposalsLeft = PROPOSALS; this.#proposalsLeft > 0; this.#proposalsLeft -= 1) {
      const ids = await readIds();
      this.#proposed = { ids, atMs: clock.nowMs() };
      this.#peers?.send(INTENTS_PROPOSAL, ids);
      await sleep(ANSWER_MS);
      await this.#verification;
      if (this.#state === 'refused') throw new IntentsUnavailableError(OTHER_DATABASE);
    }
    this.#state = 'admitted';
  }

  async #answer(peers: PeerChannel, server: string, ids: DatabaseIds): Promise<void> {
    const isAdmitted = this.#state === 'admitted';
    const own = isAdmitted ? await this.options.readIds() : this.#proposed?.ids;
    const kind = own && comparedId(own, ids);
    if (kind === undefined || own?.[kind] === ids[kind]) return;
    if (isAdmitted) peers.send(INTENTS_OBJECTION, [server, ids]);
    // Of two servers that start together, the later keeps asking until the earlier is admitted and can object.
    else if (server < this.options.serverId) this.#proposalsLeft = PROPOSALS;
  }

  async #verifyObjection(ids: DatabaseIds): Promise<void> {
    const { clock, onRefusal, readIds } = this.options;
    if (clock.nowMs() > (this.#proposed?.atMs ?? 0) + LATE_ANSWER_MS) return;
    if (JSON.stringify(await readIds()) !== JSON.stringify(ids) || this.#state === 'refused') return;
    this.#state = 'refused';
    this.#admission = undefined;
    onRefusal(OTHER_DATABASE);
  }
}
