import { expect } from 'chai';
import type { UnaryMethod } from '../../../../client/src/grpc/messages.js';
import { defaultsOf, fingerprintOf } from '../../../../client/src/grpc/requests.js';
import { Fingerprint } from '../../../../client/src/once/fingerprint.js';

type Choice = 'approve' | 'reject' | undefined;

/** As in protobuf-es 1, the JSON has the chosen member, but the message has no property of that name. */
function inJson(choice: Choice): object {
  const fields = { findJsonName: (name: string) => ['approve', 'reject'].includes(name) };
  return { constructor: { fields }, toJSON: () => ({ id: '', ...(choice && { [choice]: {} }) }) };
}

/** As in google-protobuf, `toObject` has every scalar member, whichever is chosen. */
function inGetter(choice: Choice): object {
  return Object.create({
    constructor: { DecisionCase: { DECISION_NOT_SET: 0, APPROVE: 1, REJECT: 2 } },
    getJsPbMessageId: () => undefined,
    getDecisionCase: () => [undefined, 'approve', 'reject'].indexOf(choice),
    toArray: () => [],
    toObject: () => ({ approve: '', reject: '' }),
  });
}

function identify(request: object, empty: object): Fingerprint {
  const method = { requestSerialize: () => Buffer.alloc(0), requestDeserialize: () => empty };
  const body = fingerprintOf(request);
  return new Fingerprint(body, undefined, (field) =>
    defaultsOf(method as unknown as UnaryMethod<unknown>, field, request, body),
  );
}

for (const [library, message] of Object.entries({ 'protobuf-es 1': inJson, 'google-protobuf': inGetter })) {
  describe(`a request with a oneof in the form of ${library}`, () => {
    const of = (choice: Choice): Fingerprint => identify(message(choice), message(undefined));

    it('matches only a retry with the same choice', () => {
      const retries = (['approve', 'reject', undefined] as const).map((each) => of(each).matches(of('approve').text));
      expect(retries).to.deep.equal([true, false, false]);
    });

    it('matches a record of 0.11.0, also with a field that only another version of the service knows', () => {
      const { toJSON, toObject = toJSON } = Object(message('approve'));
      expect(of('approve').matches(new Fingerprint({ ...toObject(), note: '' }).text)).to.equal(true);
    });
  });
}

describe('a request with a oneof and too many fields for a hash of each', () => {
  it('has the fingerprint that 0.11.0 gives it', () => {
    const fields = Object.fromEntries(Array.from({ length: 60 }, (_, index) => [`field${index}`, '']));
    expect(fingerprintOf(Object.assign(inGetter('approve'), { toObject: () => fields }))).to.deep.equal(fields);
  });
});

describe('a request whose oneof holds a message with an empty map', () => {
  it('matches the records of 0.11.0 and 0.12.0', () => {
    const fields = { approve: { notesMap: [] }, reject: '' };
    const chosen: unknown[] = [];
    const toObject = (): object => {
      // google-protobuf creates a map's array when the map is first read.
      chosen[0] = [];
      return fields;
    };
    const retry = identify(
      Object.assign(inGetter('approve'), { toArray: () => [chosen], toObject }),
      inGetter(undefined),
    );
    const records = [fields, { ...fields, 'oneof 1': '' }, { ...fields, 'oneof 2': '' }];
    expect(records.map((each) => retry.matches(new Fingerprint(each).text))).to.deep.equal([true, true, false]);
  });
});
