import * as protocol from '@holdfast/protocol';
import { callerNamed } from '../../../../server/src/handlers/caller.js';
import { decodeMessage } from '../../../../server/src/rpc/lease/frame-decoder.js';
import { RED_KEY, RED_NAMES, sessionId } from './honest-team.js';

const CODECS = { ...protocol };
const NAMES = [...RED_NAMES, `intent:${RED_KEY}-0`, 'blue/a', 'blue/a', 'blue/b', 'blue/b', 'intent:blue/1'];
const SIGNED = [-(2n ** 63n), -1n, 0n, 1n, 2n ** 31n, 2n ** 53n, 2n ** 63n - 1n];
const UNSIGNED = [0n, 1n, 2n ** 32n, 2n ** 53n + 1n, 2n ** 63n - 1n, 2n ** 63n, 2n ** 64n - 1n];
const SIZES = [0, 1, 1_000, 1_001, 2 ** 32 - 1];
const TEXTS = ['', 'red', 'a\u0000b', 'é'.repeat(600)];
const NO_LEASE = { leaseId: sessionId(999), token: 777n, sessionId: sessionId(998) };

/**
 * A client of the team blue that chooses every field of every frame and call freely. It knows all that listings show:
 * names, session ids, lease ids and tokens. It lacks only the secrets of others. Most values are plausible, because an
 * invalid message gets no further than the first check.
 */
export class DishonestClient {
  readonly #acquires = new Map();
  readonly #grants = new Map();
  #frameId = 20;
  #stream;

  /** `onSent` gets the type and the bytes of each message. */
  constructor(service, random, onSent) {
    this.service = service;
    this.random = random;
    this.onSent = onSent;
    this.sessionId = sessionId(random.pick([1, 2, 3]));
    this.secret = this.#secret();
  }

