import { isIP } from 'node:net';

/** A setting as passed to `startServer`: command-line text, a number or a boolean. */
export type Written = string | number | boolean;

/** A length of time with its unit: `500ms`, `30s`, `1m`, `1h`. */
export type Duration = '0' | `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`;

/** A type of setting: its parser and its allowed values. */
export interface ValueKind<T, W extends Written = Written> {
  /** Phantom field, never set. Carries the type that `startServer` accepts. */
  readonly written?: W;
  /** The placeholder in help, such as `<duration>`. Square brackets mean that the bare flag is `true`. */
  readonly placeholder: string;
  /** Describes the allowed values: "100ms to 10m". */
  readonly bound: string;
  /** Parses trimmed text. */
  readonly read: (text: string, origin?: Origin) => ParseResult<T>;
  /** Redacts the text for output, if it can contain secrets. */
  readonly shown?: (text: string, origin?: Origin) => string;
}

export type Environment = Readonly<Record<string, string | undefined>>;

/** Where the text of a setting came from. */
export interface Origin {
  readonly environment: Environment;
  /** Returns the current content of the setting's `_FILE`, or `undefined` if it has none or that is unreadable. */
  readonly reread: () => string | undefined;
}

/** A parsed value, or a problem phrased to follow the input in a sentence. */
export type ParseResult<T> = { readonly value: T } | { readonly problem: string };

/** Where to listen. */
export type ListenAddress =
  | { readonly kind: 'tcp'; readonly host: string; readonly port: number }
  | { readonly kind: 'unix'; readonly path: string };

const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Whole milliseconds of a text such as `500ms`, `30s`, `1m`, `1.5h` or `7d`; `undefined` for anything else. */
export function durationMs(text: string): number | undefined {
  // Zero needs no unit.
  if (text === '0') return 0;
  const [, digits, unit] = /^(\d{1,12}(?:\.\d{1,3})?)(ms|s|m|h|d)$/.exec(text) ?? [];
  const unitMs = UNIT_MS[unit ?? ''];
  if (digits === undefined || unitMs === undefined) return undefined;
  const ms = Number(digits) * unitMs;
  // Tolerate floating-point error (1.001 * 1000), but reject real fractions (1.5 ms).
  return Math.abs(ms - Math.round(ms)) < 1e-3 ? Math.round(ms) : undefined;
}

/** The shortest exact text for a duration. */
export function durationText(ms: number): string {
  const unit = ['h', 'm', 's'].find((each) => ms > 0 && ms % (UNIT_MS[each] ?? 1) === 0) ?? 'ms';
  return `${ms / (UNIT_MS[unit] ?? 1)}${unit}`;
}

export function kindOf<T, W extends Written = string>(
  placeholder: string,
  bound: string,
  read: (text: string, origin?: Origin) => ParseResult<T>,
): ValueKind<T, W> {
  return { placeholder, bound, read };
}

/** A duration with its unit, within bounds given as milliseconds; the value is in milliseconds. */
export function duration(minMs: number, maxMs: number): ValueKind<number, Duration> {
  return kindOf('<duration>', `${durationText(minMs)} to ${durationText(maxMs)}`, (text) => {
    const ms = durationMs(text);
    if (ms === undefined) {
      const problem = /^[\d.]+$/.test(text) ? 'has no unit' : 'is not a duration';
      return { problem: `${problem}; write it like 500ms, 30s or 1m` };
    }
    return ms < minMs || ms > maxMs ? { problem: 'is out of bounds' } : { value: ms };
  });
}

export function wholeNumber(min: number, max: number): ValueKind<number, number> {
  return kindOf('<number>', `${min} to ${max}`, (text) => readWholeNumber(text, min, max));
}

function readWholeNumber(text: string, min: number, max: number): ParseResult<number> {
  if (!/^\d{1,15}$/.test(text)) return { problem: 'is not a whole number' };
  const value = Number(text);
  return value < min || value > max ? { problem: 'is out of bounds' } : { value };
}

/** An optional limit: an integer or `none`. */
export function wholeNumberOrNone(min: number, max: number): ValueKind<number | undefined, number | 'none'> {
  return kindOf(
    '<number>',
    `${min} to ${max}, or none`,
    (text): ParseResult<number | undefined> =>
      text === 'none' ? { value: undefined } : readWholeNumber(text, min, max),
  );
}

/** A percentage such as `1%`; the value is the share, 0.01. Bounds in percent. */
export function percentage(min: number, max: number): ValueKind<number, `${number}%`> {
  return kindOf('<percent>', `${min}% to ${max}%`, (text) => {
    const [, digits] = /^(\d{1,3}(?:\.\d{1,4})?)%$/.exec(text) ?? [];
    if (digits === undefined) return { problem: 'is not a percentage; write it like 1%' };
    const percent = Number(digits);
    return percent < min || percent > max ? { problem: 'is out of bounds' } : { value: percent / 100 };
  });
}

export function oneOf<const T extends string>(choices: readonly T[]): ValueKind<T, T> {
  return kindOf('<choice>', choices.join(', '), (text) => {
    const value = choices.find((choice) => choice === text);
    return value === undefined ? { problem: 'is not one of the choices' } : { value };
  });
}

/** `true`, `false`, `1` or `0`; a flag without a value is on. */
export function onOff(): ValueKind<boolean, boolean> {
  return kindOf('[boolean]', 'true or false', (text) => {
    if (text === 'true' || text === '1') return { value: true };
    return text === 'false' || text === '0' ? { value: false } : { problem: 'is neither true nor false' };
  });
}

