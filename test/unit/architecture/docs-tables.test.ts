import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { SETTINGS } from '#support/core-rig.js';
import { pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import * as errors from '../../../client/src/errors.js';
import { HeldSet } from '../../../client/src/session/held-set.js';
import { COMMON_OPTIONS } from '../../../server/src/config/command-line.js';
import { flagOf } from '../../../server/src/config/options.js';
import { anchoredValidity } from '../../../server/src/core/model/validity.js';
import { EXIT } from '../../../server/src/process/exit-codes.js';

const source = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const code = (text: string): string => `\`${text}\``;

/** The cells of every table row of a page, or of the part of it that begins with a heading. */
function rows(page: string, heading = ''): readonly (readonly string[])[] {
  const text = pageText(page);
  const part = heading === '' ? text : (text.split(`\n## ${heading}\n`)[1] ?? '').split('\n## ', 1).join('');
  return part
    .split('\n')
    .filter((line) => /^\| .* \|$/.test(line))
    .map((line) => line.slice(2, -2).split(/ ?(?<!\\)\| /));
}

describe('docs/reference/errors.md', () => {
  it('has every client error class, with its code and whether it is retryable', () => {
    const classes = Object.values(errors).filter(
      (each): each is typeof errors.WaitTimeoutError => each !== errors.HoldfastError,
    );
    const shown = rows('docs/reference/errors.md', 'Client errors')
      .filter(([name]) => /^`\w+Error`$/.test(name ?? ''))
      .map((cells) => cells.slice(0, 3));
    const made = classes.map((Made) => new Made('', undefined, undefined));
    // Their constructors differ; the message comes first in all of them.
    expect(shown).to.have.deep.members(
      made.map((error) => [code(error.name), code(error.code), String(error.retryable)]),
    );
    const causes = /type LossCause = ([^;]+);/.exec(source('client/src/errors.ts'))?.[1] ?? '';
    for (const [cause] of causes.matchAll(/\w+/g))
      expect(pageText('docs/guides/lost-leases.md')).to.include(`| ${code(cause)} |`);
  });

  it('quotes only startup errors that exist', () => {
    const messages = ['process/stores/postgres.ts', 'store/redlock/cluster-examination.ts']
      .map((path) => source(`server/src/${path}`))
      .join('\n');
    const quoted = rows('docs/reference/errors.md', 'Startup errors').slice(1);
    expect(quoted).not.to.be.empty;
    for (const [message = ''] of quoted) {
      for (const part of message.slice(1, -1).split('…')) expect(messages, message).to.include(part);
    }
  });
});

describe('docs/reference/server.md', () => {
  const firstColumn = (heading: string) =>
    rows('docs/reference/server.md', heading)
      .slice(1)
      .map(([first]) => first);

  it('begins with the same common settings as the help', () => {
    expect(firstColumn('Common settings')).to.deep.equal(COMMON_OPTIONS.map(flagOf).map(code));
  });

  it('has every exit code', () => {
    expect(firstColumn('Exit codes')).to.have.members([...new Set(Object.values(EXIT).map(String))]);
  });

  it('has every service that reflection lists', () => {
    const [, part = ''] = pageText('docs/reference/server.md').split('\n## Health and reflection\n');
    const reflection = source('server/src/rpc/reflection/reflection-methods.ts');
    const [, list = ''] = /const SERVICES\b[^=]*= \[([^\]]*)\]/.exec(reflection) ?? [];
    const names = [...list.matchAll(/'([^']*)'/g)].map(([, name = '']) => name);
    expect(names).to.have.length.greaterThan(1);
    for (const name of names) expect(part).to.include(code(name));
  });
});

