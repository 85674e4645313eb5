// An honest team runs the same script alone, and beside a client that chooses every field freely.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createFileRegistry, fromBinary } from '@bufbuild/protobuf';
import { reflect } from '@bufbuild/protobuf/reflect';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { SeededRandom } from '#support/seeded-random.js';
import { resourceKey } from '../../../server/src/core/names.js';
import { DishonestClient } from './trust/dishonest-client.js';
import { HonestCaller, HonestSession, RED_NAMES } from './trust/honest-team.js';
import { SharedService } from './trust/shared-service.js';

const FIRST_SEED = Number(process.env['PROPERTY_SEED'] ?? 1);
const RUNS = Number(process.env['RUNS'] ?? 60);
const STEPS = 70;
/** These are random or shared by all names, so they differ between the runs. */
const IDS = ['leaseId', 'token', 'tokens', 'push', 'sessionId'];
/** A server announces all its queues in one round, so another team's waiters can shift these by milliseconds. */
const TIMES = ['position', 'holder', 'validity', 'heldMs', 'grantedAtWallMs'];
const INCIDENTAL = new Set([...IDS, ...TIMES]);

const describeValue = (value) =>
  JSON.stringify(value, (key, each) => (INCIDENTAL.has(key) ? undefined : typeof each === 'bigint' ? `${each}` : each));

/** Plays one seed, and returns the service and the honest clients. Rejects if a server stops or red loses a lease. */
async function play(seed, { hasBlue = true, sharesNames = false, onSent } = {}) {
  const service = new SharedService(1 + (seed % 3), sharesNames);
  const [honest, dishonest] = [new SeededRandom(seed), new SeededRandom(~seed)];
  const blue = Array.from({ length: hasBlue ? 3 : 0 }, () => new DishonestClient(service, dishonest, onSent));
  // Blue may take red's session ids first.
  for (const client of blue) client.step();
  const sessions = [1, 2].map((number) => new HonestSession(service, number, honest));
  const caller = new HonestCaller(service, honest);
  for (let step = 0; step < STEPS; step += 1) {
    for (const client of blue) if (dishonest.chance(0.6)) client.step();
    honest.pick([...sessions, ...sessions, caller]).step();
    await service.clock.advance(honest.pick([1, 10, 10, 10, 300]));
    if (service.servers.length === 1 && honest.chance(0.04)) {
      for (const client of [...sessions, ...blue]) client.cut();
      // Releases are written with the next commit, which may be one of blue's.
      if (!sharesNames) await service.commit();
      service.crash();
    }
    checkLeases(sessions, seed);
  }
  await service.clock.advance(20);
  return { service, sessions, caller };
}

function checkLeases(sessions, seed) {
  const lost = sessions.flatMap((session) => session.lost());
  expect(lost, `lost leases in seed ${seed}`).to.deep.equal([]);
  const held = sessions.flatMap((session) => session.held());
  const conflicts = (one, other) =>
    one.names[0] === other.names[0] && !one.permit === !other.permit && !(one.isShared && other.isShared);
  const twice = held.filter((one, index) => held.slice(index + 1).some((other) => conflicts(one, other)));
  expect(twice, `two holders in seed ${seed}`).to.deep.equal([]);
}

/** Returns what the honest team can observe. Leaves out queue updates, and the order of different requests' answers. */
function observe({ caller, service, sessions }) {
  const frames = sessions.map(({ client }) =>
    client.heard
      .filter(({ kind }) => kind !== 'queued')
      .map((frame) => (frame.kind === 'resumed' ? { ...frame, leases: frame.leases.map(describeValue).sort() } : frame))
      .sort((one, other) => one.id - other.id)
      .map(describeValue),
  );
  const isRed = (text) => text.includes('red/');
  const stored = service.leases().map(({ clientName, resource }) => `${resource.split('\u0002')[0]} ${clientName}`);
  const history = service.servers.map(({ core }) =>
    RED_NAMES.map((name) => core.history(resourceKey('default', name)).leases.map(describeValue)),
  );
  const logged = service.telemetry.events.filter(({ kind }) => kind.startsWith('lease_')).map(describeValue);
  return {
    frames,
    calls: caller.heard,
    stored: stored.filter(isRed).sort(),
    history,
    log: logged.filter(isRed).sort(),
  };
}

describe('a client that chooses every field freely', () => {
  const seeds = Array.from({ length: RUNS }, (_, index) => FIRST_SEED + index);

  it('changes nothing for a team whose names it may not acquire', async () => {
    for (const seed of seeds) {
      const [beside, alone] = [await play(seed), await play(seed, { hasBlue: false })];
      expect(observe(beside), `seed ${seed}`).to.deep.equal(observe(alone));
    }
  });

  it('costs no lease of a team whose names it shares (S1)', async () => {
    for (const seed of seeds) await play(seed, { sharesNames: true });
  });

  it('sends several values in every field of every frame, lock call and record call', async () => {
    const descriptors = fromBinary(FileDescriptorSetSchema, readFileSync(join(ROOT, 'proto/gen/holdfast.binpb')));
    const registry = createFileRegistry(descriptors);
    const values = new Map();
    const declare = ({ fields }) => {
      for (const field of fields) {
        if (values.has(field)) continue;
        values.set(field, new Set());
        if (field.message) declare(field.message);
      }
    };
    const note = (message) => {
      for (const field of message.fields) {
        const sent = !message.isSet(field)
          ? []
          : field.fieldKind === 'list'
            ? [...message.get(field)]
            : [message.get(field)];
        values.get(field).add(field.message ? sent.length : String(sent));
        if (field.message) sent.forEach(note);
      }
    };
    // Streams of changes and calls about all records need a permission that a team does not have.
    const otherCalls = ['Watch', 'List', 'Export', 'Import'];
    for (const service of ['LeaseService', 'LockService', 'IdempotencyService']) {
      const { methods } = registry.getService(`holdfast.v1.${service}`);
      for (const { input, name } of methods) if (!otherCalls.includes(name)) declare(input);
    }
    const onSent = (type, bytes) => {
      const schema = registry.getMessage(`holdfast.v1.${type}`);
      note(reflect(schema, fromBinary(schema, bytes)));
    };
    for (let seed = 1; seed <= 60; seed += 1) await play(seed, { onSent });
    const isVaried = ([field, seen]) => seen.size > 1 || (field.message !== undefined && seen.has(1));
    expect([...values].filter((entry) => !isVaried(entry)).map(([field]) => String(field))).to.deep.equal([]);
  });
});
