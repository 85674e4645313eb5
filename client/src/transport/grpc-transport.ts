import type { Stream, StreamHandler, Transport } from '../session/ports.js';
import type { Access } from './access.js';
import { GrpcStream } from './grpc-stream.js';
import type { ServerConnection } from './server-connection.js';

/** Opens session streams over gRPC. */
export class GrpcTransport implements Transport {
  /** Oldest first. Two streams overlap during a failover. */
  #streams: readonly GrpcStream[] = [];

  constructor(
    private readonly targets: readonly string[],
    private readonly access: Access,
  ) {}

  get targetCount(): number {
    return this.targets.length;
  }

  targetName(index: number): string {
    return this.targets[index] ?? '';
  }

  open(targetIndex: number, handler: StreamHandler): Stream {
    const stream = new GrpcStream(this.targetName(targetIndex), this.access, handler);
    this.#streams = [...this.#streams.filter(({ connection }) => connection !== undefined), stream];
    return stream;
  }

  /** The oldest live connection: a newer one is still being tried. */
  get connection(): ServerConnection | undefined {
    return this.#streams.find((stream) => stream.connection !== undefined)?.connection;
  }
}
