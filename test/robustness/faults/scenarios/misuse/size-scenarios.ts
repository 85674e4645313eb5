import { gzipSync } from 'node:zlib';
import { status } from '@grpc/grpc-js';
import { PATIENCE_MS, within } from '#support/deadline.js';
import { endOf, framed, RawConnection } from '../../harness/raw-calls.js';
import type { Control } from '../../harness/stage.js';
import type { Scenario } from '../scenario.js';
import { FOUND_OUT_BY_PING, type Misused, misuse } from './misuse.js';

const MEGABYTE = 2 ** 20;
const LIMIT = 65_536;
const LONG_MESSAGES = 8;
const LONG_MB = 8;
const BOMBS = 10;
const BOMB_MB = 32;
const LONG_HEADER_CALLS = 10;
/** A megabyte of metadata, in headers that are each small enough to be sent. */
const LONG_HEADERS = Object.fromEntries(Array.from({ length: 32 }, (_, at) => [`x-${at}`, 'm'.repeat(MEGABYTE / 32)]));
/** Twice the 3 MB that the messages may need, plus uncollected garbage from other requests. */
const MAX_GROWTH_MB = 48;

const NO_LIMIT: Control = {
  without: 'the message size limit, before and after decompression',
  edits: [
    {
      file: 'server/src/rpc/rpc-server.ts',
      original: "'grpc.max_receive_message_length': maxMessageBytes,",
      replacement: "'grpc.max_receive_message_length': -1,",
    },
  ],
  breaks: /^H5: \d+ MB more/,
};

/** Uses a connection of its own, because the server may close it. */
async function sendLongHeaders({ id, stage, deployment }: Misused): Promise<void> {
  const connection = new RawConnection(deployment.server().address);
  try {
    const end = await within(PATIENCE_MS, 'the end of a call', endOf(connection.call(LONG_HEADERS).end()));
    stage.check(id, 'a megabyte of headers was accepted', end.status === undefined);
  } finally {
    connection.destroy();
  }
}

async function tooLong(misused: Misused): Promise<string> {
  const { id, stage, deployment } = misused;
  await Promise.all(Array.from({ length: LONG_HEADER_CALLS }, () => sendLongHeaders(misused)));
  const connection = new RawConnection(deployment.server().address);
  const long = framed(Buffer.alloc(LONG_MB * MEGABYTE));
  const bomb = framed(gzipSync(Buffer.alloc(BOMB_MB * MEGABYTE)), { packed: true });
  if (bomb.length > LIMIT) throw new RangeError(`a bomb of ${bomb.length} bytes is over the limit by itself`);
  try {
    const calls = (count: number, bytes: Buffer, headers = {}) =>
      Array.from({ length: count }, async () => {
        const stream = connection.call(headers);
        stream.write(bytes);
        return endOf(stream);
      });
    const ends = await within(
      PATIENCE_MS,
      'the end of the calls',
      Promise.all([...calls(LONG_MESSAGES, long), ...calls(BOMBS, bomb, { 'grpc-encoding': 'gzip' })]),
    );
    for (const end of ends) {
      const isRefused = end.status === String(status.RESOURCE_EXHAUSTED) && end.message.includes(String(LIMIT));
      stage.check(id, `a call ended with ${end.status}: ${end.message}`, isRefused);
    }
    return `${ends.length} ended with RESOURCE_EXHAUSTED`;
  } finally {
    connection.destroy();
  }
}

const H5: Scenario = {
  id: 'H5',
  runsAlone: true,
  title: `headers of 1 MB; ${LONG_MESSAGES} messages of ${LONG_MB} MB, and ${BOMBS} small ones that unpack to ${BOMB_MB} MB each, at once`,
  control: NO_LIMIT,
  play: misuse('H5', { ...FOUND_OUT_BY_PING, maxGrowthMb: MAX_GROWTH_MB, play: tooLong }),
};

export const SIZE_SCENARIOS = { H5 };