export function directory(): ValueKind<string, string> {
  return kindOf('<directory>', 'a path', readPath);
}

/**
 * Parses a path. Rejects URLs: paths are logged, and a flag without a value may have consumed a URL with a password.
 */
function readPath(text: string): ParseResult<string> {
  if (text.includes('://')) return { problem: 'is an address and not a path' };
  return text === '' || text.includes('\u0000') ? { problem: 'is not a path' } : { value: text };
}

/** Matches a private key, certificate or access token that was passed instead of a file path. */
export const KEY_OR_TOKEN = /-----BEGIN .*|\bhf_[\w-]{20,}/gs;

/** Redacts credentials. Any setting can contain them, because a flag without a value consumes the next argument. */
export function redactCredentials(text: string): string {
  return text.replace(/(password\s*=).*/is, '$1***').replace(/:\/\/.*@/gs, '://***@');
}

/** A file path, or `none` for `undefined`. The file is not read until startup. */
export function fileOrNone(): ValueKind<string | undefined, string> {
  return kindOf('<file>', 'a path or none', (text): ParseResult<string | undefined> => {
    if (text === 'none') return { value: undefined };
    if (text.search(KEY_OR_TOKEN) >= 0)
      return { problem: 'looks like a key or token; give the path of its file instead' };
    return readPath(text);
  });
}

/** A file path, a URL that is safe from tampering (HTTPS or loopback), or `none`. */
export function fileOrUrlOrNone(): ValueKind<string | URL | undefined, string> {
  const file = fileOrNone();
  return kindOf(
    '<file or URL>',
    'a path, a URL that begins with https://, or none',
    (text): ParseResult<string | URL | undefined> => {
      if (!/^https?:\/\//i.test(text)) return file.read(text);
      if (!URL.canParse(text)) return { problem: 'is not a URL' };
      const url = new URL(text);
      const isLocal = ['localhost', '127.0.0.1', '[::1]'].includes(url.hostname);
      return url.protocol === 'https:' || isLocal ? { value: url } : { problem: 'is not secure; use https://' };
    },
  );
}

/** Non-empty text, or `none` for `undefined`. */
export function textOrNone(): ValueKind<string | undefined, string> {
  return kindOf('<text>', 'text of 1 to 1024 characters, or none', (text): ParseResult<string | undefined> => {
    if (text === 'none') return { value: undefined };
    return text === '' || text.length > 1_024 ? { problem: 'is empty or too long' } : { value: text };
  });
}

/** The kernel's limit on the path of a Unix socket, without the closing zero byte. */
const MAX_SOCKET_PATH_BYTES = 107;

function readAddress(text: string): ParseResult<ListenAddress> {
  if (text.startsWith('unix:')) {
    const path = text.slice('unix:'.length);
    if (path === '' || path.includes('\u0000')) return { problem: 'names no socket path' };
    if (Buffer.byteLength(path) > MAX_SOCKET_PATH_BYTES) {
      return { problem: `has a socket path of more than ${MAX_SOCKET_PATH_BYTES} bytes` };
    }
    return { value: { kind: 'unix', path } };
  }
  const [, bracketed, plain, digits] = /^(?:\[([^\]]+)\]|([^:[\]\s]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = bracketed ?? plain;
  if (host === undefined || digits === undefined) {
    return { problem: 'is not an address; write it like 127.0.0.1:7420 or [::1]:7420' };
  }
  if (bracketed !== undefined && isIP(bracketed) !== 6) return { problem: 'has no IPv6 address in its brackets' };
  const port = Number(digits);
  return port > 65_535 ? { problem: 'has a port above 65535' } : { value: { kind: 'tcp', host, port } };
}

/** `host:port` or `unix:path`; port 0 takes any free one. */
export function listenAddress(): ValueKind<ListenAddress, string> {
  return kindOf('<address>', 'host:port or unix:path; port 0 picks a free port', readAddress);
}

/** `host:port`, or `off`, which gives `undefined`. */
export function tcpAddressOrOff(): ValueKind<Extract<ListenAddress, { kind: 'tcp' }> | undefined, string> {
  return kindOf('<address>', 'host:port or off; port 0 picks a free port', (text) => {
    if (text === 'off') return { value: undefined };
    const outcome = readAddress(text);
    if ('problem' in outcome) return outcome;
    return outcome.value.kind === 'tcp' ? { value: outcome.value } : { problem: 'is a Unix socket; HTTP needs a port' };
  });
}

/** Comma-separated DNS names, or `none`. A port is dropped, because people copy it from the URL. */
export function hostNames(): ValueKind<readonly string[], string> {
  return kindOf('<names>', 'host names separated by commas, or none', (text): ParseResult<readonly string[]> => {
    if (text === 'none') return { value: [] };
    const names = text.split(',').map((name) =>
      name
        .trim()
        .toLowerCase()
        .replace(/\.?(:\d+)?$/, ''),
    );
    const isValid = names.every((name) => /^[\w.-]{1,253}$/.test(name));
    return isValid
      ? { value: names }
      : { problem: 'is not a list of host names; write it like locks.example,holdfast' };
  });
}

/** Whether the address is reachable only from this machine. */
export function isLoopback(address: ListenAddress): boolean {
  if (address.kind === 'unix') return true;
  const { host } = address;
  if (host === 'localhost' || host === '::1') return true;
  return isIP(host) === 4 && host.startsWith('127.');
}

export function addressText(address: ListenAddress): string {
  if (address.kind === 'unix') return `unix:${address.path}`;
  return address.host.includes(':') ? `[${address.host}]:${address.port}` : `${address.host}:${address.port}`;
}
