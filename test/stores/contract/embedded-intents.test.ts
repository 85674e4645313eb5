import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { EmbeddedIntents } from '../../../server/src/store/embedded/intents/embedded-intents.js';
import { OWN_KEEP_BASE_MS } from '../../../server/src/store/embedded/intents/intent-log.js';
import { LmdbLog } from '../../../server/src/store/embedded/lmdb/lmdb-log.js';
import { openDataDirectory } from '../../../server/src/store/embedded/open-embedded-store.js';
import { describeIntentStore, type IntentsUnderTest, KEEP_MS } from './intent-store-contract.js';

describeIntentStore('embedded', open);

describe('intents in a data directory', () => {
  it('are rewritten when the directory is deleted under a running server', async () => {
    const subject = await open();
    const attempt = (key: string) => ({ namespace: 'default', key, leaseId: 'l', token: 1n, identity: '' });
    const beginning = { fingerprint: '', clientName: '', takeOver: false };
    await subject.store.begin(attempt('before'), beginning);
    await rm(subject.directory, { recursive: true });
    let isBegun = false;
    const begun = subject.store.begin(attempt('after'), beginning).finally(() => {
      isBegun = true;
    });
    // Concurrent reads continue during the rewrite.
    while (!isBegun) {
      expect((await subject.store.find(attempt('before')))?.leaseId).to.equal('l');
      await setImmediate();
    }
    await begun;
    await subject.restart();
    expect((await subject.store.find(attempt('before')))?.leaseId).to.equal('l');
    expect((await subject.store.find(attempt('after')))?.leaseId).to.equal('l');
    await subject.cleanUp();
  });

  it('are ignored when leases are read, as by servers without intent support', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'holdfast-intents-'));
    const log = await LmdbLog.open(directory);
    const id = { namespace: 'default', key: 'a' };
    const attempt = { ...id, leaseId: 'l', token: 1n, identity: '' };
    const end = { atMs: 2, outcome: { kind: 'done', json: undefined } } as const;
    const intent = { ...attempt, fingerprint: '', clientName: '', begunAtMs: 1, end };
    await log.intents.write([{ id, intent, endedAtMs: undefined }]);
    expect(log.intents.read(id)).to.deep.equal(intent);
    expect(log.contents()).to.deep.equal({ lastToken: 0n, lostTtlMs: undefined, resources: [], sessions: new Map() });
    await log.close();
    await rm(directory, { recursive: true });
  });
});

async function open(): Promise<IntentsUnderTest & { readonly directory: string }> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-intents-'));
  let passedMs = 0;
  const clock = {
    nowMs: () => systemClock.nowMs(),
    wallMs: () => systemClock.wallMs() + passedMs,
    after: (ms: number, callback: () => void) => systemClock.after(ms, callback),
    atTurnEnd: (callback: () => void) => systemClock.atTurnEnd(callback),
  };
  const onFailure = (error: Error): never => {
    throw error;
  };
  let maySweep = false;
  const intentClock = {
    ...clock,
    after: (ms: number, sweep: () => void) => clock.after(ms, () => maySweep && sweep()),
  };
  const start = async () => {
    const opened = await openDataDirectory({ directory, clock, clockRateDrift: 0.01, clockMarginMs: 5, onFailure });
    const intents = new EmbeddedIntents({ log: opened.intentLog, clock: intentClock, keepMs: KEEP_MS, onFailure });
    return { ...opened, intents };
  };
  let opened = await start();
  const stop = async (): Promise<void> => {
    await opened.intents.close();
    await opened.store.close();
  };
  const restart = async (): Promise<void> => {
    await stop();
    opened = await start();
  };
  return {
    directory,
    get store() {
      return opened.intents;
    },
    passTime: async (ms) => {
      passedMs += ms;
    },
    restart,
    swept: async () => {
      maySweep = true;
      // The sweep runs shortly after startup.
      await restart();
      await eventually(PATIENCE_MS, 'a sweep', () =>
        [
          ...opened.intentLog.finishedBy(clock.wallMs() - KEEP_MS),
          ...opened.intentLog.finishedBy(OWN_KEEP_BASE_MS + clock.wallMs(), OWN_KEEP_BASE_MS),
        ].length === 0
          ? true
          : undefined,
      );
    },
    cleanUp: async () => {
      await stop();
      await rm(directory, { recursive: true });
    },
  };
}
