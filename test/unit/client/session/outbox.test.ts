import { type DescField, type DescMessage, type DescOneof, ScalarType } from '@bufbuild/protobuf';
import { ClientFrame, type Permit, ResumeEntry } from '@holdfast/protocol';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { ClientHarness } from '#support/client/harness.js';
import { MAX_MESSAGE_BYTES } from '#support/client/scripted-stream.js';
import { describeMessage } from '#support/descriptors.js';
import { frameSizeBound, resumeEntrySizeBound } from '../../../../client/src/session/frame-size.js';

const bytes = fc.uint8Array({ maxLength: 16 }).map((array) => Buffer.from(array));
const upTo = (max: bigint): fc.Arbitrary<bigint> => fc.oneof(fc.constant(max), fc.bigInt({ min: 0n, max }));
const SCALARS: Partial<Record<ScalarType, fc.Arbitrary<unknown>>> = {
  [ScalarType.BOOL]: fc.boolean(),
  [ScalarType.BYTES]: bytes,
  [ScalarType.STRING]: fc.string({ unit: 'binary', maxLength: 300, size: 'max' }),
  [ScalarType.UINT32]: upTo(2n ** 32n - 1n).map(Number),
  [ScalarType.INT64]: upTo(2n ** 63n - 1n),
  [ScalarType.UINT64]: upTo(2n ** 64n - 1n),
  [ScalarType.FIXED64]: upTo(2n ** 64n - 1n),
};
/** The fields in which the bound relies on the client to send less than their type allows. */
const NARROWER: Record<string, fc.Arbitrary<unknown>> = {
  'HeldList.requestIds': upTo(2n ** 53n - 1n),
  'Permit.weight': fc.integer({ min: 2, max: 100 }),
};

function anyValue(field: DescField): fc.Arbitrary<unknown> {
  if (field.message) return anyMessage(field.message);
  if (field.enum) return fc.constantFrom(...field.enum.values.map(({ number }) => number));
  const known = NARROWER[`${field.parent.name}.${field.localName}`] ?? SCALARS[field.scalar];
  return known ?? expect.fail(`no values for ${field}`);
}

function anyMember(member: DescField | DescOneof): fc.Arbitrary<unknown> {
  if (member.kind === 'oneof') {
    const cases = member.fields.map((each) => fc.record({ $case: fc.constant(each.localName), value: anyValue(each) }));
    return fc.oneof(...cases);
  }
  const value = anyValue(member);
  if (member.fieldKind === 'list') return fc.array(value, { maxLength: member.message ? 3 : 20, size: 'max' });
  return member.message || member.proto.proto3Optional ? fc.option(value, { nil: undefined }) : value;
}

/** Generates a message with every field that the protocol gives it. */
function anyMessage<Message>({ members, name }: DescMessage): fc.Arbitrary<Message> {
  const message = fc.record(Object.fromEntries(members.map((member) => [member.localName, anyMember(member)])));
  return (
    name === 'Permit' ? message.map((permit) => withOwnSlots(permit as never)) : message
  ) as fc.Arbitrary<Message>;
}

/** A client lists slots only for a weighted permit, and then one for each unit. */
function withOwnSlots({ slots, ...permit }: Permit): Permit {
  const indexes = Array<number>(permit.weight ?? 0).fill(slots?.indexes[0] ?? 0);
  return slots && permit.weight ? { ...permit, slots: { ...slots, indexes } } : permit;
}

describe('client: messages', () => {
  it('never underestimate the size of a frame', async () => {
    // In a message a frame is preceded by its tag and length.
    await fc.assert(
      fc.property(anyMessage<ClientFrame>(describeMessage('ClientFrame')), (frame) => {
        expect(frameSizeBound(frame)).to.be.at.least(ClientFrame.encode(frame).finish().length + 4);
      }),
      { numRuns: 300 },
    );
    await fc.assert(
      fc.property(anyMessage<ResumeEntry>(describeMessage('ResumeEntry')), (entry) => {
        expect(resumeEntrySizeBound(entry)).to.be.at.least(ResumeEntry.encode(entry).finish().length + 4);
      }),
    );
  });

  it('respect the byte limit of the server', async () => {
    const harness = await ClientHarness.connected();
    const before = harness.stream.messages.length;
    for (let count = 0; count < 1_000; count += 1) void harness.client.acquire(`${count}/${'ä'.repeat(120)}`);
    await harness.clock.settle();
    const messages = harness.stream.messages.slice(before);
    expect(messages.length).to.be.within(5, 8);
    expect(messages.flat()).to.have.length(1_000);
    const encoded = messages.map((frames) =>
      frames.reduce((sum, frame) => sum + ClientFrame.encode(frame).finish().length, 0),
    );
    for (const size of encoded.slice(0, -1)) expect(size).to.be.within(MAX_MESSAGE_BYTES * 0.8, MAX_MESSAGE_BYTES);
  });

  it('respect the frame limit of the server', async () => {
    const harness = new ClientHarness();
    const opening = harness.client.open(1_000);
    harness.stream.ready();
    harness.stream.opened({ maxFramesPerMessage: 10 });
    await opening;
    for (let count = 0; count < 25; count += 1) void harness.client.acquire(`r${count}`);
    await harness.clock.settle();
    expect(harness.stream.messages.slice(1).map((frames) => frames.length)).to.deep.equal([10, 10, 5]);
  });
});
