import { once } from 'node:events';
import * as fc from 'fast-check';
import { Redis } from 'ioredis';
import { PATIENCE_MS, within } from '#support/deadline.js';
import { nodeAddress } from '#support/node-address.js';
import { propertyReport } from '#support/property-report.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { recordOf } from '#support/redlock/admit-nodes.js';
import { isShared } from '#support/redlock/model-readers.js';
import type { ScriptRule } from '#support/redlock/script-context.js';
import { nodeTag } from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import { Connection } from '../../../server/src/store/redlock/node/connection.js';
import { type Sequence, sequences } from './conformance-choices.js';
import { Chooser } from './conformance-chooser.js';
import { answerDifference, keysDifference, text } from './conformance-compare.js';
import { ModelSide } from './conformance-model.js';
import { hintsChannel, type LoadedScripts, RealSide } from './conformance-redis.js';
import { type Answer, NODE, type Step } from './conformance-steps.js';

/** A machine stall during a call skews the times. It will not recur at the same step, so the sequence is repeated. */
const STALL_MS = 25;
const MAX_TRIES = 4;

/** Runs step sequences against the model and one real Redis, and records which outcomes occurred. */
export class ConformanceBench {
  readonly #loaded: LoadedScripts = new Map();
  readonly #hints: string[] = [];
  #ends = 0;
  #end = '';
  #ended: () => void = () => undefined;

  private constructor(
    private readonly redis: RedisServer,
    private readonly connection: Connection,
    private readonly listener: Redis,
  ) {
    listener.on('message', (_channel, hint: string) => {
      this.#hints.push(hint);
      if (hint === this.#end) this.#ended();
    });
  }

  static async start(): Promise<ConformanceBench> {
    const redis = await startRedis();
    const connection = await new Promise<Connection>((resolve, reject) => {
      const opened: Connection = new Connection(
        { address: nodeAddress(redis.url), tls: undefined },
        { opened: () => resolve(opened), closed: ({ message }) => reject(new Error(message)) },
      );
    });
    const listener = new Redis(redis.url, { disableClientInfo: true });
    await listener.subscribe(hintsChannel);
    return new ConformanceBench(redis, connection, listener);
  }

  async stop(): Promise<void> {
    this.connection.drop({ kind: 'unreachable', message: 'is not needed any more' });
    const ended = once(this.listener, 'end');
    this.listener.disconnect();
    await ended;
    await this.redis.stop();
  }

  /** Runs random sequences from a seed. The report is empty if model and Redis never differ. */
  async compare(
    runs: number,
    seed: number,
    without: readonly ScriptRule[] = [],
  ): Promise<{ readonly report: string; readonly seen: ReadonlyMap<string, number> }> {
    const seen = new Map<string, number>();
    const property = fc.property(sequences, async (sequence) => {
      for (let tries = 1; ; tries += 1) {
        const { difference, longestCallMs } = await this.#play(sequence, without, seen);
        if (difference === undefined) return;
        if (longestCallMs <= STALL_MS || tries === MAX_TRIES) throw new Error(difference);
      }
    });
    return { report: await propertyReport(property, { numRuns: runs, seed, endOnFailure: without.length > 0 }), seen };
  }

  /** Runs one sequence, and returns its trace if model and Redis differ. */
  async #play(
    sequence: Sequence,
    without: readonly ScriptRule[],
    seen: Map<string, number>,
  ): Promise<{ readonly difference: string | undefined; readonly longestCallMs: number }> {
    const model = new ModelSide(sequence.scene, without);
    const real = await RealSide.begin(this.connection, model, this.#loaded);
    const chooser = new Chooser(model);
    this.#hints.length = 0;
    const count = (what: string): void => void seen.set(what, (seen.get(what) ?? 0) + 1);
    const describeDifference = (difference: string) => {
      const { longestCallMs } = real;
      return { difference: [...story, difference].join('\n'), longestCallMs };
    };
    const story = [text(sequence.scene)];
    const steps = [
      ...declaration(model).map((step) => () => step),
      ...sequence.choices.map((choice) => () => chooser.step(choice)),
    ];
    for (const next of steps) {
      const step = next();
      const [answer, difference] = await takeStep(step, model, real);
      story.push(text(step));
      if (difference !== undefined) return describeDifference(difference);
      kindsOf(step, answer).forEach(count);
    }
    const hints = await this.#heard();
    if (hints.length > 0) count('hint released');
    if (hints.join() !== model.hints.join()) {
      return describeDifference(`the model hints ${text(model.hints)}, the real Redis ${text(hints)}`);
    }
    return { difference: undefined, longestCallMs: real.longestCallMs };
  }

  /** Publishes a marker and returns all notifications received before it. */
  async #heard(): Promise<readonly string[]> {
    this.#ends += 1;
    this.#end = `end ${this.#ends}`;
    const ended = new Promise<void>((resolve) => {
      this.#ended = resolve;
    });
    await this.redis.client.publish(hintsChannel, this.#end);
    await within(PATIENCE_MS, 'all hints', ended);
    return this.#hints.slice(0, -1);
  }
}

async function takeStep(step: Step, model: ModelSide, real: RealSide): Promise<[Answer, string | undefined]> {
  // The model decides what a clock step expires, so it runs those first. Otherwise Redis runs first.
  const early = step.kind === 'time' ? model.run(step) : undefined;
  const answer = await real.run(step);
  const expected = step.kind === 'time' ? early : model.run(step);
  const difference = answerDifference(expected, answer) ?? keysDifference(model.contents(), real.contents);
  return [answer, difference];
}

/** Returns the steps that bootstrap a cluster. */
function declaration(model: ModelSide): readonly Step[] {
  const { configuration, maxTtlMs } = model.settings(0);
  const tag = nodeTag('the first', { identity: model.identity, promotion: '' });
  const poll = { kind: 'poll', tag, maxTtlMs, server: 'server-1', sees: [] } as const;
  const record = recordOf({ [NODE]: { tag, at: '' } });
  return [
    { kind: 'control', server: 0, command: poll },
    { kind: 'control', server: 0, command: { kind: 'install', record, earlier: configuration } },
  ];
}

function kindsOf(step: Step, answer: Answer): readonly string[] {
  if (step.kind === 'control' && answer?.kind === 'done') {
    const { outcome } = answer;
    if (outcome.kind === 'copy' && step.command.kind === 'copy')
      return [`copy ${outcome.refusal ?? step.command.input.step}`];
    if (outcome.kind === 'prepare') return [`prepare ${outcome.promised}`];
    return [outcome.kind === 'accept' ? `accept ${outcome.accepted}` : outcome.kind];
  }
  if (step.kind !== 'batch') return [];
  if (answer?.kind === 'not_member') return [`${step.batch.operation} not_member`];
  if (answer?.kind !== 'votes') return [];
  return answer.votes.map((vote, index) => {
    const entry = step.batch.entries[index];
    const isBeside = entry !== undefined && 'value' in entry && isShared(entry.value);
    const several = `${isBeside ? ' shared' : ''}${entry !== undefined && 'others' in entry ? ' several:' : ''}`;
    const kind = 'isPart' in vote ? 'partly mine' : vote.kind === 'fault' ? vote.code : vote.kind;
    return `${step.batch.operation}${several} ${kind}`;
  });
}
