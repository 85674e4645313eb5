import type { EventEmitter } from 'node:events';
import type { Readable } from 'node:stream';

/** The part of a pg-cursor that is used here. A pg-query-stream has one as its `cursor`. */
interface Cursor extends EventEmitter {
  readonly state: string;
  readonly connection: EventEmitter | null;
  readonly _error?: Error;
  handleReadyForQuery(): void;
}

/**
 * The unfinished cursors and query streams of a transaction. Their last read and their `close` wait for the message
 * ReadyForQuery even after the connection has ended. The work would then never settle, and would keep its lock.
 */
export class OpenCursors {
  readonly #streams = new Map<Cursor, Readable | undefined>();

  /** Ignores any other kind of query. */
  add(query: object): void {
    const cursor: Cursor = Reflect.get(query, 'cursor') ?? query;
    if (typeof cursor.state !== 'string' || typeof cursor.once !== 'function') return;
    this.#streams.set(cursor, cursor === query ? undefined : (query as Readable));
    cursor.once('end', () => this.#streams.delete(cursor));
  }

  /** Ends all waits on a connection that is lost, after pg has failed its queries. */
  fail(error: Error): void {
    for (const [cursor, stream] of this.#streams) {
      // A stream whose consumer is slow would learn of the error only at its next read.
      if (stream !== undefined) stream.on('error', () => undefined).destroy(error);
      else if (cursor.state === 'done' && cursor._error === undefined) cursor.handleReadyForQuery();
      const answer = (): void => queueMicrotask(() => cursor.connection?.emit('readyForQuery'));
      cursor.connection?.on('newListener', (event) => event === 'readyForQuery' && answer());
      answer();
    }
    this.#streams.clear();
  }
}
