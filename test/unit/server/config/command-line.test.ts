import { expect } from 'chai';
import { COMMON_OPTIONS, readCommandLine } from '../../../../server/src/config/command-line.js';
import { environmentNameOf, flagOf, OPTION_NAMES, OPTIONS } from '../../../../server/src/config/options.js';

describe('command line', () => {
  it('accepts every option', () => {
    for (const name of OPTION_NAMES) {
      const line = readCommandLine([flagOf(name), 'x'], '1.2.3');
      expect(line, name).to.deep.equal({ kind: 'serve', flags: { [name]: 'x' } });
    }
  });

  for (const [args, kind, insecure] of [
    [['--insecure'], 'serve', 'true'],
    [['--insecure', '--check'], 'check', 'true'],
    [['--insecure=true'], 'serve', 'true'],
    [['--insecure', 'true'], 'serve', 'true'],
    [['--insecure=false'], 'serve', 'false'],
    [['--insecure', 'false', '--check'], 'check', 'false'],
  ] as const) {
    it(`reads ${args.join(' ')}`, () => {
      expect(readCommandLine(args, '1.2.3')).to.deep.equal({ kind, flags: { insecure } });
    });
  }

  it('distinguishes --check from a normal start', () => {
    expect(readCommandLine(['--check', '--grace', '1s'], '1.2.3')).to.deep.equal({
      kind: 'check',
      flags: { grace: '1s' },
    });
  });

  it('prints the version', () => {
    expect(readCommandLine(['--version'], '1.2.3')).to.deep.equal({ kind: 'help', text: '1.2.3\n' });
  });

  it('explains every option with its variable, bound and default', () => {
    const line = readCommandLine(['--help'], '1.2.3');
    if (line.kind !== 'help') throw new Error(`not help: ${line.kind}`);
    const text = line.text.replace(/\s+/g, ' ');
    for (const name of OPTION_NAMES) {
      const { kind, fallback, summary } = OPTIONS[name];
      expect(text).to.include(flagOf(name)).and.to.include(summary);
      expect(text).to.include(`[${environmentNameOf(name)}, default ${fallback}]`);
      expect(text).to.include(`(${kind.bound})`);
    }
  });

  it('begins its help with the common settings, and lists each setting once', () => {
    const line = readCommandLine(['--help'], '1.2.3');
    const text = line.kind === 'help' ? line.text : '';
    const settings = text.slice(text.indexOf('Common settings:'));
    const flags = [...settings.matchAll(/^ {2}(--[a-z-]+)/gm)].map(([, flag]) => flag);
    expect(flags.slice(0, COMMON_OPTIONS.length)).to.deep.equal(COMMON_OPTIONS.map(flagOf));
    expect(flags).to.have.members(OPTION_NAMES.map(flagOf));
  });

  function refusalOf(...args: readonly string[]): string {
    const line = readCommandLine(args, '1.2.3');
    if (line.kind !== 'misused') throw new Error(`not refused: ${line.kind}`);
    return line.text;
  }

  for (const args of [['--min-tl', '1s'], ['--min-tl=1s'], ['--mni-ttl']]) {
    it(`suggests the intended flag for ${args.join(' ')}`, () => {
      const [flag = ''] = args.join('=').split('=');
      expect(refusalOf(...args)).to.equal(
        `holdfast-server: unknown option '${flag}'; did you mean --min-ttl? See holdfast-server --help\n`,
      );
    });
  }

  it('prints a one-line error with the program name and --help when it has no suggestion', () => {
    for (const args of [['--levitate'], ['start'], ['--grace'], ['--check=yes']]) {
      expect(refusalOf(...args)).to.match(/^holdfast-server: .*; see holdfast-server --help\n$/);
    }
  });

  it('does not print a stray argument, which may have a password', () => {
    expect(refusalOf('redis://:secret@b:6379')).to.equal(
      'holdfast-server: too many arguments. Expected 0 arguments but got 1; see holdfast-server --help\n',
    );
  });

  it('refuses stray words and flags without their value', () => {
    expect(readCommandLine(['start'], '1.2.3').kind).to.equal('misused');
    expect(readCommandLine(['--grace'], '1.2.3').kind).to.equal('misused');
  });
});
