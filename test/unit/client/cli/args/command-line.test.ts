import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { readCommandLine, wantsJson } from '../../../../../client/src/cli/args/command-line.js';
import { UsageError } from '../../../../../client/src/cli/args/usage-error.js';
import { roughDuration } from '../../../../../client/src/cli/duration.js';

const read = (line: string, environment: Readonly<Record<string, string>> = {}): ReturnType<typeof readCommandLine> =>
  readCommandLine(line.split(' ').filter(Boolean), environment, '1.2.3');

describe('the command line', () => {
  it('has defaults', () => {
    expect(read('run orders/42 -- sh -c x')).to.deep.include({
      kind: 'action',
      json: false,
      options: {
        names: ['orders/42'],
        holdLeastMs: undefined,
        under: [],
        command: ['sh', '-c', 'x'],
        servers: ['localhost:7420'],
        namespace: undefined,
        connectTimeoutMs: 3_000,
        access: { tls: undefined, token: undefined },
        ttlMs: undefined,
        waitMs: 0,
        killAfterMs: undefined,
        clientName: undefined,
        value: undefined,
      },
    });
  });

  it('takes options before and after the command’s name, and none after --', () => {
    const line = '--server a:1,b:2 run --ttl 1.5s x --server [::1]:3 --wait 1m --kill-after 500ms --json -- y --ttl 1h';
    expect(read(line)).to.deep.include({ kind: 'action', json: true });
    const { options } = read(line) as Extract<ReturnType<typeof read>, { kind: 'action' }>;
    expect(options).to.deep.include({ servers: ['a:1', 'b:2', '[::1]:3'], command: ['y', '--ttl', '1h'] });
    expect(options).to.include({ ttlMs: 1_500, waitMs: 60_000, killAfterMs: 500 });
  });

  for (const [line, command] of [
    ['run x -- y --version', ['y', '--version']],
    ['run x y --version --json', ['y', '--version', '--json']],
    ['--server a:1 run --ttl 5s x --wait=1s --json y -h --ttl 1h', ['y', '-h', '--ttl', '1h']],
  ] as const) {
    it(`passes later arguments to the command: ${line}`, () => {
      expect(read(line)).to.deep.nested.include({ kind: 'action', 'options.command': command });
      expect(wantsJson(line.split(' '))).to.equal(line.includes('--json y'));
    });
  }

  it('accepts a name that starts with a dash after --', () => {
    expect(read('explain --json -- -v')).to.deep.nested.include({ kind: 'action', json: true, 'options.name': '-v' });
  });

  it('parses read lock and semaphore flags', () => {
    expect(read('run x --shared -- y')).to.deep.nested.include({ 'options.isShared': true });
    expect(read('run x --permits-of 5 -- y')).to.deep.nested.include({ 'options.permitsOf': 5 });
    for (const wrong of ['0', '1001', 'x', '5 --shared', '5 --and z']) {
      expect(() => read(`run x --permits-of ${wrong} -- y`), wrong).to.throw(UsageError, '--permits-of');
    }
    expect(() => read('run x --shared --hold-at-least 5s -- y')).to.throw(UsageError, '--hold-at-least');
  });

  it("reads a tick's times with their offsets, and passes later flags to its command", () => {
    const line = 'tick x --at 2026-01-01T03:00+01:00 --within 1h --since 2026-01-01 y --json';
    expect(read(line)).to.deep.nested.include({
      'options.times': { atMs: Date.UTC(2026, 0, 1, 2), isExtraRun: false },
      'options.catchUp': { withinMs: 3_600_000, since: new Date(Date.UTC(2026, 0, 1)), ifUnknown: 'fail' },
      'options.command': ['y', '--json'],
    });
    expect(wantsJson(line.split(' '))).to.equal(false);
  });

  it('takes a zero without a unit', () => {
    expect(read('run x --wait 0 -- y')).to.deep.nested.include({ 'options.waitMs': 0 });
  });

  it('takes server and namespace from the environment, unless they are given', () => {
    const environment = { HOLDFAST_SERVER: 'a:1, b:2', HOLDFAST_NAMESPACE: 'billing' };
    expect(read('ls', environment)).to.deep.nested.include({
      'options.servers': ['a:1', 'b:2'],
      'options.namespace': 'billing',
    });
    expect(read('ls --server c:3 --namespace x', environment)).to.deep.nested.include({
      'options.servers': ['c:3'],
      'options.namespace': 'x',
    });
    expect(read('ls', { HOLDFAST_SERVER: '', HOLDFAST_NAMESPACE: '' })).to.deep.nested.include({
      'options.servers': ['localhost:7420'],
      'options.namespace': undefined,
    });
  });

  for (const [line, message] of [
    [
      'run x --ttl 30 -- y',
      '--ttl is "30", which has no unit; it must be a duration such as 500ms, 30s or 1m: 1ms to 24h',
    ],
    ['run x --ttl soon -- y', '--ttl is "soon"; it must be a duration such as 500ms, 30s or 1m: 1ms to 24h'],
    ['run x --ttl 1.0005s -- y', '--ttl is "1.0005s"; it must be a duration such as 500ms, 30s or 1m: 1ms to 24h'],
    ['run x --wait 1.001d -- y', '--wait is "1.001d"; it must be 0ms to 24h'],
    ...['0-9', '9-3', '1-256', '1-', '-1', '1-2-3'].map((codes): [string, string] => [
      `once x --again-on=${codes} -- y`,
      `--again-on is "${codes}"; it must be exit codes such as 75, or 3,75, or ranges within 1-255`,
    ]),
    ...['', '--cron=c', '--every 1m --time-zone UTC', '--cron=c --time-zone=', '--every 1m --at 2026-01-01'].map(
      (times): [string, string] => [
        `tick x ${times} --within 1h --since 2026-01-01 -- y`,
        'schedule required: pass either --cron with --time-zone, or --every, or --at',
      ],
    ),
    ...['now', '2026-02-30', '2026-13-01', '2026-01-01T03:00', '1969-12-31'].map((since): [string, string] => [
      `tick x --every 1m --within 1h --since ${since} -- y`,
      `--since is "${since}"; it must be a date in UTC, or a time with its offset: ` +
        '2026-01-01, 2026-01-01T03:00Z or 2026-01-01T03:00+01:00',
    ]),
    ['tick x --every 1m --within 1h -- y', "required option '--since <time>' not specified; see holdfast tick --help"],
    [
      'tick x --every 1m -- y',
      "required options '--within <duration>' and '--since <time>' not specified; see holdfast tick --help",
    ],
    [
      'release deploy',
      "invalid lock handle: give the output of holdfast acquire, not a lock's name. To end the lease on a name that " +
        'another process holds, use holdfast revoke NAME',
    ],
    ['tick x --every 1m --within 5s --since 2026-01-01 -- y', '--within is "5s"; it must be 20s to 8784h'],
    ['run x --wait 25h -- y', '--wait is "25h"; it must be 0ms to 24h'],
    ['run x --ttl 30s --kill-after 11s -- y', '--kill-after is 11s; it must be at most 10s, a third of the TTL'],
    ['run x --ttll 1s -- y', "unknown option '--ttll' (Did you mean --ttl?)"],
    ['run x', 'missing command; usage: holdfast run NAME -- COMMAND'],
    ['ls --namespace=', '--namespace is ""; it must be 1 to 256 bytes long; it has 0'],
    ['run x --name= -- y', '--name is ""; it must be 1 to 256 bytes long; it has 0'],
    ['run x\u0007 -- y', 'the resource is "x\\u0007"; it must be well-formed text without control characters'],
    ['run x --', 'missing command; usage: holdfast run NAME -- COMMAND'],
    [
      'run x y --version -- z',
      "too many arguments for 'run'. Expected 1 argument but got 2; usage: holdfast run NAME -- COMMAND",
    ],
    ['run -- y', "missing required argument 'name'; see holdfast run --help"],
    ...['ls', 'intents', 'explain a', 'admin init'].map((command): [string, string] => [
      `${command} -- y`,
      'unexpected command after --: only run, once and tick take one',
    ]),
    ['ls x --nodes', 'ls --nodes lists nodes, not leases; it takes no prefix, no --older and no --all-namespaces'],
    [
      'ls --nodes --all-namespaces',
      'ls --nodes lists nodes, not leases; it takes no prefix, no --older and no --all-namespaces',
    ],
    [
      'admin node reset redis-1',
      'admin node reset takes the vote of redis-1 away until its quarantine is over; add --yes to confirm',
    ],
    [
      'forget orders/42 --always',
      'forget --always takes orders/42 from a holder who may still rely on it; add --yes to confirm',
    ],
    ['forget', "missing required argument 'name'; see holdfast forget --help"],
    ['admin node reset --yes', "missing required argument 'id'; see holdfast admin node reset --help"],
    ['lst', "unknown command 'lst' (Did you mean ls?)"],
    [
      'ls --server localhost',
      '--server has "localhost"; it must be host:port such as localhost:7420, [::1]:7420, dns:///host:port, ipv4:…, ipv6:… or unix:/path',
    ],
    [
      'ls --server a:99999',
      '--server has "a:99999"; it must be host:port such as localhost:7420, [::1]:7420, dns:///host:port, ipv4:…, ipv6:… or unix:/path',
    ],
  ] as const) {
    it(`refuses: ${line}`, () => {
      expect(() => read(line))
        .to.throw(UsageError)
        .with.property('message', message);
    });
  }

  for (const [line, order] of [
    ['admin init', { kind: 'init' }],
    ['admin node reset redis-1 --yes', { kind: 'reset', nodeId: 'redis-1' }],
    ['forget orders/42', { kind: 'forget', name: 'orders/42', always: false }],
    ['forget orders/42 --yes', { kind: 'forget', name: 'orders/42', always: false }],
    ['forget --always orders/42 --yes', { kind: 'forget', name: 'orders/42', always: true }],
  ] as const) {
    it(`parses the admin command: ${line}`, () => {
      expect(read(`${line} --json --server a:1 --namespace x`)).to.deep.include({
        kind: 'action',
        json: true,
        options: {
          ...{ order, servers: ['a:1'], namespace: 'x', connectTimeoutMs: 3_000 },
          access: { tls: undefined, token: undefined },
        },
      });
    });
  }

  it('distinguishes ls --nodes from ls', () => {
    expect(read('ls --nodes')).to.nested.include({ 'options.nodes': true, json: false });
    expect(read('ls')).to.nested.include({ 'options.nodes': false, json: false });
  });

  it('shows the help of a command group if the subcommand is missing', () => {
    for (const line of ['admin', 'admin node']) expect(read(line).kind).to.equal('usage');
  });

  it('checks for the Node.js version that the package requires', () => {
    const main = readFileSync(join(ROOT, 'client/src/cli/main.ts'), 'utf8');
    const { engines } = JSON.parse(readFileSync(join(ROOT, 'client/package.json'), 'utf8'));
    expect(`>=${/MINIMUM_NODE = '([^']+)'/.exec(main)?.[1]}`).to.equal(engines.node);
  });

  it('prints help and the version', () => {
    expect(read('--version')).to.deep.equal({ kind: 'print', text: '1.2.3\n' });
    expect(read('--help').kind).to.equal('print');
    expect(read('').kind).to.equal('usage');
  });

  it('formats approximate durations', () => {
    const shown = [-5, 0, 850, 59_999, 60_000, 3_600_000, 90_000_000].map(roughDuration);
    expect(shown).to.deep.equal(['0.0s', '0.0s', '0.8s', '59s', '1m 0s', '1h 0m', '1d 1h']);
  });
});

describe('docs/reference/cli.md', () => {
  const page = readFileSync(join(ROOT, 'docs/reference/cli.md'), 'utf8');

  it('has every option, except those that it leaves to the help of run and tick', () => {
    for (const command of ['', 'ls ', 'admin init ', 'admin node reset ', 'forget ']) {
      const help = read(`${command}--help`);
      const text = 'text' in help ? help.text : '';
      const flags = [...text.matchAll(/^ {2}(?:-h, )?(--[a-z-]+(?: <[^>]+>)?)/gm)].map(([, flag]) => flag ?? '');
      expect(flags).to.include('--help');
      for (const flag of flags) expect(page, flag).to.include(`\`${flag}\``);
    }
  });
});
