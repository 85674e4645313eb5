import { checkOptions, NOT_OPTIONS, type OptionKeys } from './option-keys.js';
import { checkInteger, show } from './validation.js';

/** Options of `close`. */
export interface CloseOptions {
  /** The grace period in milliseconds during which held leases stay usable and are extended. Default 0. */
  readonly finishWithinMs?: number | undefined;
}

const CLOSE_OPTIONS: OptionKeys<CloseOptions> = { finishWithinMs: true };
const MAX_FINISH_MS = 2 ** 31 - 1;
/** Keys that were probably meant as a grace period. */
const DURATION_KEY = /finish|within|grace|drain|timeout|wait|ms$/i;
const REMEDY = 'it releases all leases at once unless given a number as in { finishWithinMs: 3000 }';

/**
 * Returns the grace period that the argument of `close` asks for. Programs also pass `close` as a callback, so that it
 * receives signal names, exit codes, errors and the objects of frameworks. Only an object with at most one key is
 * therefore validated strictly. Any other argument that looks like a duration and is ignored causes a warning.
 *
 * @internal
 */
export function gracePeriodOf(argument: unknown): number {
  if (typeof argument !== 'object' || argument === null || argument instanceof Error) {
    // Matches values such as 3000, '5s' and Infinity, but not 0.
    const isDuration = typeof argument !== 'object' && /^\d*\.?\d*[1-9]|^Infinity$/.test(String(argument));
    if (isDuration) warnIgnored(`the bare value ${show(argument)}`, REMEDY);
    return 0;
  }
  const keys = Object.keys(argument);
  const { finishWithinMs: given } = argument as CloseOptions;
  if (keys.length <= 1) {
    const kind = Object.prototype.toString.call(argument).slice('[object '.length, -1);
    if (NOT_OPTIONS.test(kind)) warnIgnored(`the ${kind} given as its options`, REMEDY);
    else checkOptions('close', argument, CLOSE_OPTIONS);
    return given === undefined ? 0 : checkInteger('finishWithinMs', given, 0, MAX_FINISH_MS);
  }
  const isUsable = typeof given === 'number' && given >= 0;
  const ignored = keys.filter((key) =>
    key === 'finishWithinMs' ? given !== undefined && !isUsable : DURATION_KEY.test(key),
  );
  if (ignored.length > 0) {
    warnIgnored(show(ignored.join(', ')), isUsable ? 'its only option is finishWithinMs' : REMEDY);
  }
  return isUsable ? Math.min(Math.ceil(given), MAX_FINISH_MS) : 0;
}

/** An error would leave the client open during a shutdown. */
function warnIgnored(what: string, remedy: string): void {
  process.emitWarning(`argument ignored: close ignores ${what}; ${remedy}`, { code: 'HOLDFAST_ARGUMENT_IGNORED' });
}
