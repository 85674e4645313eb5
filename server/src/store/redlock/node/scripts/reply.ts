import type { MembershipStamp } from '../../coordinator/members/cluster-record.js';
import type { NodeReplyStatus } from '../../coordinator/nodes/redis-node.js';

/**
 * A cursor over the details of a reply. Each call consumes the next value, and all votes of a batch share one cursor. A
 * decoder must therefore read exactly the values that the script wrote for its vote, in the same order.
 */
export class Details {
  #next: number;

  constructor(
    private readonly reply: readonly unknown[],
    from: number,
  ) {
    this.#next = from;
  }

  /** Returns the next detail. Throws if the reply is too short. */
  text(): string {
    const detail = this.reply[this.#next];
    this.#next += 1;
    if (typeof detail === 'string') return detail;
    if (typeof detail === 'number') return String(detail);
    throw new TypeError('a detail is missing in the reply');
  }

  number(): number {
    const text = this.text();
    const number = Number(text);
    if (text === '' || !Number.isSafeInteger(number)) throw new TypeError('a detail in the reply is not a number');
    return number;
  }

  /** Returns the next number, or `undefined` for an empty detail. */
  numberIfAny(): number | undefined {
    const text = this.text();
    return text === '' ? undefined : Number(text);
  }

  rest(): readonly string[] {
    const texts: string[] = [];
    while (this.#next < this.reply.length) texts.push(this.text());
    return texts;
  }
}

/** Splits a control reply into the node's status and the undecoded details. */
export function readControlReply(reply: unknown): { readonly status: NodeReplyStatus; readonly details: Details } {
  const parts = partsOf(reply);
  return { status: readNodeStatus(parts[0]).status, details: new Details(parts, 1) };
}

export function partsOf(reply: unknown): readonly unknown[] {
  if (!Array.isArray(reply)) throw new TypeError('the reply is not a list');
  return reply;
}

type ReplyKind = 'votes' | 'not_member';
/** The kind of reply, the node's time (never before its last grant), its raw clock, and its membership state. */
const STATUS = /^(votes|not_member) (\d+) (\d+) (.*)$/s;

export function readNodeStatus(part: unknown): { readonly how: ReplyKind; readonly status: NodeReplyStatus } {
  const [, how, nowUs, clockUs, stamp = ''] = STATUS.exec(String(part)) ?? [];
  if (how === undefined) throw new TypeError('the reply has no node status');
  return {
    how: how as ReplyKind,
    status: {
      nowUs: Number(nowUs),
      clockUs: Number(clockUs),
      stamp: stamp as MembershipStamp,
    },
  };
}
