import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { readCommandLine } from '../../../../server/src/config/command-line.js';
import { loadSettings } from '../../../../server/src/process/settings-file.js';

describe('The --settings file', () => {
  let folder: string;
  before(() => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-settings-'));
  });
  after(() => rmSync(folder, { recursive: true }));

  /** Returns the problem, or else the environment. */
  function load(text: string, environment: NodeJS.ProcessEnv = {}): string | NodeJS.ProcessEnv {
    writeFileSync(join(folder, 'holdfast.env'), text);
    return loadSettings(join(folder, 'holdfast.env'), environment)?.replace(`${folder}/`, '') ?? environment;
  }

  for (const lineEnd of ['\n', '\r\n', '\r']) {
    it(`is read in every form of dotenv, with the line end ${JSON.stringify(lineEnd)}`, () => {
      const lines = [
        ...['\uFEFF# HOLDFAST_STORE=postgres', '', " \t# it's a comment", 'export A = 1 # HOLDFAST_B=2', 'B: 2', 'C='],
        ...[`D='pass#word' # "quoted"`, 'E="-----BEGIN', 'not a setting', '# nor a comment', 'END-----"'],
        ...['F={"a": "b"}', 'G="{"a": "b"}"', "H=`it's`", 'no_proxy=db', 'I=1', 'I=2', 'J= # unset'],
        ...['HOLDFAST_GRACE=7s', 'HOLDFAST_GRACE="7s"'],
      ];
      expect(load(lines.join(lineEnd))).to.deep.equal({
        ...{ A: '1', B: '2', C: '', D: 'pass#word', E: '-----BEGIN\nnot a setting\n# nor a comment\nEND-----' },
        ...{ F: '{"a": "b"}', G: '{"a": "b"}', H: "it's", no_proxy: 'db', I: '2', J: '', HOLDFAST_GRACE: '7s' },
      });
    });
  }

  for (const [what, text, problem] of [
    ['a line of a systemd unit', 'Environment=HOLDFAST_TOKENS=canary', 'does not begin with a name in capitals'],
    ['a line of a Compose file', '- HOLDFAST_TOKENS=canary', 'is not NAME=value'],
    ['a flag', '--tokens=canary', 'does not begin with a name in capitals'],
    ['a blank in place of =', 'HOLDFAST_TOKENS canary', 'is not NAME=value'],
    ['the rest of a list', '  b=redis://canary,', 'does not begin with a name in capitals'],
    ['a # in a password', 'HOLDFAST_POSTGRES_URL=postgres://app:canary#1@db', 'has a # that would cut the value'],
    ['a # that begins a value', 'PGPASSWORD=#canary', 'has a # that would cut the value'],
    ['a # after inner quotes', "PGPASSWORD='canary'#1'", 'has a # that would cut the value'],
    ['a quote that is never closed', 'HOLDFAST_TOKENS="canary\nB="2"', 'has a quote that is not closed'],
    ['a quote that a later line closes', 'B="canary\nHOLDFAST_TOKENS=tokens"', 'has another setting inside its value'],
    ['two settings on one line', 'B=canary HOLDFAST_TOKENS=tokens', 'has another setting inside its value'],
    ['a later empty value', 'HOLDFAST_PERMISSIONS=', 'sets a variable again'],
  ] as const) {
    it(`is refused with ${what}, by the line's number and without its content`, () => {
      const environment = {};
      expect(load(`HOLDFAST_PERMISSIONS=canary\r\nA='1\n2'\n\n${text}\n`, environment))
        .to.include(`line 5 of holdfast.env ${problem}`)
        .and.not.include('canary');
      expect(environment).to.deep.equal({});
    });
  }

  it('yields to a variable of the environment in its _FILE form, unless that is empty', () => {
    const environment = { HOLDFAST_POSTGRES_URL_FILE: 'secret', HOLDFAST_GRACE_FILE: '' };
    const text = 'HOLDFAST_POSTGRES_URL=postgres://test\nHOLDFAST_GRACE=7s';
    expect(load(text, { ...environment })).to.deep.equal({ ...environment, HOLDFAST_GRACE: '7s' });
  });

  it('can be given only once', () => {
    const line = readCommandLine(['--settings', 'a.env', '--settings=b.env'], '1.0.0');
    expect(line).to.include({ kind: 'misused' }).and.have.property('text').that.includes('Only one file is read');
  });
});
