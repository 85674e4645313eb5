import type { Control } from '../../harness/stage.js';
import { cancelStreams } from '../../harness/unauthenticated-client.js';
import { type Scenario, seconds } from '../scenario.js';
import { type Misused, misuse } from './misuse.js';

const STREAMS = 20_000;
/** A stream that is cancelled while it waits for its turn never reaches the service, so the storm opens more. */
const OPENED = 2 * STREAMS;
/** Few enough that the server does not end the connection for a flood of cancellations. */
const A_CONNECTION = 500;
/** Allowance for the uncollected garbage of these streams. */
const MAX_GROWTH_MB = 256;

const NO_END: Control = {
  without: 'counting the ends of streams',
  edits: [
    {
      file: 'server/src/rpc/lease/lease-service.ts',
      original: "call.once('cancelled', calls.opened());",
      replacement: 'calls.opened();',
    },
  ],
  breaks: /^L4: the next is not served: .*open streams/,
};

async function runStreamStorm({ id, stage, deployment }: Misused): Promise<string> {
  const { address } = deployment.server();
  const arrived = (): Promise<number> => deployment.metric('holdfast_stream_messages_total\\{direction="in"\\}');
  const before = await arrived();
  const startMs = performance.now();
  for (let opened = 0; opened < OPENED; opened += A_CONNECTION) await cancelStreams(address, A_CONNECTION);
  const tookMs = performance.now() - startMs;
  const count = (await arrived()) - before;
  // The count includes the normal client's messages.
  stage.check(id, `the server has seen ${count} messages`, count >= STREAMS);
  return `${count} messages reached the server in ${seconds(tookMs)}`;
}

const H2: Scenario = {
  id: 'H2',
  runsAlone: true,
  title: `${OPENED} streams opened and cancelled at once`,
  control: NO_END,
  play: misuse('H2', { maxGrowthMb: MAX_GROWTH_MB, play: runStreamStorm }),
};

export const STREAM_SCENARIOS = { H2 };