  step() {
    const { random } = this;
    const dice = random.unit();
    if (dice < 0.25) this.#call();
    else if (dice < 0.5 || this.#stream === undefined) this.#reconnect();
    else if (dice < 0.75) this.#acquires.set(this.#frameId + 1, this.#send('acquire', this.#acquire()));
    else if (dice < 0.78) this.cut();
    else if (dice < 0.79) this.#send('close', {});
    else {
      const [requestId, count] = [this.#requestId(), BigInt(random.pick([0, 1, 2]))];
      const frames = {
        release: { requestId, lost: random.chance(0.3) },
        cancel: { requestId },
        extend: { requestId },
        heartbeat: {
          pushSeen: this.#or(count, UNSIGNED),
          heldCount: this.#or(0, SIZES),
          heldHash: this.#or(0n, UNSIGNED),
        },
        heldList: { heartbeatId: BigInt(this.#frameId), requestIds: [requestId], last: random.chance(0.8) },
      };
      this.#send(...random.pick(Object.entries(frames)));
    }
  }

  cut() {
    this.#stream?.closed();
    this.#stream = undefined;
  }

  #reconnect() {
    const { random } = this;
    if (random.chance(0.5)) this.cut();
    if (random.chance(0.15)) this.sessionId = this.#anyLease().sessionId;
    if (random.chance(0.05)) this.secret = this.#secret();
    const stream = random.pick(this.service.servers).core.connect({
      send: (frame) => frame.kind === 'granted' && this.#grants.set(frame.id, frame),
      end: () => {
        if (this.#stream === stream) this.#stream = undefined;
      },
    });
    this.#stream = stream;
    const resume = random.chance(0.85);
    this.#send('open', {
      ...{ protocolVersion: this.#or(1, SIZES), sessionId: this.sessionId, sessionSecret: this.secret, resume },
      ...{
        clientName: this.#or('red-1', TEXTS),
        namespace: this.#or('', TEXTS),
        knowsOtherServers: random.chance(0.5),
        firstSessionId: this.#or(this.#anyLease().sessionId, TEXTS),
      },
    });
    for (let last = !resume; !last;) {
      last = random.chance(0.8);
      this.#send('resume', { entries: Array.from({ length: random.pick([1, 2, 5]) }, () => this.#entry()), last });
    }
  }

  #entry() {
    const { random } = this;
    const requestId = this.#requestId();
    const [before, grant] = [this.#acquires.get(Number(requestId)), this.#grants.get(Number(requestId))];
    const fresh = this.#acquire();
    const slots = before?.permit &&
      grant && { permit: { ...before.permit, slots: { indexes: grant.slots ?? [grant.slot ?? 0] } } };
    // It repeats the request, changes one thing about it, or lists something else under its id.
    const change = random.pick([
      {},
      {},
      { mode: fresh.mode },
      { resources: fresh.resources },
      { waitMs: 20_000n },
      fresh,
    ]);
    const earlierSecrets = before && random.chance(0.9) ? [...before.earlierSecrets, before.secret].slice(-7) : [];
    const acquire = { ...(before ?? fresh), ...slots, ...change, secret: fresh.secret, earlierSecrets };
    if (random.chance(0.8)) this.#acquires.set(Number(requestId), acquire);
    const { leaseId, token } = grant && random.chance(0.8) ? { ...grant, token: grant.tokens[0] } : this.#anyLease();
    const tokens = Array(acquire.resources.length).fill(this.#or(token, [...UNSIGNED, token + 1n, token + 1n], 0.2));
    const [heldMs, waitedMs] = [this.#or(0n, [undefined, 500n, ...SIGNED], 0.3), this.#or(0n, SIGNED, 0.5)];
    const claim = this.#or(random.pick([1, 2, 3]), [0, 4]);
    return { claim, acquire, requestId, leaseId, tokens, heldMs, waitedMs, lost: random.chance(0.2) };
  }

  #acquire() {
    const { random } = this;
    const leaseIds = { leaseIds: [this.#anyLease().leaseId] };
    const [slot, weight] = [this.#or(0, SIZES), this.#or(2, SIZES)];
    const kind = random.pick([
      ...[{}, {}, { mode: 1 }, { mode: this.#or(2, [3]) }],
      { permit: { of: this.#or(random.pick([1, 33]), SIZES), resizable: random.chance(0.3) } },
      { permit: random.chance(0.5) ? { of: 33, slot } : { of: 33, slots: { indexes: [slot] } } },
      { permit: { weight, capacity: this.#or(3, SIZES), resizable: true } },
    ]);
    return {
      ...{ resources: this.#names().map((name) => ({ name })), secret: this.#secret(), earlierSecrets: [], ...kind },
      ...{
        ttlMs: this.#or(random.pick([1_000n, 30_000n]), SIGNED),
        waitMs: this.#or(random.pick([0n, 20_000n]), SIGNED),
      },
      ...{ manualExtension: random.chance(0.2), traceparent: this.#or('', TEXTS), tracestate: this.#or('', TEXTS) },
      ...(random.chance(0.3) && { holdLeastMs: this.#or(5_000n, SIGNED) }),
      ...(random.chance(0.15) && { maxHoldMs: this.#or(1_000n, SIGNED) }),
      ...(random.chance(0.2) && { [random.pick(['under', 'perhapsUnder'])]: leaseIds }),
      ...(random.chance(0.1) && { value: this.#or(`${RED_KEY}-0`, TEXTS) }),
    };
  }

  /** Makes a unary call about locks or idempotency records. */
  #call() {
    const { random } = this;
    const [names, namespace, text] = [this.#names(), this.#or('', TEXTS, 0.1), this.#or('red', TEXTS, 0.3)];
    const size = random.chance(0.7) ? { of: this.#or(1, SIZES) } : { weight: this.#or(2, SIZES), capacity: 3 };
    const permit = { name: names[0], resizable: random.chance(0.5), ...size };
    const lock = {
      ...random.pick([{ names }, { names }, { sharedNames: names }, { permit }]),
      // These are the keys of the honest caller. They prove nothing for another identity.
      ...{ namespace, key: `7d0e58b1-4c39-a2f6-0b9e-1c8d3a75f0a${random.pick([0, 1])}`, lost: random.chance(0.3) },
      ttlMs: this.#or(1_000n, UNSIGNED),
    };
    const times = { waitMs: 50n, waitedMs: 9_000n, holdLeastMs: 1_000n, maxHoldMs: 1_000n };
    for (const field of Object.keys(times)) times[field] = this.#or(random.pick([0n, times[field]]), UNSIGNED);
    const { leaseId, resource = '', token } = this.#anyLease();
    const key = resource.split('intent:')[1] ?? random.pick([`${RED_KEY}-0`, `${RED_KEY}-1`, 'blue/1']);
    const attempt = { namespace, key, leaseId, token: this.#or(token, UNSIGNED) };
    const result = { result: { $case: random.pick(['json', 'missing']), value: this.#or('0', TEXTS, 0.3) } };
    const outcome = random.pick([
      { $case: 'done', value: result },
      { $case: 'notDone', value: {} },
    ]);
    const records = {
      begin: {
        ...{ attempt, fingerprint: this.#or('ten', TEXTS), clientName: text, takeOver: random.chance(0.5) },
        keepMs: this.#or(random.chance(0.5) ? undefined : 60_000n, UNSIGNED),
      },
      complete: { attempt, result },
      fail: { attempt, failure: random.chance(0.5) ? undefined : { message: text, json: this.#or('0', TEXTS) } },
      get: { namespace, key, reusedBy: text },
    };
    const [$case, value] = random.pick(Object.entries(records));
    const acquire = {
      ...lock,
      ...times,
      clientName: text,
      value: this.#or('', TEXTS),
      reportWaiting: random.chance(0.5),
    };
    const [method, fields] = random.pick([
      ...Object.entries({
        acquire,
        extend: lock,
        move: {
          ...lock,
          newKey: this.#or(`7d0e58b1-4c39-a2f6-0b9e-1c8d3a75f0a${random.pick([0, 1, 2])}`, TEXTS),
          token,
        },
        release: lock,
        ...records,
        settle: { attempt, outcome, clientName: text },
      }),
      ['batchLocks', { extensions: [lock], releases: [lock] }],
      ['getHolders', { namespace, name: names[0] }],
      ['batch', { calls: [{ call: { $case, value } }] }],
    ]);
    const type = `${method[0].toUpperCase()}${method.slice(1)}Request`;
    const sent = CODECS[type].decode(this.#encode(type, fields));
    void this.service.call(random.pick(this.service.servers), 'blue', method, sent);
  }

  #send($case, value) {
    this.#frameId += 1;
    const frames = [{ id: this.#or(BigInt(this.#frameId), UNSIGNED.slice(0, 2), 0.01), kind: { $case, value } }];
    const decoded = decodeMessage(this.#encode('SessionRequest', { frames }), 100, callerNamed('blue'));
    if (decoded.kind === 'refused') this.cut();
    else this.#stream?.receive(decoded.frames, this.service.clock.nowMs());
    return value;
  }

  #encode(type, fields) {
    const bytes = CODECS[type].encode(CODECS[type].fromPartial(fields)).finish();
    this.onSent?.(type, bytes);
    return bytes;
  }

  /** Returns one of its own request ids, or a low one, like those of the honest sessions. */
  #requestId() {
    const own = [...this.#acquires.keys()].slice(-4);
    return BigInt(own.length > 0 && this.random.chance(0.6) ? this.random.pick(own) : 1 + (this.random.next() % 12));
  }

  #anyLease() {
    return this.random.pick([NO_LEASE, ...this.service.leases()]);
  }

  #names() {
    const names = [...new Set([this.random.pick(NAMES), this.#or(this.random.pick(NAMES), TEXTS)])];
    return this.random.chance(0.2) ? names : names.slice(-1);
  }

  /** There are few secrets, so that requests share them. */
  #secret() {
    return Buffer.alloc(this.#or(16, [0, 17], 0.01), this.random.next() % 12);
  }

  #or(usual, odd, share = 0.03) {
    return this.random.chance(share) ? odd[this.random.next() % odd.length] : usual;
  }
}
