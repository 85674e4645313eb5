/** Connects clients to the in-process server of `@holdfast/testing`. Not a stable API. */

import { checkOptions } from './arguments/option-keys.js';
import type { Client } from './client.js';
import { CONNECT_OPTIONS, type ConnectOptions, connectThrough } from './connect.js';
import { SystemRandom } from './runtime/system-random.js';
import type { Clock } from './session/ports.js';
import { InProcessTransport, type Wire } from './transport/in-process-transport.js';

export type { Clock, Timer } from './session/ports.js';
export type { Wire, WireEnd } from './transport/in-process-transport.js';

/** Removes backoff jitter, so that tests are deterministic. */
class SteadyRandom extends SystemRandom {
  override unit(): number {
    return 0;
  }
}

/** Connects over a `Wire`, which passes encoded messages to the test server in memory, using the given clock. */
export async function connectInProcess(wire: Wire, clock: Clock, options?: ConnectOptions): Promise<Client> {
  const settings = checkOptions('connect', options, CONNECT_OPTIONS);
  const transport = new InProcessTransport(wire);
  const ports = { clock, random: new SteadyRandom(), transport, engaged: () => undefined };
  // The test kit's clock stands still, so a block that waited for any time without a server would never end.
  return connectThrough(settings, () => ports, 0);
}
