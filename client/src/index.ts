/**
 * The client of the Holdfast lease server: distributed locks as values you dispose.
 *
 * ```ts
 * await using client = await connect('localhost:7420', { name: 'invoicer' });
 * await using lease = await client.acquire('orders/42', { ttlMs: 30_000, waitMs: 5_000 });
 * ```
 *
 * @module @holdfast/client
 */

export type { CloseOptions } from './arguments/close-options.js';
export { checkSequencer, type SequencerOptions } from './arguments/sequencer.js';
export type { Permits, Wanted } from './arguments/wanted.js';
export type { Watched } from './arguments/watch-target.js';
export {
  type AcquireOptions,
  type CampaignOptions,
  Client,
  type TryAcquireOptions,
  type WatchOptions,
} from './client.js';
export { type ConnectOptions, connect, connectFromEnv } from './connect.js';
export {
  AccessDeniedError,
  AfterCommitError,
  ClientClosedError,
  DeadlockError,
  type DeadlockWait,
  type ErrorCode,
  FinalError,
  type HolderInfo,
  HoldfastError,
  InProgressError,
  InvalidArgumentError,
  KeyReusedError,
  LeaseLostError,
  LimitReachedError,
  type LossCause,
  NothingDoneError,
  OutcomeUnknownError,
  ProtocolError,
  ResultMissingError,
  ServerError,
  UnavailableError,
  WaitTimeoutError,
} from './errors.js';
export type { PartitionFunction, PartitionOptions } from './jobs/partitions.js';
export type {
  CatchUp,
  JobOptions,
  RecurringOptions,
  ScheduleOptions,
  TickOptions,
  TickOutcome,
} from './jobs/schedule-options.js';
export type { Holder } from './locks/holders.js';
export { Lease, type LeaseJson } from './locks/lease.js';
export type { HttpAnswer } from './middleware/http-answer.js';
export { type HttpResponse, idempotent } from './middleware/idempotent.js';
export { type FastifyReplyLike, idempotentFastify } from './middleware/idempotent-fastify.js';
export { type HonoContextLike, idempotentHono } from './middleware/idempotent-hono.js';
export type { HttpProblem, IdempotentOptions, OnceRunner } from './middleware/idempotent-route.js';
export type { HttpRequest } from './middleware/request-fingerprint.js';
export type { AsJson } from './once/as-json.js';
export type { Attempt } from './once/attempt.js';
export type { OnceAnswer, OnceOptions, Verdict } from './once/options.js';
export type {
  BeginOptions,
  IntentAttempt,
  IntentFailure,
  IntentKey,
  IntentRecord,
  IntentRecords,
  IntentResult,
  TransactionalRecords,
} from './once/records.js';
export type { LeaseState, ReleaseOutcome, ReleaseResult } from './session/request-state.js';
export type { ClientState } from './session/session.js';
export type { AccessOptions } from './settings/access-options.js';
export type { Pem, TlsOptions } from './settings/tls-options.js';
export type { NameHolder, NameState, PermitHolder } from './watching/name-watch-state.js';
