/**
 * Writes the tables of docs/reference that are derived from the code. Each page has one part between two markers, and
 * the text around that part is written by hand.
 * usage: node --import tsx --conditions @holdfast/source scripts/generators/reference-tables.ts [--check]
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { EXIT } from '../../client/src/cli/exit-codes.js';
import { errorFromUnaryFailure } from '../../client/src/session/failures.js';
import {
  environmentNameOf,
  flagOf,
  groupOf,
  OPTION_GROUPS,
  OPTION_NAMES,
  OPTIONS,
} from '../../server/src/config/options.js';
import { FAILURE_CODES } from '../../server/src/core/failure.js';
import { LOG_EVENTS } from '../../server/src/telemetry/log-events.js';
import { METRICS } from '../../server/src/telemetry/metric-table.js';
import { markdownTable } from '../../test/support/markdown-table.js';

const ROOT = join(import.meta.dirname, '../..');
const BEGIN = '<!-- Generated from the code by `make generate-all`. -->\n';
const END = '<!-- End of the generated part. -->\n';
/** The gRPC status UNKNOWN, which leaves the choice of the error class to the reason. */
const STATUS_UNKNOWN = 2;

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const code = (text: string): string => `\`${text}\``;

function optionTables(): string {
  return OPTION_GROUPS.map(({ heading }) => {
    const rows = OPTION_NAMES.filter((name) => groupOf(name) === heading).map((name) => {
      const { kind, fallback, summary } = OPTIONS[name];
      return [code(flagOf(name)), code(environmentNameOf(name)), code(fallback), kind.bound, summary];
    });
    return `## ${heading}\n\n${markdownTable(['Flag', 'Variable', 'Default', 'Allowed', 'What it does'], rows)}`;
  }).join('\n\n');
}

/** Returns the comment above a value of the enum `ErrorReason`, as one line. */
function reasonComment(reason: string): string {
  const commentedValue = new RegExp(`((?: *//.*\\n)+) *ERROR_REASON_${reason} =`);
  const comment = commentedValue.exec(read('proto/holdfast/v1/error_reason.proto'))?.[1];
  if (comment === undefined) throw new Error(`ERROR_REASON_${reason} has no comment in error_reason.proto`);
  return comment.replace(/\s*^ *\/\/ /gm, ' ').trim();
}

function reasonTable(): string {
  const details = { message: '', field: undefined, value: undefined, limit: undefined, retryAfterMs: undefined };
  const rows = Object.entries(FAILURE_CODES).map(([reason, status]) => {
    const error = errorFromUnaryFailure({ ...details, reason, statusCode: STATUS_UNKNOWN });
    return [code(reason), status, reasonComment(reason), code(error.name)];
  });
  return markdownTable(['Reason', 'gRPC code', 'Cause and remedy', 'In TypeScript'], rows);
}

const PARTS: Readonly<Record<string, string>> = {
  'docs/reference/server-options.md': optionTables(),
  'docs/reference/errors.md': reasonTable(),
  'docs/reference/metrics.md': markdownTable(
    ['Metric', 'Type', 'Labels', 'Description'],
    Object.entries(METRICS).map(([name, { type, labels, summary }]) => [
      code(name),
      type,
      labels.map(code).join(', '),
      summary,
    ]),
  ),
  'docs/reference/log-events.md': markdownTable(
    ['`event`', 'Level', '`msg`', 'Other fields'],
    Object.entries(LOG_EVENTS).map(([event, { level, message, fields }]) => [
      code(event),
      level,
      message,
      fields.map(code).join(', '),
    ]),
  ),
  'docs/reference/cli.md': markdownTable(
    ['Exit code', 'Meaning'],
    Object.values(EXIT).map((exit) => [String(exit.code), exit.meaning]),
  ),
};

for (const [page, part] of Object.entries(PARTS)) {
  const text = read(page);
  const [begin, end] = [text.indexOf(BEGIN), text.indexOf(END)];
  if (begin < 0 || end < begin) throw new Error(`${page} lacks the markers of its generated part`);
  const fresh = `${text.slice(0, begin)}${BEGIN}\n${part}\n\n${text.slice(end)}`;
  if (fresh === text) continue;
  if (process.argv.includes('--check')) {
    process.stderr.write(`${page} is out of date: run \`make generate-all\` and commit the result\n`);
    process.exitCode = 1;
  } else {
    writeFileSync(join(ROOT, page), fresh);
  }
}
