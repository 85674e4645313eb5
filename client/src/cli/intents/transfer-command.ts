import { createReadStream } from 'node:fs';
import { KeepAlive, SystemClock } from '../../runtime/system-clock.js';
import type { Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import { type ImportOutcome, IntentTransfer } from '../calls/intent-transfer.js';
import { EXIT } from '../exit-codes.js';
import { firstServer } from '../first-server.js';
import { quoted } from '../output/escape.js';
import type { Logger } from '../output/logger.js';
import type { Output } from '../output/stdout.js';
import { HEADER, readRecords, recordLine } from './export-file.js';

type TransferOptions = ServerOptions & { readonly operation: 'export' | 'import'; readonly file: string };

/**
 * Runs `holdfast intents export` or `import`, which move idempotency records (intents) from one store to another.
 * Returns the exit code: not 0 if exported work was still in progress, or an imported record was in conflict.
 */
export async function transferCommand(options: TransferOptions, { json, output, logger }: Io): Promise<number> {
  const { operation, file } = options;
  // A pause between retries must not let the process exit as if it had finished.
  const keepAlive = new KeepAlive();
  keepAlive.set(true);
  const transfer = await firstServer(options, (server) => IntentTransfer.open(server, new SystemClock(), operation));
  try {
    if (operation === 'export') return await exportAll(transfer, output, logger);
    const counts = await importAll(transfer, file, logger);
    const { imported, present, conflict, expired } = counts;
    const summary = `${imported} imported, ${present} already present, ${conflict} in conflict, ${expired} expired`;
    output.write(`${json ? JSON.stringify(counts) : summary}\n`);
    return conflict === 0 ? 0 : EXIT.refused.code;
  } finally {
    transfer.close();
    keepAlive.set(false);
  }
}

async function exportAll(transfer: IntentTransfer, output: Output, logger: Logger): Promise<number> {
  let records = 0;
  let running = 0;
  output.write(`${JSON.stringify(HEADER)}\n`);
  for await (const page of transfer.exportPages()) {
    records += page.length;
    running += page.filter(({ state }) => state === 'in_progress').length;
    output.write(page.map(recordLine).join(''));
    await output.drained();
  }
  output.write(`${JSON.stringify({ records })}\n`);
  logger.log('exported', `${records} exported`, { records });
  if (running === 0) return 0;
  logger.log('writers_running', `writers still running: ${running} in progress; stop them and export again`, {
    running,
  });
  // This is 75, the conventional exit code for "try again later".
  return EXIT.notAcquired.code;
}

async function importAll(
  transfer: IntentTransfer,
  file: string,
  logger: Logger,
): Promise<Record<ImportOutcome, number>> {
  const counts = { imported: 0, present: 0, conflict: 0, expired: 0 };
  const records = readRecords(file === '-' ? process.stdin : createReadStream(file));
  for await (const [{ namespace, key }, outcome] of transfer.importRecords(records)) {
    counts[outcome] += 1;
    if (outcome !== 'conflict') continue;
    const message = `import conflict: kept the server's different record of ${quoted(key)} in ${quoted(namespace)}`;
    logger.log('conflict', message, { namespace, key });
  }
  const { expired } = counts;
  if (expired > 0) {
    const message = `expired records: ${expired} can run again; to keep them, raise --intents-keep and import again`;
    logger.log('expired', message, { expired });
  }
  return counts;
}
