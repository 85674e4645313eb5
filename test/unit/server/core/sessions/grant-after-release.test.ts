import { expect } from 'chai';
import * as fc from 'fast-check';
import { CoreRig, hash, request } from '#support/core-rig.js';
import type { ResumeEntry, ServerFrame } from '../../../../../server/src/core/frames.js';

const STEPS = [
  'open',
  'open twice',
  'held',
  'release',
  'cancel',
  'cut',
  'outage',
  'moment',
  'answer',
  'expiry',
  'rival',
] as const;
type Step = (typeof STEPS)[number];

const STORE_MS = 20;
const TTL_MS = 1_000;

/** Plays the steps on one request. Returns the frames that follow the answer to its release. */
async function framesAfterRelease(rig: CoreRig, steps: readonly Step[]): Promise<readonly ServerFrame[]> {
  const [client, rival] = [await rig.client('client'), await rig.client('rival')];
  rig.store.answerDelayMs = () => STORE_MS;
  const terms = { ttlMs: TTL_MS, waitMs: 60_000 };
  const hashes = [hash('h0')];
  const requestId = client.acquire('r', { ...terms, hash: hash('h0') });
  let isReleased = false;
  const resume = (stages: readonly ('open' | 'held')[]): void => {
    const again = request('r', { ...terms, hash: hash(`h${hashes.length}`), earlierHashes: [...hashes] });
    hashes.push(again.hash);
    const grant = client.all('granted').at(-1);
    const entries = stages.map((stage): ResumeEntry => {
      const entry = { requestId, request: again };
      if (isReleased) return { ...entry, stage: 'given_up' };
      if (stage === 'open' || grant === undefined) return { ...entry, stage: 'open' };
      return { ...entry, stage, leaseId: grant.leaseId, token: grant.tokens[0] ?? 0n };
    });
    client.moveTo(rig, entries);
  };
  const actions: Record<Step, () => unknown> = {
    open: () => resume(['open']),
    'open twice': () => resume(['open', 'open']),
    held: () => resume(['held']),
    release: () => {
      isReleased = true;
      client.release(requestId);
    },
    cancel: () => client.say({ kind: 'cancel', requestId }),
    cut: () => client.cut(),
    outage: () => {
      rig.store.unavailable = !rig.store.unavailable;
    },
    moment: () => rig.clock.advance(1),
    answer: () => rig.clock.advance(STORE_MS),
    expiry: () => rig.clock.advance(TTL_MS),
    rival: () => rival.acquire('r', terms),
  };
  for (const step of steps) await actions[step]();
  rig.store.unavailable = false;
  await rig.clock.advance(5 * TTL_MS);
  const answer = client.heard.findIndex(({ kind }) => kind === 'released');
  return answer < 0 ? [] : client.heard.slice(answer);
}

describe('core: a request whose release has been answered', () => {
  for (const [where, makeRig] of [
    ['several servers', (): CoreRig => CoreRig.several(2)[0] ?? new CoreRig()],
    ['one server', (): CoreRig => new CoreRig()],
  ] as const) {
    const check = async (steps: readonly Step[]): Promise<void> => {
      const frames = await framesAfterRelease(makeRig(), steps);
      expect(frames.map(({ kind }) => kind)).to.not.include('granted');
    };

    it(`is never granted, with ${where}`, async () => {
      await check(['answer', 'open twice', 'release']);
      const steps = fc.array(fc.constantFrom(...STEPS), { maxLength: 12, size: 'max' });
      await fc.assert(fc.property(steps, check), { numRuns: 200 });
    });
  }
});
