import type { GetTicksRequest, GetTicksResponse } from '@holdfast/protocol';
import type { Clock } from '../core/ports/index.js';
import type { Authorizer } from '../handlers/authorizer.js';
import type { Answer, CallContext } from '../handlers/handler.js';

/** Answers `GetTicks`. The first call loads the parser, which most servers never need. */
export function getTicks(
  clock: Pick<Clock, 'wallMs'>,
  authorizer: Authorizer,
): (request: GetTicksRequest, context: Pick<CallContext, 'identity'>) => Promise<Answer<GetTicksResponse>> {
  return async (request, { identity }) => {
    const failure = authorizer.checkRateLimit(identity);
    if (failure !== undefined) return { failure };
    const { listTicks } = await import('./cron-ticks.js');
    return listTicks(request, clock.wallMs());
  };
}
