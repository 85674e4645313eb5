import { API_SCENARIOS } from './api/api-scenarios.js';
import { CLIENT_SCENARIOS } from './clients/client-scenarios.js';
import { A6 } from './clients/garbage-scenarios.js';
import { LIBRARY_SCENARIOS } from './clients/library-scenarios.js';
import { CLOCK_SCENARIOS } from './clocks/clock-scenarios.js';
import { WRONG_CLOCK_SCENARIOS } from './clocks/wrong-clock-scenarios.js';
import { CONNECTION_SCENARIOS } from './misuse/connection-scenarios.js';
import { HEARTBEAT_SCENARIOS } from './misuse/heartbeat-scenarios.js';
import { READER_SCENARIOS } from './misuse/reader-scenarios.js';
import { SIZE_SCENARIOS } from './misuse/size-scenarios.js';
import { STREAM_SCENARIOS } from './misuse/stream-scenarios.js';
import { NETWORK_SCENARIOS } from './network/network-scenarios.js';
import { MEMORY_SCENARIOS } from './nodes/memory-scenarios.js';
import { NODE_SCENARIOS } from './nodes/node-scenarios.js';
import { C16, C19 } from './nodes/slow-node-scenarios.js';
import { UNFIT_SCENARIOS } from './nodes/unfit-scenarios.js';
import { repeatOnPostgres } from './postgres/store-independent-scenarios.js';
import type { Scenario } from './scenario.js';
import { CLUSTER_SCENARIOS } from './servers/cluster-scenarios.js';
import { EMBEDDED_SCENARIOS } from './servers/embedded-scenarios.js';
import { SERVER_SCENARIOS } from './servers/server-scenarios.js';
import { STALL_SCENARIOS } from './servers/stall-scenarios.js';

const { C25 } = STALL_SCENARIOS;
const { A7, A11 } = LIBRARY_SCENARIOS;
const { C2, C3, C17 } = NODE_SCENARIOS;
const { C13, C15, C18 } = UNFIT_SCENARIOS;
const { C6, C7 } = MEMORY_SCENARIOS;
const { A12, E2, E5 } = CLOCK_SCENARIOS;
const { E3 } = CLUSTER_SCENARIOS;
const { E4, E7, E8 } = WRONG_CLOCK_SCENARIOS;

const BASE_SCENARIOS: readonly Scenario[] = [
  ...CLIENT_SCENARIOS,
  A6,
  A7,
  A11,
  A12,
  ...SERVER_SCENARIOS,
  C2,
  C3,
  C6,
  C7,
  C13,
  C15,
  C16,
  C17,
  C18,
  C19,
  C25,
  ...NETWORK_SCENARIOS,
  E2,
  E3,
  E4,
  E5,
  E7,
  E8,
  ...EMBEDDED_SCENARIOS,
  READER_SCENARIOS.H1,
  STREAM_SCENARIOS.H2,
  SIZE_SCENARIOS.H5,
  HEARTBEAT_SCENARIOS.H12,
  CONNECTION_SCENARIOS.H13,
  ...API_SCENARIOS,
];

/** All scenarios, in report order. */
export const SCENARIOS: readonly Scenario[] = [...BASE_SCENARIOS, ...repeatOnPostgres(BASE_SCENARIOS)];

export function findScenario(id: string): Scenario {
  const scenario = SCENARIOS.find((each) => each.id === id);
  if (scenario === undefined) throw new RangeError(`unknown scenario: ${id}`);
  return scenario;
}
