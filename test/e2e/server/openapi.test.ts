import { expect } from 'chai';
import { pageText } from '#support/markdown-blocks.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

interface Schema {
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, { readonly $ref?: string }>>;
}
type Fields = Readonly<Record<string, unknown>>;

const { paths, components } = JSON.parse(pageText('proto/openapi.json'));
const schemaOf = (reference: string): Schema => components.schemas[reference.replace(/.*\//, '')];
/** A request needs one field of a group, which `required` cannot express. */
const ALTERNATIVES =
  /^(\w+\.names|Acquire\.permit|Acquire\.permit\.of|Settle\.done|RevokeHolder\.leaseId|DeclareJob\.(cron|timeZone))$/;

/** Lists the copies of a request that lack one field, also in a nested message. */
function* omissions(at: string, fields: Fields, schema: Schema): Generator<[string, Fields, isRequired: boolean]> {
  for (const [name, value] of Object.entries(fields)) {
    yield [`${at}.${name}`, { ...fields, [name]: undefined }, schema.required?.includes(name) ?? false];
    const nested = schema.properties?.[name]?.$ref;
    if (nested === undefined) continue;
    for (const [path, rest, isRequired] of omissions(`${at}.${name}`, value as Fields, schemaOf(nested)))
      yield [path, { ...fields, [name]: rest }, isRequired];
  }
}

describe('the OpenAPI description', () => {
  let server: ServerProcess;

  before(async () => {
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
  });
  after(() => server.stop());

  it('requires the fields without which the server refuses a request, and no others', async () => {
    const page = pageText('docs/reference/http-methods.md');
    const examples = [...page.matchAll(/^### (?!Watch)(\w+)$.*?^> ([^\n]+)/gms)].map(([, ...rest]) => rest);
    examples.push(['Acquire', JSON.stringify({ permit: { name: 'pool', of: 2 }, key: crypto.randomUUID() })]);
    examples.push(['BeginRerun', /^\| `BeginRerun` \| `(.*?)`/m.exec(page)?.[1] ?? '']);
    const [required, refused]: string[][] = [[], []];
    for (const [method = '', request = ''] of examples) {
      const url = server.httpUrl + Object.keys(paths).find((path) => path.endsWith(`/${method}`));
      for (const [field, rest, isRequired] of omissions(method, JSON.parse(request), schemaOf(`${method}Request`))) {
        const headers = { 'content-type': 'application/json' };
        const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(rest) });
        const { code } = (await response.json()) as { code?: string };
        if (isRequired) required.push(field);
        if (code === 'invalid_argument' && !ALTERNATIVES.test(field)) refused.push(field);
      }
    }
    expect(required).to.include('Acquire.key').and.to.deep.equal(refused);
  });
});
