// Generates proto/openapi.json from the proto files with the generator of grpc-gateway. Needs Go 1.27.
// usage: node scripts/generators/generate-openapi.mjs
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { cpSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../..');
const GENERATOR = 'github.com/grpc-ecosystem/grpc-gateway/v2/protoc-gen-openapiv3@v2.35.0';
const FILES = ['lock', 'idempotency', 'admin', 'schedule'].map((name) => `holdfast/v1/${name}_service`);

/** The error of the Connect protocol, which no proto file describes. */
const ERROR = {
  type: 'object',
  description: 'A response in another form comes from a proxy, and says nothing about the lock.',
  properties: {
    code: { type: 'string', description: 'The gRPC status code in lower case, such as `aborted`.' },
    message: { type: 'string' },
    details: { type: 'array', items: { $ref: '#/components/schemas/ErrorDetail' } },
  },
};
const ERROR_DETAIL = {
  type: 'object',
  properties: {
    type: { type: 'string', description: '`google.rpc.ErrorInfo` or `google.rpc.RetryInfo`.' },
    value: { type: 'string', description: 'That message in protobuf, encoded in Base64 without padding.' },
    debug: { type: 'object', description: 'That message in JSON. Match on its `reason`, such as `HELD`.' },
  },
};

/**
 * The fields without which the server refuses a request, which proto3 cannot express. Responses have no required fields,
 * because they omit every value that is 0, empty or false.
 */
const REQUIRED = {
  AcquireRequest: ['key'],
  ExtendRequest: ['key'],
  MoveRequest: ['key', 'newKey', 'token'],
  ReleaseRequest: ['key'],
  NamedPermit: ['name'],
  GetHoldersRequest: ['name'],
  IntentAttempt: ['key', 'leaseId', 'token'],
  BeginRequest: ['attempt'],
  BeginRerunRequest: ['attempt'],
  CompleteRequest: ['attempt'],
  FailRequest: ['attempt'],
  SettleRequest: ['attempt'],
  GetRequest: ['key'],
  GetTicksRequest: ['cron', 'timeZone'],
  DeclareJobRequest: ['name'],
  RetireJobRequest: ['name'],
  ExplainResourceRequest: ['name'],
  RevokeLeaseRequest: ['name'],
  RevokeHolderRequest: ['name'],
  ForgetResourceRequest: ['name'],
  ResetNodeRequest: ['nodeId'],
  ReplaceNodeRequest: ['nodeId'],
};

/** Gives each unary method the path at which the Connect protocol serves it. Streams do not fit OpenAPI. */
function withPaths(proto) {
  const [, service] = /^service (\w+)/m.exec(proto);
  const rule = `{ option (google.api.http) = {post: "/holdfast.v1.${service}/$2" body: "*"}; }`;
  return proto
    .replace(/^package .*/m, '$&\nimport "google/api/annotations.proto";')
    .replace(/^( {2}rpc (\w+)\(\w+\) returns \(\w+\));/gm, `$1 ${rule}`);
}

/** Returns one description for each service. */
function generate() {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'holdfast-openapi-'));
  const work = folder.path;
  cpSync(join(ROOT, 'proto/holdfast'), join(work, 'holdfast'), { recursive: true });
  cpSync(join(ROOT, 'third_party/google'), join(work, 'google'), { recursive: true });
  const imports = ['google/api/annotations.proto', 'google/api/http.proto'];
  for (const file of imports) cpSync(join(ROOT, 'node_modules/protobufjs', file), join(work, file));
  const paths = FILES.map((file) => join(work, `${file}.proto`));
  for (const path of paths) writeFileSync(path, withPaths(readFileSync(path, 'utf8')));
  const opt = ['disable_default_errors=true', ...imports.map((file) => `M${file}=google/api`)];
  const template = { version: 'v2', plugins: [{ local: ['go', 'run', GENERATOR], out: '.', opt }] };
  const args = ['generate', '--template', JSON.stringify(template), ...FILES.map((file) => `--path=${file}.proto`)];
  execFileSync(join(ROOT, 'node_modules/.bin/buf'), args, { cwd: work, stdio: 'inherit' });
  return FILES.map((file) => JSON.parse(readFileSync(join(work, `${file}.openapi.json`), 'utf8')));
}

const parts = generate();
const paths = Object.assign({}, ...parts.map((part) => part.paths));
const schemas = Object.assign({}, ...parts.map((part) => part.components.schemas));
for (const [path, { post }] of Object.entries(paths)) {
  // The generator puts requests inline, for which client generators would make up names.
  const request = `holdfast.v1.${path.split('/').at(-1)}Request`;
  const body = post.requestBody.content['application/json'];
  schemas[request] ??= body.schema;
  body.schema = { $ref: `#/components/schemas/${request}` };
  post.operationId = post.operationId.replace(/^\w+_/, '');
  const content = { 'application/json': { schema: { $ref: '#/components/schemas/Error' } } };
  post.responses.default = { description: 'The call failed.', content };
}
// Java clients reject every value that fits several branches of a `oneOf`. Its fields are in `properties` too.
for (const schema of Object.values(schemas)) delete schema.oneOf;
for (const [name, fields] of Object.entries(REQUIRED)) schemas[`holdfast.v1.${name}`].required = fields;
const description = {
  openapi: parts[0].openapi,
  info: {
    title: 'Holdfast HTTP API',
    // As a parameter, the header would change the signature of every generated method.
    description: 'Every call accepts a deadline in the header `Connect-Timeout-Ms`. Nothing is granted after it.',
    version: 'v1',
    license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
    'x-descriptor-sha256': createHash('sha256')
      .update(readFileSync(join(ROOT, 'proto/gen/holdfast.binpb')))
      .digest('hex'),
  },
  // Only a server with tokens requires one.
  security: [{}, { accessToken: [] }],
  tags: parts.flatMap((part) => part.tags),
  paths,
  components: {
    securitySchemes: { accessToken: { type: 'http', scheme: 'bearer' } },
    schemas: { ...schemas, Error: ERROR, ErrorDetail: ERROR_DETAIL },
  },
};
const text = JSON.stringify(description, undefined, 2).replace(/(?<="|schemas\/)holdfast\.v1\.(?=[\w.]+")/g, '');
writeFileSync(join(ROOT, 'proto/openapi.json'), `${text}\n`);
