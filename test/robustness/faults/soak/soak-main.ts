/** Runs one soak in its own process group. Arguments: store, seed, minutes, folder, and optionally `control`. */
import { guard } from '../harness/disabled-safeguards.js';
import { summarizeControl } from '../scenarios/control-result.js';
import { NO_HOLDER_CHECK, NO_HOLDER_CHECK_IN_SQL, NO_OWN_CLOCK } from '../scenarios/controls.js';
import type { SoakEvent, StoreName } from './result.js';
import { Soak, type SoakControl } from './soak.js';

const FREED_AT_DETACH: SoakControl = {
  control: {
    ...NO_OWN_CLOCK,
    without: "keeping leases after a stream ends, and the client's own clock check",
    edits: [...NO_OWN_CLOCK.edits, ...guard('no-freeing-at-detach')],
  },
  by: 'cut_door',
};
const CONTROLS: Readonly<Record<StoreName, SoakControl>> = {
  redlock: { control: NO_HOLDER_CHECK },
  'redlock-3': { control: NO_HOLDER_CHECK },
  sentinel: { control: NO_HOLDER_CHECK },
  postgres: { control: NO_HOLDER_CHECK_IN_SQL },
  advisory: FREED_AT_DETACH,
  embedded: FREED_AT_DETACH,
};

const [named = '', seed = '1', minutes = '1', folder = '', as = ''] = process.argv.slice(2);
const store: StoreName = Object.hasOwn(CONTROLS, named) ? (named as StoreName) : 'redlock';
const send = (event: SoakEvent, then: () => void = () => undefined): void => {
  process.send?.(event, then);
};
const say = (line: string): void => send({ kind: 'said', line });
const control = as === 'control' ? CONTROLS[store] : undefined;
const result = await new Soak(store, Number(seed), Number(minutes), folder, say, control).run();
const found = control === undefined ? undefined : summarizeControl(control.control, result.violations);
send({ kind: 'done', result, ...(found === undefined ? {} : { found }) }, () => process.exit());
