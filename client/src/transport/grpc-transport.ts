import type { GetTicksRequest, GetTicksResponse } from '@holdfast/protocol';
import type { Clock, Stream, StreamHandler, Transport } from '../session/ports.js';
import type { Access } from './access.js';
import { AddressRotation } from './address-rotation.js';
import { GrpcLockServer } from './grpc-lock-server.js';
import { GrpcStream } from './grpc-stream.js';
import { notConnected, type ServerCall, type ServerConnection } from './server-connection.js';

/** Opens session streams over gRPC. */
export class GrpcTransport implements Transport {
  /** Oldest first. Two streams overlap during a failover. */
  #streams: readonly GrpcStream[] = [];
  readonly #targets: readonly AddressRotation[];
  /** The targets for calls on a connection of their own, in the order of their next use. */
  readonly #others: GrpcLockServer[];
  #latestIndex = 0;

  constructor(
    targets: readonly string[],
    private readonly access: Access,
    private readonly clock: Pick<Clock, 'wallMs'>,
  ) {
    this.#targets = targets.map((target) => new AddressRotation(target));
    this.#others = targets.map((target) => new GrpcLockServer({ target, access }, clock));
  }

  get targetCount(): number {
    return this.#targets.length;
  }

  targetName(index: number): string {
    return this.#targets[index]?.target ?? '';
  }

  open(targetIndex: number, handler: StreamHandler): Stream {
    const stream = new GrpcStream(this.#targets[targetIndex] as AddressRotation, this.access, handler);
    this.#streams = [...this.#streams.filter(({ connection }) => connection !== undefined), stream];
    this.#latestIndex = targetIndex;
    return stream;
  }

  /** The connection for calls outside the stream: the oldest live one, as no server may have accepted a newer one. */
  get connection(): ServerConnection | undefined {
    return this.#streams.find((stream) => stream.connection !== undefined)?.connection;
  }

  /** Asks the session's server. */
  async getTicks(request: GetTicksRequest, timeoutMs: number): Promise<GetTicksResponse> {
    const { connection } = this;
    if (connection === undefined) throw notConnected();
    return await connection.getTicks(this.clock.wallMs() + timeoutMs, request);
  }

  /** Calls the records on a new connection: at another target than the session's, or without a session at its last. */
  callElsewhere<Response>(deadline: number, begin: ServerCall<Response>): Promise<Response> {
    const own = this.connection?.target;
    const last = this.targetName(this.#latestIndex);
    const other = this.#nextOther((target) => (own === undefined ? target === last : target !== own));
    return other.callRecords(deadline - this.clock.wallMs(), begin);
  }

  /** Falls back on any target, because a single one may lead to several servers. */
  #nextOther(isPreferred: (target: string) => boolean): GrpcLockServer {
    const index = this.#others.findIndex(({ destination }) => isPreferred(destination.target));
    this.#others.push(...this.#others.splice(Math.max(0, index), 1));
    return this.#others.at(-1) as GrpcLockServer;
  }
}
