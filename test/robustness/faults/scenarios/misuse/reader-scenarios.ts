import type { WireStream } from '#support/wire/wire-client.js';
import { SLACK_MS } from '../../harness/proxied-deployment.js';
import type { Control } from '../../harness/stage.js';
import { type Scenario, seconds } from '../scenario.js';
import { type Misused, misuse } from './misuse.js';

const FLOODS = 2;
/** The maximum number of frames per message. Each causes a long failure response. */
const FRAMES = 4_096;
/** The responses to three messages already exceed the server's buffer for one stream. */
const MESSAGES = 5;
const SLOW_READER_MS = 1_500;
/** Each stream buffers 8 MB encoded, and several times that as frame objects. */
const MAX_GROWTH_MB = 100;

const NO_BOUNDS: Control = {
  without: 'the send buffer limit and the slow-reader timeout',
  edits: [
    {
      file: 'server/src/rpc/lease/session-stream.ts',
      original: 'if (this.#outbox.frames > maxUnsentFrames || this.#outbox.bytes > maxUnsentBytes) {',
      replacement: 'if (this.#outbox.frames > Infinity || maxUnsentFrames + maxUnsentBytes < 0) {',
    },
    {
      file: 'server/src/rpc/lease/session-stream.ts',
      original: 'if (this.#inFlight === 0) return;\n      if (clock.nowMs()',
      replacement: 'if (this.#inFlight >= 0) return;\n      if (clock.nowMs()',
    },
  ],
  breaks: /^H1: all of them ended/,
};

/** Builds frames of an unknown kind, with ids that continue across messages. */
function unknownFrames(message: number): readonly { readonly id: number; readonly kind: undefined }[] {
  return Array.from({ length: FRAMES }, (_, index) => ({ id: 2 + message * FRAMES + index, kind: undefined }));
}

async function leftUnread({ id, stage, deployment, wire }: Misused): Promise<string> {
  const open = (count: number): Promise<WireStream[]> =>
    Promise.all(Array.from({ length: count }, () => wire.openSession()));
  const [idle, flooding] = [await open(1), await open(FLOODS)];
  const streams = [...idle, ...flooding];
  for (const { call } of streams) call.pause();
  const startMs = performance.now();
  for (let message = 0; message < MESSAGES; message += 1) {
    for (const stream of message === 0 ? streams : flooding) stream.write(...unknownFrames(message));
    // Send one at a time, so that other clients are served in between.
    await deployment.metrics();
  }
  let floodMs = Infinity;
  let idleMs = Infinity;
  await stage.soon(id, 'all of them ended', SLOW_READER_MS + 2 * SLACK_MS, async () => {
    const left = (await deployment.metric('holdfast_sessions\\{state="attached"\\}')) - deployment.clients.length;
    if (left <= idle.length) floodMs = Math.min(floodMs, performance.now() - startMs);
    if (left === 0) idleMs = performance.now() - startMs;
    return left === 0;
  });
  if (idleMs === Infinity) throw new Error('nothing has ended');
  for (const { call } of streams) call.resume();
  await stage.soon(id, 'all of them ended when they read again', SLACK_MS, () => streams.every(hasEnded));
  return `ended with SLOW_READER after ${seconds(floodMs)}, and after ${seconds(idleMs)} where little waited`;
}

function hasEnded({ end }: WireStream): boolean {
  return end?.code === 'RESOURCE_EXHAUSTED' && end.infos[0]?.reason === 'SLOW_READER';
}

const H1: Scenario = {
  id: 'H1',
  runsAlone: true,
  title: `a client that stops reading: ${FLOODS} streams with ${FRAMES * MESSAGES} answers each, one with little unread`,
  control: NO_BOUNDS,
  play: misuse('H1', {
    serverArgs: ['--slow-reader', `${SLOW_READER_MS}ms`],
    maxGrowthMb: MAX_GROWTH_MB,
    play: leftUnread,
  }),
};

export const READER_SCENARIOS = { H1 };
