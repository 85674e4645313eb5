import { createFileRegistry, type DescField, fromBinary, fromJsonString, toBinary, toJson } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import type { ServiceDefinition } from '@grpc/grpc-js';
import {
  AdminServiceService,
  IdempotencyServiceService,
  LockServiceService,
  ScheduleServiceService,
} from '@holdfast/protocol';
import { expect } from 'chai';
import fc from 'fast-check';
import { flatJsonReader, flatJsonWriter } from '../../../../../server/src/rpc/http/flat-json.js';
import { JSON_OPTIONS, MethodCodec } from '../../../../../server/src/rpc/http/method-codec.js';
import { readDescriptorSet } from '../../../../../server/src/rpc/package-files.js';

const TEXT = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.constantFrom('', '\ud800', 'a\udc00', '\ufeffa', '😀', '":', '\\'),
);
const NUMBER = fc.oneof(
  fc.nat(),
  fc.nat().map(String),
  fc.constantFrom(-1, 1.5, 1e21, 2 ** 53, '', ' 1', '1\n', '007', '0x10', '1e3', '-0', '18446744073709551616'),
);
const ANYTHING = fc.oneof(TEXT, NUMBER, fc.boolean(), fc.array(TEXT), fc.jsonValue({ maxDepth: 1 }));

/** Mostly a value of the field's own type, so that many messages are valid. */
function valueFor(field: DescField): fc.Arbitrary<unknown> {
  const [valid] = [fc.array(TEXT), fc.boolean(), TEXT, NUMBER].filter(
    (_, index) => [field.fieldKind === 'list', field.scalar === 8, field.scalar === 9, true][index],
  );
  return fc.oneof({ weight: 5, arbitrary: valid ?? ANYTHING }, ANYTHING);
}

function jsonFor(fields: readonly DescField[]): fc.Arbitrary<string> {
  const members = fields.flatMap((field) =>
    [field.jsonName, field.jsonName, field.name].map((name) => fc.tuple(fc.constant(name), valueFor(field))),
  );
  const unknown = fc.tuple(fc.constantFrom('__proto__', 'constructor', 'other'), ANYTHING);
  return fc.oneof(
    {
      weight: 20,
      arbitrary: fc
        .array(fc.oneof(unknown, ...members), { maxLength: 4 })
        .map((pairs) => `{${pairs.map(([name, value]) => `"${name}":${JSON.stringify(value)}`).join()}}`),
    },
    fc.json({ maxDepth: 1 }),
  );
}

describe('The direct JSON conversion', () => {
  const codecs: MethodCodec[] = [];

  before(async () => {
    const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, await readDescriptorSet()));
    const services: ServiceDefinition[] = [
      LockServiceService,
      IdempotencyServiceService,
      AdminServiceService,
      ScheduleServiceService,
    ];
    for (const definition of services.flatMap(Object.values)) {
      const [, service, name] = definition.path.split('/');
      const method = registry.getService(service)?.methods.find((each) => each.name === name);
      if (method && !definition.responseStream) codecs.push(new MethodCodec(method, definition));
    }
  });

  it('reads only what protobuf-es accepts, and with the same result', () => {
    let compared = 0;
    for (const codec of codecs) {
      const { definition, method } = codec;
      const read = flatJsonReader(method.input, () => definition.requestDeserialize(Buffer.alloc(0)));
      const agrees = (json: string): void => {
        const request = read(json);
        if (request === undefined) return;
        expect(request).to.deep.equal(codec.toRequest(fromJsonString(method.input, json, JSON_OPTIONS)));
        compared += 1;
      };
      fc.assert(fc.property(jsonFor(method.input.fields), agrees), { numRuns: 300 });
    }
    expect(compared).to.be.above(1_000);
  });

  it('writes what protobuf-es writes', () => {
    const written = new Set<string>();
    for (const codec of codecs) {
      const { definition, method } = codec;
      const write = flatJsonWriter(method.output);
      const agrees = (json: string): void => {
        let response: unknown;
        try {
          const message = fromJsonString(method.output, json);
          response = definition.responseDeserialize(Buffer.from(toBinary(method.output, message)));
        } catch {
          return;
        }
        const fields = write(response);
        if (fields === undefined) return;
        expect(fields).to.deep.equal(toJson(method.output, codec.fromResponse(response)));
        if (Object.keys(fields).length > 0) written.add(method.name);
      };
      fc.assert(fc.property(jsonFor(method.output.fields), agrees), { numRuns: 300 });
    }
    expect([...written]).to.include.members(['Acquire', 'Extend']);
  });
});
