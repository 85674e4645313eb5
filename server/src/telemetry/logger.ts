import { type DestinationStream, pino } from 'pino';
import { LOG_EVENTS, type LogEventName, type LogFields, type LogLevel } from './log-events.js';

/** The server's log. Writes are asynchronous: before exiting, await `close`, or call `flush` if there is no time. */
export interface Logger {
  log<E extends LogEventName>(event: E, fields: LogFields<E>): void;
  /** Whether the log level includes this event. Check before computing expensive fields. */
  enabled(event: LogEventName): boolean;
  /** The number of lines dropped because stderr was read too slowly. */
  dropped(): number;
  /** Writes buffered lines synchronously. A write already in progress may finish later. */
  flush(): void;
  /** Closes the log. Resolves when every line is written. After this call, only fatal events are logged. */
  close(): Promise<void>;
}

/** If stderr blocks, this much is buffered before lines are dropped. */
const MAX_BUFFERED_BYTES = 4 * 1_024 * 1_024;

const STDERR = 2;

/** Resolves `auto` to `pretty` on a terminal and to `json` otherwise. */
export function resolveLogFormat(format: 'auto' | 'json' | 'pretty'): 'json' | 'pretty' {
  if (format !== 'auto') return format;
  return process.stderr.isTTY ? 'pretty' : 'json';
}

/** Creates a logger that discards everything. */
export function silentLogger(): Logger {
  const ignore = (): void => undefined;
  return { log: ignore, enabled: () => false, dropped: () => 0, flush: ignore, close: () => Promise.resolve() };
}

/** Creates a logger that writes JSON or human-readable lines to stderr. */
export function createLogger(level: LogLevel, format: 'json' | 'pretty'): Logger {
  const sink = pino.destination({ fd: STDERR, sync: false, maxLength: MAX_BUFFERED_BYTES });
  let dropped = 0;
  sink.on('drop', () => {
    dropped += 1;
  });
  // A closed stderr must not stop the server.
  sink.on('error', () => {
    dropped += 1;
  });
  const options = {
    level,
    base: null,
    timestamp: pino.stdTimeFunctions.isoTime,
    formatters: { level: (label: string) => ({ level: label }) },
    serializers: { error: pino.stdSerializers.err },
  };
  const formatted = (to: DestinationStream): DestinationStream =>
    format === 'json' ? to : new PrettyLines(to, isColoured());
  let logger = pino(options, formatted(sink));
  return {
    log: (event, fields) => {
      const { level: at, message } = LOG_EVENTS[event];
      const bindings: Readonly<Record<string, unknown>> = { event, ...fields };
      logger[at](bindings, message);
    },
    enabled: (event) => logger.isLevelEnabled(LOG_EVENTS[event].level),
    dropped: () => dropped,
    flush: () => {
      try {
        sink.flushSync();
      } catch {
        // Not open yet, or closed by the reader: nothing can be written, and the process is ending anyway.
      }
    },
    close: () =>
      new Promise((resolve) => {
        // A write to the ended sink would throw, and a crash in the remaining time must still be logged.
        logger = pino({ ...options, level: 'fatal' }, formatted(pino.destination({ fd: STDERR, sync: true })));
        sink.once('close', resolve);
        sink.once('error', () => resolve());
        sink.end();
      }),
  };
}

function isColoured(): boolean {
  return process.stderr.isTTY === true && process.env['NO_COLOR'] === undefined;
}

const COLOURS: Readonly<Record<string, string>> = {
  debug: '\u001b[2m',
  info: '\u001b[32m',
  warn: '\u001b[33m',
  error: '\u001b[31m',
  fatal: '\u001b[31;1m',
};
const PLAIN = '\u001b[0m';
/** Terminal and bidirectional control characters. They are escaped, because log fields contain client input. */
const CONTROL_CHARACTERS = /[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu;

/** Formats JSON log lines for a terminal: `12:00:01 INFO  session opened  sessionId=… clientName=…`. */
export class PrettyLines {
  constructor(
    private readonly sink: { write(text: string): unknown },
    private readonly coloured: boolean,
  ) {}

  write(line: string): void {
    const { level, time, msg, event: _, ...fields } = JSON.parse(line) as Record<string, unknown>;
    const label = String(level);
    const shown = label.toUpperCase().padEnd(5);
    const colour = this.coloured ? `${COLOURS[label] ?? ''}${shown}${PLAIN}` : shown;
    const clock = String(time).slice('2026-01-01T'.length, '2026-01-01T00:00:00'.length);
    const rest = Object.entries(fields).map(([key, value]) => `${key}=${text(value)}`);
    this.sink.write(`${[`${clock} ${colour} ${String(msg)}`, ...rest].join('  ')}\n`);
  }
}

function text(value: unknown): string {
  if (typeof value === 'string' && /^[\x21-\x7e]+$/.test(value)) return value;
  if (typeof value === 'object' && value !== null && 'stack' in value) return `\n${String(value.stack)}`;
  return JSON.stringify(value).replace(
    CONTROL_CHARACTERS,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
