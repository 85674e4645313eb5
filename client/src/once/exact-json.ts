/** Reads JSON without rounding. Clients in other languages record numbers that a double cannot hold. */

/** A string, a number or whitespace of valid JSON. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)|\s+/g;
/** A double keeps every number that has at most 15 digits and an exponent below 100. */
const PERHAPS_ROUNDED = /[\d.]{16}|\d[eE][+-]?\d{3}/;

/** Parses JSON. A number that a double would change becomes a `bigint` if it is written as an integer, else a string. */
export function parseExactly(json: string): unknown {
  if (!PERHAPS_ROUNDED.test(json)) return JSON.parse(json);
  return JSON.parse(json, (_name, value: unknown, { source }) => {
    if (typeof value !== 'number' || source === undefined || fitsDouble(source)) return value;
    return /^-?\d+$/.test(source) ? BigInt(source) : source;
  });
}

/** Rewrites JSON in the form of `JSON.stringify`, without rounding. Throws if the text is not JSON. */
export function compactJson(json: string): string {
  JSON.parse(json);
  return json.replace(TOKEN, (token, number?: string) => {
    if (number !== undefined && !fitsDouble(number)) return number;
    return token.trim() && JSON.stringify(JSON.parse(token));
  });
}

/** Whether printing the number's double gives its digits again, in any notation. */
function fitsDouble(number: string): boolean {
  const double = Number(number);
  return Number.isFinite(double) && significantDigits(String(double)) === significantDigits(number);
}

function significantDigits(number: string): string {
  return /[1-9](?:\d*[1-9])?/.exec(number.replace(/\.|[eE].*/g, ''))?.[0] ?? '';
}
