import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import type { handleBidiStreamingCall, ServerDuplexStream, UntypedServiceImplementation } from '@grpc/grpc-js';
import type { MessageTypeDefinition, PackageDefinition } from '@grpc/proto-loader';
import { ReflectionService } from '@grpc/reflection';
import { readDescriptorSet } from '../package-files.js';

/** The codecs and the handler of one reflection method. */
export interface ReflectionMethod {
  readonly read: (bytes: Buffer) => unknown;
  readonly write: (message: unknown) => Buffer;
  readonly answer: handleBidiStreamingCall<unknown, unknown>;
}

/** The reflection methods, by path. */
export type ReflectionMethods = ReadonlyMap<string, ReflectionMethod>;

/** The services to list. The descriptor set also contains those of imported files. */
const SERVICES = [
  'holdfast.v1.LeaseService',
  'holdfast.v1.LockService',
  'holdfast.v1.AdminService',
  'holdfast.v1.IdempotencyService',
  'holdfast.v1.ScheduleService',
  'grpc.health.v1.Health',
  'grpc.reflection.v1.ServerReflection',
];

/** The field of `FileDescriptorSet` that holds the files. */
const FILE_FIELD = 1;

/** Builds the `grpc.reflection` handlers (v1 and v1alpha) from the protocol package's descriptor set. */
export async function loadReflectionMethods(): Promise<ReflectionMethods> {
  const reflection = new ReflectionService(packageOf(descriptorFiles(await readDescriptorSet())), {
    services: SERVICES,
  });
  const answers = new Map<string, ReflectionMethod>();
  reflection.addToServer({
    addService: (definition, implementation) => {
      // The library has no backpressure of its own.
      const bounded = withBackPressure(implementation);
      for (const [name, method] of Object.entries(definition)) {
        answers.set(method.path, {
          read: method.requestDeserialize,
          write: method.responseSerialize,
          answer: bounded[name] as ReflectionMethod['answer'],
        });
      }
    },
  });
  return answers;
}

/** Splits a `FileDescriptorSet` into its files without decoding them, preserving names, imports and comments. */
function descriptorFiles(set: Buffer): Buffer[] {
  const reader = new BinaryReader(set);
  const files: Buffer[] = [];
  while (reader.pos < reader.len) {
    const [field, wireType] = reader.tag();
    if (field === FILE_FIELD && wireType === WireType.LengthDelimited) files.push(Buffer.from(reader.bytes()));
    else reader.skip(wireType, field);
  }
  return files;
}

/** Wraps descriptors in a stub package. The library reads only the descriptors, so no parsing is needed. */
function packageOf(fileDescriptorProtos: Buffer[]): PackageDefinition {
  const definition: MessageTypeDefinition<object, object> = {
    format: 'Protocol Buffer 3 DescriptorProto',
    type: {},
    fileDescriptorProtos,
    serialize: () => Buffer.alloc(0),
    deserialize: () => ({}),
  };
  return { descriptors: definition };
}

type Call = ServerDuplexStream<unknown, unknown>;

/** Wraps bidirectional streaming methods so that they stop reading requests while responses go unread. */
export function withBackPressure(implementation: UntypedServiceImplementation): UntypedServiceImplementation {
  const bounded: UntypedServiceImplementation = {};
  for (const [name, handler] of Object.entries(implementation)) {
    const answer = handler as handleBidiStreamingCall<unknown, unknown>;
    bounded[name] = (call: Call) => {
      answer(call);
      // Registered after the handler's listener, so that the check sees the response just written.
      call.on('data', () => {
        if (!call.writableNeedDrain) return;
        call.pause();
        call.once('drain', () => call.resume());
      });
    };
  }
  return bounded;
}
