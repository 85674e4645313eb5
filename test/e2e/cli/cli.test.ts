import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { localHoldfastCommand, runHoldfast, startHoldfast } from '#support/holdfast-command.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { NoServerError } from '../../../client/src/cli/errors.js';
import { runWithLease } from '../../../client/src/locks/leases-in-use.js';
import { checkAccess } from '../../../client/src/settings/access-options.js';
import { AdminClient } from '../../../client/src/transport/admin-client.js';

describe('holdfast', () => {
  let server: ServerProcess;
  let client: Client;

  before(async () => {
    server = await startServer();
    client = await connect(server.address, { name: 'the other' });
  });

  after(async () => {
    await client.close();
    await server.stop();
  });

  const holdfast = (...args: readonly string[]): ReturnType<typeof runHoldfast> =>
    runHoldfast(args, { server: server.address });

  describe('run', () => {
    for (const [what, command, code, remedy] of [
      ['that died of a signal', ['sh', '-c', 'kill -KILL $$'], 137, ''],
      [
        'that does not exist',
        ['no-such-command'],
        127,
        'holdfast: command not found: "no-such-command"; give its path',
      ],
      ['that cannot be run', ['/dev/null'], 126, 'holdfast: cannot run "/dev/null": it is not executable'],
      ['that is a directory', ['/tmp'], 126, 'holdfast: cannot run "/tmp": it is a directory; name the program in it'],
    ] as const) {
      it(`returns ${code} for a command ${what}`, async () => {
        const run = await holdfast('run', 'failing', '--', ...command);
        expect(run.code).to.equal(code);
        expect(run.stderr.startsWith(remedy)).to.equal(true);
        expect(run.stderr.split('\n').filter(Boolean)).to.have.length(remedy === '' ? 0 : 1);
        await (await client.tryAcquire('failing'))?.release();
      });
    }

    it('exits with 75 and names the holder when the resource is held', async () => {
      const lease = await client.acquire('held');
      const [at, json] = await Promise.all([
        holdfast('run', 'held', '--', 'echo', 'never'),
        holdfast('--json', 'run', 'held', '--wait', '2s', '--', 'echo', 'never'),
      ]);
      await lease.release();
      expect(at).to.include({ code: 75, stdout: '' });
      expect(at.stderr).to.match(/^holdfast: held is not free: held by "the other" for .+; wait longer with --wait\n$/);
      expect(json).to.include({ code: 75, stdout: '' });
      const [waiting, error] = json.stderr.trim().split('\n');
      expect(JSON.parse(waiting ?? '')).to.include({ event: 'waiting', resource: 'held' });
      expect(JSON.parse(error ?? '')).to.include({ event: 'error', code: 'WAIT_TIMEOUT', exitCode: 75 });
    });

    it('waits for the resource', async () => {
      const lease = await client.acquire('soon');
      const running = startHoldfast(['run', 'soon', '--wait', '20s', '--', 'printenv', 'HOLDFAST_TOKEN'], {
        server: server.address,
      });
      await running.wrote('soon is not free: held by "the other"');
      const { token } = lease;
      await lease.release();
      const { code, stdout } = await running.ended;
      expect(code).to.equal(0);
      expect(BigInt(stdout.trim()) > token).to.equal(true);
    });

    it('leaves the queue when it is interrupted', async () => {
      const lease = await client.acquire('queue');
      const running = startHoldfast(['run', 'queue', '--wait', '20s', '--', 'true'], { server: server.address });
      await running.wrote('waiting up to 20s');
      running.signal('SIGINT');
      expect(await running.ended).to.include({ code: 130 });
      await lease.release();
      expect((await client.tryAcquire('queue'))?.state).to.equal('held');
    });

    it('is refused a resource that any ancestor process holds', async () => {
      const { program, args } = localHoldfastCommand();
      const again = [program, ...args, 'run'];
      const run = await holdfast(
        'run',
        'out',
        '--',
        ...again,
        'between',
        '--',
        ...again,
        'out',
        '--wait',
        '20s',
        '--',
        'true',
      );
      expect(run.code).to.equal(78);
      expect(run.stderr).to.match(
        /^holdfast: deadlock detected: this request waits for "out", held by lease [0-9a-f-]{36} of /,
      );
    });

    for (const [ttl, advice] of [
      ['1ms', ''],
      ['2m', ' (its --max-ttl), and extends a lease for as long as its command runs'],
    ] as const) {
      it(`reports the server's limit in the option's units: ${ttl}`, async () => {
        const { code, stderr } = await holdfast('run', 'x', '--ttl', ttl, '--', 'true');
        expect(code).to.equal(64);
        expect(stderr).to.equal(`holdfast: --ttl is ${ttl}; the server allows 1s to 1m${advice}\n`);
      });
    }
  });

  it('explains who holds a resource', async () => {
    const reads = { ttlMs: 20_000, mode: 'shared' } as const;
    const [lease, other] = await Promise.all([client.acquire('explained', reads), client.acquire('explained', reads)]);
    const [text, json] = await Promise.all([
      holdfast('explain', 'explained'),
      holdfast('explain', 'explained', '--json'),
    ]);
    const otherToken = String(other.token);
    await Promise.all([lease.release(), other.release()]);
    expect(text.stdout).to.match(/^explained is held by "the other" since .*, as a read lock\n/);
    const { alsoHeldBy, lease: received, freeWithinMs, waiters } = JSON.parse(json.stdout);
    expect(received).to.include({ leaseId: lease.id, clientName: 'the other', sessionState: 'attached' });
    expect(alsoHeldBy).to.have.length(1).with.nested.property('[0].token', otherToken);
    expect(freeWithinMs).to.be.within(1, 20_205);
    expect(waiters).to.deep.equal([]);
  });

  describe('ls', () => {
    it('shows a table', async () => {
      const lease = await client.acquire('table/1');
      const waiting = client.acquire('table/1', { waitMs: 20_000 });
      const listed = await holdfast('ls', 'table/');
      await lease.release();
      await (await waiting).release();
      expect(listed).to.include({ code: 0, stderr: '' });
      const [head, row, ...rest] = listed.stdout.split('\n');
      expect(head).to.match(/^RESOURCE +HOLDER +TOKEN +STATE +AGE +REMAINING +WAITERS$/);
      expect(row).to.match(/^table\/1 +the other +\d{16,} +attached +\d+\.\ds +(30|2\d)s +1$/);
      expect(rest).to.deep.equal(['']);
    });

    it('shows suspected deadlock cycles', async () => {
      const other = await connect(server.address, { name: 'another' });
      const mine = await client.acquire('cycle/1');
      const theirs = await other.acquire('cycle/2');
      const nested = (who: Client, name: string): Promise<unknown> =>
        who.acquire(name).catch((error: unknown) => error);
      const waits = [
        runWithLease(mine, () => nested(client, 'cycle/2')),
        runWithLease(theirs, () => nested(other, 'cycle/1')),
      ];
      const seen = await eventually(PATIENCE_MS, 'the cycle is reported', async () => {
        const { stdout } = await holdfast('ls', 'cycle/');
        return stdout.includes('looks like') ? stdout.split('\n').slice(3) : undefined;
      });
      await Promise.all([mine.release(), other.close()]);
      await Promise.all(waits);
      expect(seen).to.have.length(2);
      expect(seen[0]).to.match(/^looks like a deadlock: ("another"|"the other") waits for cycle\/[12], held by /);
    });

    it('prints one JSON array over all pages, with tokens as strings', async () => {
      const names = Array.from({ length: 1_001 }, (_, index) => `many/${index}`);
      const leases = await Promise.all(names.map((name) => client.acquire(name)));
      const { code, stdout } = await holdfast('ls', 'many/', '--json');
      const tokens = new Map(leases.map(({ name, token }) => [name, String(token)]));
      await Promise.all(leases.map((lease) => lease.release()));
      expect(code).to.equal(0);
      const listed: readonly { readonly name: string; readonly token: string }[] = JSON.parse(stdout);
      expect(new Map(listed.map(({ name, token }) => [name, token]))).to.deep.equal(tokens);
      expect(listed[0]).to.have.all.keys(
        ...['namespace', 'name', 'leaseId', 'token', 'clientName', 'sessionId', 'sessionState', 'grantedAt'],
        ...['ttlMs', 'remainingMs', 'waiters', 'identity'],
      );
    });

    for (const args of [['ls'], ['ls', '--json'], ['--help']]) {
      it(`returns 74 and says why when its output cannot be written: ${args.join(' ')}`, async () => {
        const { program, args: sources } = localHoldfastCommand();
        const script = '"$0" "$@" >/dev/full; echo "$?"';
        const { stdout, stderr } = await promisify(execFile)('sh', ['-c', script, program, ...sources, ...args], {
          env: { ...process.env, HOLDFAST_SERVER: server.address },
          cwd: ROOT,
        });
        const line = 'cannot write the output (no space left on the device); send it somewhere else';
        expect(stdout).to.equal('74\n');
        expect(stderr).to.include(line);
        expect(stderr.trim().split('\n')).to.have.length(1);
      });
    }

    it('lists only its own namespace by default', async () => {
      const elsewhere = await connect(server.address, { namespace: 'billing' });
      await elsewhere.acquire('apart');
      const [here, there, all] = await Promise.all([
        holdfast('ls', 'apart'),
        runHoldfast(['ls', '--json'], { server: server.address, env: { HOLDFAST_NAMESPACE: 'billing' } }),
        holdfast('ls', 'apart', '--all-namespaces'),
      ]);
      await elsewhere.close();
      expect(here.stdout).to.equal('no leases on names that begin with "apart" in the namespace "default"\n');
      expect(JSON.parse(there.stdout)).to.have.length(1);
      expect(all.stdout).to.match(/^NAMESPACE +RESOURCE .*\nbilling +apart /);
    });
  });

  describe('without a server', () => {
    for (const args of [
      ['ls', '--json'],
      ['run', 'x', '--connect-timeout', '300ms', '--', 'true'],
    ]) {
      it(`returns 69 and says how to start one: ${args[0]}`, async () => {
        const run = await runHoldfast(args, { server: 'localhost:1' });
        expect(run).to.include({ code: 69, stdout: '' });
        const text =
          'no server at localhost:1 (connection refused); start one with: holdfast-server --listen localhost:1';
        expect(run.stderr).to.include(text);
        expect(run.stderr.trim().split('\n')).to.have.length(1);
      });
    }

    it('does not advise starting a server that is connected but does not answer', async () => {
      const admin = await AdminClient.open({ target: server.address, access: checkAccess([], {}) });
      const ask = (withinMs: number) =>
        admin.call(Date.now() + withinMs, (service, ...rest) => service.listServers({}, ...rest));
      await ask(20_000);
      server.signal('SIGSTOP');
      const failure = await ask(100).catch((error) => new NoServerError([server.address], error).message);
      server.signal('SIGCONT');
      admin.close();
      expect(failure).to.match(/^no answer from 127\.0\.0\.1:\d+ within [\d.]+ s: the server may be overloaded/);
    });

    it('fails over to the next address', async () => {
      const run = await runHoldfast(['ls', 'none', '--server', 'localhost:1', '--server', server.address]);
      expect(run).to.include({ code: 0, stderr: '' });
    });
  });

  it('does what the first example of docs/reference/cli.md says', async () => {
    const [example] = blocksOf('docs/reference/cli.md', pageText('docs/reference/cli.md')).filter(
      ({ language }) => language === 'sh',
    );
    const { program, args } = localHoldfastCommand();
    const script = `set -e\nholdfast() { "${program}" ${args.join(' ')} "$@"; }\n${example?.text}`;
    const { stdout } = await promisify(execFile)('sh', ['-c', script], {
      env: { ...process.env, HOLDFAST_SERVER: server.address },
      cwd: ROOT,
    });
    const [echoed, fenced, listed, ...all] = stdout.trim().split('\n');
    expect(echoed).to.equal('nobody else does this now');
    expect(fenced).to.match(/^fenced by [1-9]\d+$/);
    expect(listed).to.match(/^no leases on names that begin with "orders\/" in the namespace "default"$/);
    expect(JSON.parse(all.join('\n'))).to.be.an('array');
  });

  it('exits with 64 and one line on a usage error', async () => {
    const run = await holdfast('run', 'x', '--ttll', '1s', '--', 'true');
    expect(run).to.include({
      code: 64,
      stdout: '',
      stderr: "holdfast: unknown option '--ttll' (Did you mean --ttl?)\n",
    });
  });
});
