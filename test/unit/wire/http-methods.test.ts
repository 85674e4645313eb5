import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  AdminServiceService,
  IdempotencyServiceService,
  LockServiceService,
  ScheduleServiceService,
} from '@holdfast/protocol';
import { startServer } from '@holdfast/server';
import { expect } from 'chai';
import { pageText } from '#support/markdown-blocks.js';

const PAGE = 'docs/reference/http-methods.md';
const METHODS = [LockServiceService, IdempotencyServiceService, AdminServiceService, ScheduleServiceService].flatMap(
  Object.values,
);

/** Returns the part of an answer that the example shows. Durations, which vary, are taken from the example. */
function shownPart(actual: unknown, shown: unknown, name = ''): unknown {
  if (typeof shown !== 'object' || shown === null) {
    return name.endsWith('Ms') && typeof actual === typeof shown ? shown : actual;
  }
  const fields = (actual ?? {}) as Record<string, unknown>;
  const parts = Object.entries(shown).map(([key, value]) => [key, shownPart(fields[key], value, key)]);
  return Array.isArray(shown) ? parts.map(([, part]) => part) : Object.fromEntries(parts);
}

async function call(url: string, method: string, request: string): Promise<Record<string, string>> {
  const { path, responseStream } = METHODS.find((each) => each.path.endsWith(`/${method}`));
  const envelope = Buffer.from([0, 0, 0, 0, request.length]);
  const response = await fetch(url + path, {
    method: 'POST',
    headers: { 'content-type': responseStream ? 'application/connect+json' : 'application/json' },
    body: responseStream ? Buffer.concat([envelope, Buffer.from(request)]) : request,
  });
  let body = Buffer.alloc(0);
  for await (const chunk of response.body ?? []) {
    body = Buffer.concat([body, chunk]);
    if (responseStream && body.length >= 5 && body.length >= 5 + body.readUInt32BE(1)) break;
  }
  expect(response.status, `${method}: ${body}`).to.equal(200);
  return JSON.parse((responseStream ? body.subarray(5, 5 + body.readUInt32BE(1)) : body).toString());
}

describe(PAGE, () => {
  const page = pageText(PAGE);

  it('has every method', () => {
    const listed = [...page.matchAll(/^(?:### |\| `)(\w+)/gm)].map(([, name]) => name);
    expect(listed).to.have.members(METHODS.map(({ path }) => path.split('/').at(-1)));
  });

  it('shows what a server answers', async () => {
    const examples = [...page.matchAll(/^### (\w+)$.*?^> ([^\n]+)\n< ([^\n]+)/gms)];
    const isRelease = ([, method]: readonly string[]): number => Number(method === 'Release');
    examples.sort((a, b) => isRelease(a) - isRelease(b));
    const shownGrant = JSON.parse(examples[0]?.[3] ?? '');
    let grant = shownGrant;
    const here = (text: string): string =>
      text.replaceAll(shownGrant.token, grant.token).replaceAll(shownGrant.leaseId, grant.leaseId);
    const dataDir = mkdtempSync(join(tmpdir(), 'holdfast-methods-'));
    const listen = '127.0.0.1:0';
    const server = await startServer({ listen, httpListen: listen, metricsListen: 'off', logLevel: 'error', dataDir });
    try {
      for (const [, method = '', request = '', response = ''] of examples) {
        const answer = await call(server.httpUrl ?? '', method, here(request));
        if (method === 'Acquire') grant = answer;
        const shown = JSON.parse(here(response));
        expect(shownPart(answer, shown), method).to.deep.equal(shown);
      }
    } finally {
      await server.close();
      rmSync(dataDir, { recursive: true });
    }
  });
});
