import { expect } from 'chai';
import { runHoldfast } from '#support/holdfast-command.js';
import { nodeReport, ScriptedNodes } from '#support/scripted-nodes.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { ScriptedCore } from '#support/wire/scripted-core.js';
import { type Served, serve } from '#support/wire/served.js';

describe('holdfast node administration', () => {
  let nodes: ScriptedNodes;
  let served: Served;

  beforeEach(async () => {
    nodes = new ScriptedNodes(
      [
        nodeReport(),
        nodeReport({
          id: 'b',
          address: 'redis://h:1',
          state: 'quarantined',
          quarantineLeftMs: 41_000,
          clockOffsetMs: -12,
        }),
        nodeReport({
          id: 'c',
          state: 'unavailable',
          detail: 'refused the connection',
          version: '',
          clockOffsetMs: undefined,
          roundTripMs: undefined,
        }),
      ],
      2,
    );
    served = await serve(new ScriptedCore(), {}, nodes);
  });

  afterEach(() => served.stop());

  const holdfast = (...args: readonly string[]): ReturnType<typeof runHoldfast> =>
    runHoldfast(args, { server: served.target });

  it('counts no vote for a full node, and says that nothing is granted', async () => {
    const reports = [
      nodeReport(),
      nodeReport({ id: 'b', isFull: true }),
      nodeReport({ id: 'c', state: 'unavailable', detail: 'is down' }),
    ];
    const other = await serve(new ScriptedCore(), {}, new ScriptedNodes(reports, 2));
    const { stdout } = await runHoldfast(['ls', '--nodes'], { server: other.target }).finally(() => other.stop());
    expect(stdout).to.match(/^1 of 3 nodes vote.*\nnothing is granted: b is full, c is down$/m);
  });

  it('does not repeat a revocation by name at the next server once it may have arrived', async () => {
    const proxy = await TcpProxy.start(served.target);
    let calls = 0;
    const core = Object.assign(new ScriptedCore(), {
      inspection: {
        holders: async () => {
          if (++calls === 1) proxy.cut(true);
          return [];
        },
      },
    });
    const other = await serve(core, {}, nodes);
    proxy.redirect(Number(other.target.split(':').at(-1)));
    const revoke = () => runHoldfast(['revoke', 'r'], { server: `${proxy.address},${other.target}` });
    try {
      expect((await revoke()).stderr).to.include('may have taken effect');
      expect(calls).to.equal(1);
      expect((await revoke()).stderr).to.include('nobody holds r');
    } finally {
      await Promise.all([proxy.stop(), other.stop()]);
    }
  });

  it('lists nodes', async () => {
    const { code, stdout, stderr } = await holdfast('ls', '--nodes');
    expect({ code, stderr }).to.deep.equal({ code: 0, stderr: '' });
    expect(stdout.split('\n')).to.deep.equal([
      'NODE     ADDRESS                STATE        VOTES IN  VERSION         CLOCK  ROUND TRIP  TAG     DETAIL',
      'redis-1  redis://10.0.0.1:6379  admitted               redis 7.0.15   +0.1ms       0.5ms  c0ffee',
      'b        redis://h:1            quarantined       41s  redis 7.0.15  -12.0ms       0.5ms  c0ffee',
      'c        redis://10.0.0.1:6379  unavailable                                               c0ffee  refused the connection',
      '1 of 3 nodes vote, and 2 must agree to a grant; generation 4 of the members',
      'nothing is granted: too few nodes vote',
      '',
    ]);
  });

  it('names the nodes that make a restart unsafe when admin wait times out', async () => {
    const { code, stderr } = await holdfast('admin', 'wait', '--settle', '0', '--timeout', '0');
    expect(stderr).to.include('not safe to restart').and.to.include('b is quarantined; c refused the connection');
    expect(code).to.equal(69);
  });

  it('refuses admin wait for a single node', async () => {
    await served.stop();
    served = await serve(new ScriptedCore(), {}, new ScriptedNodes([nodeReport()], 1));
    expect(await holdfast('admin', 'wait')).to.include({ code: 78 });
  });

  it('lists nodes as JSON', async () => {
    const { code, stdout } = await holdfast('ls', '--nodes', '--json');
    expect(code).to.equal(0);
    const { quorum, nodes: listed } = JSON.parse(stdout);
    expect(quorum).to.equal(2);
    expect(listed[1]).to.deep.equal({
      node: 'b',
      address: 'redis://h:1',
      state: 'quarantined',
      detail: '',
      quarantineLeftMs: 41_000,
      version: 'redis 7.0.15',
      clockOffsetMs: -12,
      roundTripMs: 0.5,
      memory: 'c0ffee',
    });
    expect(listed[2]).to.not.have.any.keys('quarantineLeftMs', 'clockOffsetMs', 'roundTripMs');
  });

  it('sends admin commands and prints their results', async () => {
    const [init, replace, reconfigure, reset, forget] = await Promise.all([
      holdfast('admin', 'init'),
      holdfast('admin', 'replace', 'b'),
      holdfast('admin', 'reconfigure', '--without', 'b, c'),
      holdfast('admin', 'node', 'reset', 'b', '--yes', '--json'),
      holdfast('forget', 'orders/42', '--always', '--yes', '--namespace', 'x'),
    ]);
    expect(init).to.deep.include({ code: 0, stdout: 'it was done\n', stderr: '' });
    for (const order of [replace, reconfigure])
      expect(order, order.stderr).to.deep.include({ code: 0, stdout: 'it was done\n' });
    expect(reset).to.deep.include({ code: 0, stdout: '{"message":"it was done"}\n', stderr: '' });
    expect(forget).to.deep.include({ code: 0, stdout: 'it was done\n', stderr: '' });
    expect(nodes.orders).to.have.members([
      'declareNew',
      'replace b',
      'reconfigure b c',
      'reset b',
      'forget x orders/42 true',
    ]);
  });

  it('exits with 78 for a refused command and 64 for an invalid one', async () => {
    nodes.outcome = { kind: 'refused', message: 'b has keys already: holdfast default adm' };
    const [init, json, reset, unsure] = await Promise.all([
      holdfast('admin', 'init'),
      holdfast('forget', 'x', '--json'),
      holdfast('admin', 'node', 'reset', 'z', '--yes'),
      holdfast('forget', 'x', '--always'),
    ]);
    expect(init).to.deep.include({
      code: 78,
      stdout: '',
      stderr: 'holdfast: b has keys already: holdfast default adm\n',
    });
    expect(json).to.include({ code: 78, stdout: '' });
    expect(JSON.parse(json.stderr)).to.include({ event: 'error', code: 'REFUSED', exitCode: 78 });
    expect(reset).to.include({ code: 64, stderr: 'holdfast: the node is "z"; the nodes are redis-1, b, c\n' });
    expect(unsure.code).to.equal(64);
    expect(nodes.orders).to.have.members(['declareNew', 'forget default x false']);
  });

  it('reports a store without nodes', async () => {
    await served.stop();
    served = await serve(new ScriptedCore());
    const { code, stderr } = await holdfast('ls', '--nodes');
    expect(code).to.equal(78);
    expect(stderr).to.equal(
      'holdfast: store has no nodes: this server uses the embedded store; use `holdfast revoke <name>` to end a lease\n',
    );
  });

  it('tries the next server, and exits with 69 if none is reachable', async () => {
    const nobody = '127.0.0.1:1';
    const [alone, other] = await Promise.all([
      runHoldfast(['admin', 'init'], { server: nobody }),
      runHoldfast(['ls', '--nodes', '--json'], { server: `${nobody},${served.target}` }),
    ]);
    expect(alone.code).to.equal(69);
    expect(alone.stderr).to.match(/^holdfast: no server at 127\.0\.0\.1:1 \(connection refused\); start one with/);
    expect(other.code).to.equal(0);
  });
});
