import type { JSX } from 'preact';
import type { Intent } from '../wire.js';
import { Badge, type Tone } from './table.js';

interface OutcomeProps {
  readonly intent: Intent;
  /** The text for a record in progress. */
  readonly running: string;
  /** The tone of an outcome that is no success. */
  readonly failure?: Tone;
}

/** Shows the state of an idempotency record, or its command's exit code. */
export function Outcome({ failure = 'bad', intent, running }: OutcomeProps): JSX.Element {
  const { exitCode, state } = intent;
  if (state === 'STATE_IN_PROGRESS') return <Badge tone="plain">{running}</Badge>;
  if (state !== 'STATE_DONE') return <Badge tone={failure}>{state === 'STATE_FAILED' ? 'failed' : 'unknown'}</Badge>;
  return <Badge tone={exitCode ? failure : 'good'}>{exitCode === undefined ? 'done' : `exit code ${exitCode}`}</Badge>;
}