describe('docs/reference/client.md', () => {
  const page = pageText('docs/reference/client.md');

  it('has every option, with its default', () => {
    for (const path of ['connect', 'settings/access-options', 'settings/tls-options', 'client'].map(
      (name) => `client/src/${name}.ts`,
    )) {
      const options = [...source(path).matchAll(/\/\*\*((?:(?!\*\/).)*)\*\/\s+readonly (\w+)\?:/gs)];
      expect(options, path).not.to.be.empty;
      for (const [, comment = '', name = ''] of options) {
        if (comment.includes('@deprecated')) continue;
        const row = rows('docs/reference/client.md').find(([first]) => first === code(name));
        expect(row, name).not.to.equal(undefined);
        const [value] = /(?<=Default:? )[^.]*?[\d,]+(?= *[.;])|(?<=Default:? )`?\w+`?(?=\.)/.exec(comment) ?? [];
        if (value !== undefined) expect(row?.[1]?.replaceAll('`', ''), name).to.equal(value.replaceAll('`', ''));
      }
    }
  });

  it('has every member of clients and leases', () => {
    for (const path of ['client/src/client.ts', 'client/src/locks/lease.ts']) {
      const members = [...source(path).matchAll(/^ {2}(?:get |async )?([a-z]\w*)(?:<\w+>)?\([^\n]*\{$/gm)];
      const names = new Set(members.map((match) => match[1] ?? ''));
      const internal = ['open', 'watchLeases', 'loss', 'abortSignal', 'abortOnRelease', 'covers', 'belongsTo', 'join'];
      for (const own of [
        'constructor',
        'isLive',
        'finish',
        'ignoreLoss',
        'countAsLost',
        'lossAtRelease',
        'endedAtMaxHold',
        'noteLoss',
        'noteStop',
        'hasSeenStop',
        'runWork',
        'ticksAround',
        ...internal,
      ])
        names.delete(own);
      expect(names.size, path).to.be.greaterThan(5);
      for (const name of names) {
        expect(page, name).to.match(new RegExp(`^\\| .*\`${name}[(\`]`, 'm'));
      }
    }
  });
});

describe('docs/internals/protocol.md', () => {
  const page = pageText('docs/internals/protocol.md');

  it('computes validities as the server does', () => {
    const validity = (receivedAtMs: number, t0: number): string =>
      anchoredValidity(SETTINGS, { frameId: 2, receivedAtMs }, t0, 30_000).validity.durationMs.toLocaleString('en');
    expect(page).to.include(`50,004.0) · 0.99 − 5) | **${validity(50_004, 50_004.5)}**`);
    expect(page).to.include(`62,010.0) · 0.99 − 5) = **${validity(62_010, 64_500)}**`);
  });

  it('hashes held leases as the client does', () => {
    const held = new HeldSet();
    const ids = [...page.matchAll(/^\| `([0-9a-f-]{36})` \| `([0-9a-f]{16})` \|$/gm)];
    expect(ids).to.have.length(2);
    for (const [index, [, leaseId = '', last = '']] of ids.entries()) {
      expect(leaseId.replaceAll('-', '').slice(16)).to.equal(last);
      held.add(index + 1, leaseId, 0);
    }
    expect(page).to.include(`\`held_count\` is ${held.count} and \`held_hash\` is 0x${held.hash.toString(16)}`);
  });

  it('has every kind of frame', () => {
    for (const path of ['client_frame', 'server_frame']) {
      const text = source(`proto/holdfast/v1/${path}.proto`);
      const kinds = [...text.matchAll(/^ {4}(\w+) \w+ = \d+;$/gm)].map((match) => match[1] ?? '');
      expect(kinds, path).to.have.length.greaterThan(8);
      for (const kind of kinds) expect(page, kind).to.match(new RegExp(`\`${kind}\\b`));
    }
  });

  it('has every value of every enum that answers carry', () => {
    const text = source('proto/holdfast/v1/server_frame.proto') + source('proto/holdfast/v1/client_frame.proto');
    for (const [, value = ''] of text.matchAll(/^ {4}((?:REASON|OUTCOME|CLAIM)_\w+) = [1-9]/gm)) {
      expect(page).to.include(value);
    }
  });
});
