import { LeaseInfo_SessionState, ListWaitsRequest, ServerInfo_State } from '@holdfast/protocol';
import { expect } from 'chai';
import { AdminRig } from '#support/admin-rig.js';
import { CoreRig, ManualClient } from '#support/core-rig.js';
import { resource } from '#support/stores/store-entries.js';
import { UnaryLockCaller } from '#support/unary-lock-caller.js';
import { readPermissions } from '../../../../../server/src/access/permissions.js';
import {
  HISTORY_PER_NAME,
  HISTORY_RINGS,
  LeaseHistory,
  type PastLease,
} from '../../../../../server/src/core/diagnostics/lease-history.js';
import type { StoreNodes } from '../../../../../server/src/core/ports/index.js';
import { wallMsOf } from '../../../../../server/src/handlers/admin/lease-info.js';

type Three<T> = [T, T, T];
const PERMIT = { permit: { of: 3 }, waitMs: 1_000 };

describe('admin handlers on three replicas', () => {
  let rigs: Three<CoreRig>;
  let admins: Three<AdminRig>;
  let clients: Three<ManualClient>;
  let admin: AdminRig;
  let nodes: Partial<StoreNodes>;
  const pass = (ms = 300) => rigs[0].clock.advance(ms);
  const explain = (name: string) => admin.call(admin.handlers.explainResource, { namespace: '', name });
  const revoke = (name: string, now: boolean) => admin.call(admin.handlers.revokeLease, { namespace: '', name, now });
  const states = async () =>
    (await admin.call(admin.handlers.listServers, {})).servers.map(({ state }) => ServerInfo_State[state]);

  beforeEach(async () => {
    rigs = CoreRig.several(3) as Three<CoreRig>;
    // Sealing through the nodes never succeeds here; the feature suite covers it on real stores.
    nodes = {
      locks: async () => [],
      blockingReason: () => undefined,
      report: () => [],
      seal: async () => 'unknown',
    };
    admins = rigs.map((rig) => new AdminRig(rig, nodes as StoreNodes)) as Three<AdminRig>;
    [admin] = admins;
    for (const [index, { replicas }] of admins.entries()) replicas.join({ name: `host-${index}`, version: '1' });
    await pass(20_000);
    clients = (await Promise.all(rigs.map((rig, index) => rig.client(`client-${index}`)))) as Three<ManualClient>;
  });

  it('report a server that is too old in the log and in every diagnosis, and change no member until it leaves', async () => {
    const tooOld = async () => {
      const { symptoms } = await admin.call(admin.handlers.diagnose, {});
      return symptoms.flatMap(({ finding, subject }) => (finding.startsWith('server too old') ? subject : []));
    };
    for (const [index, version] of [
      [1, '0.16.0'],
      [2, '0.17.0'],
    ] as const) {
      admins[index].replicas.leave();
      await pass();
      admins[index].replicas.join({ name: `host-${index}`, version });
    }
    await pass(20_000);
    expect(admin.oldServers).to.deep.equal(['host-1']);
    expect(await tooOld()).to.deep.equal(['server host-1']);
    const changes = async () => [
      await admin.call(admin.handlers.reconfigureCluster, { without: [] }).catch(String),
      await admin.call(admin.handlers.replaceNode, { nodeId: 'a' }).catch(String),
    ];
    const done = async () => ({ kind: 'done', message: 'changed' });
    Object.assign(nodes, { members: { reconfigure: done, replace: done }, report: () => [{ id: 'a' }] });
    for (const refusal of await changes()) expect(refusal).to.include('server too old: host-1 runs 0.16.0');
    admins[1].replicas.leave();
    await pass();
    expect(await changes()).to.deep.equal(Array(2).fill({ message: 'changed' }));
    expect(await tooOld()).to.deep.equal([]);
  });

  it('accept each other’s page tokens, which reveal no forbidden name', async () => {
    for (const name of ['hr/1', 'hr/2', 'hr/3', 'orders/1', 'orders/2', 'orders/3', 'pay/1']) clients[1].acquire(name);
    await pass();
    const pages: string[][] = [];
    let pageToken = '';
    for (const each of admins) {
      const rules = 'operator inspect default/orders/*\noperator inspect default/a';
      each.permissions = readPermissions('permissions', Buffer.from(rules));
      const page = await each.list({ pageSize: 1, pageToken });
      pages.push(page.leases.map(({ name }) => name));
      pageToken = page.nextPageToken;
      expect(Buffer.from(pageToken.replace(/\.\d+$/, ''), 'base64url').toString()).not.to.match(/hr|pay/);
    }
    expect([pages, pageToken]).to.deep.equal([[['orders/1'], ['orders/2'], ['orders/3']], '']);
  });

  it('hide forbidden names in waiters and suspected deadlocks', async () => {
    const other = await rigs[1].client('other');
    const [mine, theirs] = [clients[1].acquire('orders/1'), other.acquire('hr/1')];
    await pass();
    clients[1].acquire('hr/1', { waitMs: 60_000, perhapsUnder: [clients[1].answer('granted', mine).leaseId] });
    other.acquire('orders/1', { waitMs: 60_000, perhapsUnder: [other.answer('granted', theirs).leaseId] });
    other.acquire('', { names: ['hr/1', 'orders/1'], waitMs: 60_000 });
    await pass(3_000);
    admin.permissions = readPermissions('permissions', Buffer.from('operator inspect default/orders/*'));
    const { lease, waiters } = await explain('orders/1');
    expect(waiters.flatMap(({ alsoWaitsFor }) => alsoWaitsFor)).to.deep.equal(['(hidden)']);
    for (const each of [lease, ...(await admin.list()).leases]) {
      expect(each?.suspectedDeadlock.map(({ waitsFor }) => waitsFor)).to.have.members(['(hidden)', 'orders/1']);
    }
  });

  for (const [where, index] of Object.entries({ 'one replica': 1, 'two replicas': 2 })) {
    it(`judge each name of a suspected deadlock at ${where} by its own namespace`, async () => {
      const other = new ManualClient(rigs[index] as CoreRig, 'other', '01890000-0000-7000-8000-0000000000ff');
      other.namespace = 'hr';
      other.open();
      await pass();
      const [mine, theirs] = [clients[1].acquire('report'), other.acquire('salaries')];
      await pass();
      clients[1].acquire('report', { waitMs: 60_000, perhapsUnder: [other.answer('granted', theirs).leaseId] });
      other.acquire('salaries', { waitMs: 60_000, perhapsUnder: [clients[1].answer('granted', mine).leaseId] });
      await pass(3_000);
      const shown = async (rules: string): Promise<readonly string[] | undefined> => {
        admin.permissions = readPermissions('permissions', Buffer.from(rules));
        const { lease } = await explain('report');
        return lease?.suspectedDeadlock.map(({ namespace = '', waitsFor }) => `${namespace}/${waitsFor}`).sort();
      };
      expect(await shown('operator inspect default/*')).to.deep.equal(['/(hidden)', 'default/report']);
      const both = 'operator inspect default/report\noperator inspect hr/*';
      expect(await shown(both)).to.deep.equal(['default/report', 'hr/salaries']);
    });
  }

  it('describe another program’s lock from the store, because no replica has it', async () => {
    clients[1].acquire('r');
    await pass();
    clients[2].acquire('r', { waitMs: 60_000 });
    await pass();
    const foreign = { slot: undefined, token: undefined, details: undefined, hashes: [], remainingMs: 7_000 };
    rigs[0].core.inspection.holders = async (keys) =>
      keys.map((key) => ({ kind: 'known', holders: [{ ...foreign, resource: key, mode: 'exclusive' }] }));
    const { resources } = await admin.call(admin.handlers.listWaits, ListWaitsRequest.create());
    expect(resources[0]?.holders[0]).to.include({ name: 'r', token: 0n, remainingMs: 7_000, waiters: 1 });
  });

  it('list a session that moved once, at its new replica', async () => {
    const traveller = await rigs[0].client('traveller');
    traveller.acquire('r');
    await pass();
    traveller.cut();
    traveller.moveTo(rigs[2], []);
    await pass();
    const first = await admin.call(admin.handlers.listSessions, { pageSize: 1, pageToken: '' });
    const rest = await admins[1].call(admins[1].handlers.listSessions, { pageSize: 9, pageToken: first.nextPageToken });
    const found = [...first.sessions, ...rest.sessions].filter(({ clientName }) => clientName === 'traveller');
    expect(found.map(({ server }) => server)).to.deep.equal(['host-2']);
  });

  it('name replicas that do not reply, wait for them only once, and forget them later', async () => {
    clients[2].acquire('r');
    await pass();
    rigs[0].store.servers.hints = false;
    const { leases, unansweredServers } = await admin.list();
    expect(unansweredServers).to.deep.equal(['host-1', 'host-2']);
    expect(leases[0]).to.include({
      clientName: 'client-2',
      sessionState: LeaseInfo_SessionState.SESSION_STATE_UNKNOWN,
    });
    const beforeMs = rigs[0].clock.nowMs();
    expect(await states()).to.deep.equal(['STATE_SERVING', 'STATE_NO_REPLY', 'STATE_NO_REPLY']);
    expect(rigs[0].clock.nowMs()).to.equal(beforeMs);
    await pass(600_000);
    expect(await states()).to.deep.equal(['STATE_SERVING']);
    admin.receivesPeerMessages = false;
    expect((await explain('r')).unansweredServers).to.deep.equal(['*']);
    rigs[0].store.servers.hints = true;
    await pass(5_000);
    expect(await states()).to.deep.equal(Array(3).fill('STATE_SERVING'));
  });

  it('do not miss a replica that shut down cleanly', async () => {
    admins[2].replicas.leave();
    await pass();
    expect(await states()).to.deep.equal(['STATE_SERVING', 'STATE_SERVING']);
  });

  it('merge diagnoses, naming the affected replicas', async () => {
    const common = { severity: 'note', subject: 'metrics', finding: 'off', remedy: '' } as const;
    admins[0].symptoms = [common];
    admins[1].symptoms = [common, { ...common, severity: 'error', subject: 'tokens' }];
    rigs[2].store.listener = undefined;
    const { symptoms } = await admin.call(admin.handlers.diagnose, {});
    expect(symptoms.map(({ subject, servers }) => [subject, servers])).to.deep.equal([
      ['tokens', ['host-1']],
      ['server host-2', []],
      ['metrics', []],
    ]);
  });

  it('note that only one server is left', async () => {
    const causes: unknown[] = [];
    for (const { replicas } of admins.slice(1)) {
      replicas.leave();
      await pass();
      for (const each of rigs.slice(1, causes.length + 2)) each.store.listener = undefined;
      causes.push((await admin.call(admin.handlers.diagnose, {})).symptoms.map(({ cause }) => cause));
    }
    expect(causes).to.deep.equal([[], ['single_server']]);
  });

  it('report namespaces that differ only by quotes, also at different replicas', async () => {
    const open = async (rig: CoreRig, namespace: string, sessionId: string): Promise<void> => {
      Object.assign(new ManualClient(rig, 'shop', sessionId), { namespace }).open();
      await pass();
    };
    await open(rigs[1], '"shop"', '01890000-0000-7000-8000-0000000000a1');
    const findings = async () => (await admin.call(admin.handlers.diagnose, {})).symptoms.map(({ subject }) => subject);
    expect(await findings()).to.deep.equal([]);
    await open(rigs[2], 'shop', '01890000-0000-7000-8000-0000000000a2');
    expect(await findings()).to.deep.equal(['namespaces']);
  });

  it('merge findings by their cause, and those without one by their text', async () => {
    const plain = { severity: 'warning', subject: 'a', finding: '53 s left', remedy: 'wait' } as const;
    const merged = async () =>
      (await admin.call(admin.handlers.diagnose, {})).symptoms.map(({ cause, servers }) => `${cause} ${servers}`);
    admins[0].symptoms = [{ ...plain, cause: 'quarantine' }];
    admins[1].symptoms = [{ ...plain, cause: 'quarantine', finding: 'a minute left' }];
    admins[2].symptoms = [plain];
    expect(await merged()).to.deep.equal(['quarantine ']);
    for (const change of [{}, { cause: 'slow' }, { cause: 'quarantine', remedy: 'start b' }] as const) {
      admins[2].symptoms = [{ ...plain, finding: '54 s left', ...change }];
      expect(await merged())
        .to.have.length(2)
        .and.include('quarantine host-0,host-1');
    }
  });

  it('show the cause of a pause from the server that saw the clock jump', async () => {
    const paused = { severity: 'error', subject: 'store', cause: 'quarantine', remedy: 'wait' } as const;
    for (const each of admins) each.symptoms = [{ ...paused, finding: 'database failover, restore or clock jump' }];
    admins[2].symptoms = [{ ...paused, finding: 'the clock jumped ahead' }];
    const { symptoms } = await admin.call(admin.handlers.diagnose, {});
    expect(symptoms.map(({ finding }) => finding)).to.deep.equal(['the clock jumped ahead']);
  });

  it('merge findings that differ only in what each has measured', async () => {
    const slow = { severity: 'warning', subject: 'a', remedy: '' } as const;
    admins[0].symptoms = [{ ...slow, finding: 'takes 319 ms to answer', cause: 'slow' }];
    admins[1].symptoms = [{ ...slow, finding: 'takes 308 ms to answer' }];
    admins[2].symptoms = [{ ...slow, finding: 'takes 310 ms to answer' }];
    const { symptoms } = await admin.call(admin.handlers.diagnose, {});
    expect(symptoms.map(({ cause, servers }) => ({ cause, servers }))).to.deep.equal([{ cause: 'slow', servers: [] }]);
  });

  it('report why no other server is heard, in place of the silence', async () => {
    const subjects = async () => (await admin.call(admin.handlers.diagnose, {})).symptoms.map(({ subject }) => subject);
    admin.receivesPeerMessages = false;
    expect(await subjects()).to.deep.equal(['other servers']);
    for (const cause of ['pooler', 'channel_denied'] as const) {
      admin.symptoms = [{ severity: 'warning', subject: 'store', cause, finding: '', remedy: '' }];
      expect(await subjects()).to.deep.equal(['store']);
    }
  });

  it('report a setting that differs, and no other', async () => {
    for (const each of admins) Object.assign(each.settings, { '--max-ttl': '1m', '--grace': '30s' });
    admins[1].settings['--max-ttl'] = '5m';
    admin.symptoms = [{ severity: 'warning', subject: 'store', cause: 'longer_ttl', finding: '', remedy: '' }];
    const { symptoms } = await admin.call(admin.handlers.diagnose, {});
    expect(symptoms.map(({ subject }) => subject)).to.deep.equal(['--max-ttl']);
    expect(symptoms[0]?.finding).to.match(/: 1m on host-0, host-2; 5m on host-1$/);
  });

  it('report a client whose requests keep being invalid, but not a single mistake', async () => {
    clients[1].acquire('r', { ttlMs: 1 });
    for (let count = 0; count < 3; count += 1) clients[2].acquire('r', { ttlMs: 1 });
    await pass();
    const { symptoms } = await admin.call(admin.handlers.diagnose, {});
    expect(symptoms.map(({ subject, servers }) => [subject, servers])).to.deep.equal([
      ['client "client-2"', ['host-2']],
    ]);
  });

  it('say that a heavy request at another replica keeps free permits idle', async () => {
    clients[0].acquire('api', PERMIT);
    await pass();
    clients[1].acquire('api', { permit: { of: 3, weight: 3 }, waitMs: 60_000 });
    await pass();
    clients[2].acquire('api', { ...PERMIT, waitMs: 60_000 });
    await pass();
    const { obstacles, waiters } = await explain('api');
    expect(waiters.map(({ permits, permitsOf }) => `${permits}/${permitsOf}`)).to.deep.equal(['3/3', '1/3']);
    expect(obstacles).to.deep.equal([
      '2 free permits stay idle, because "client-1" is first in the queue and wants 3 at once',
    ]);
  });

  describe('the last holders of a name', () => {
    const ended = async (name: string) =>
      (await explain(name)).history?.leases.map(({ clientName, end }) => `${clientName} ${end}`);
    const use = async (client: ManualClient, name: string, options = {}): Promise<void> => {
      const id = client.acquire(name, { waitMs: 1_000, ...options });
      await pass();
      client.release(id);
      await pass();
    };

    it('come from all replicas, latest first, with how each lease ended', async () => {
      await use(clients[1], 'r');
      await use(clients[0], 'r', PERMIT);
      clients[2].acquire('r', { ttlMs: 1_000 });
      await pass(2_000);
      clients[1].acquire('', { names: ['other', 'r'] });
      await pass();
      await revoke('r', true);
      await pass();
      clients[0].acquire('r');
      await pass();
      expect(await ended('r')).to.deep.equal([
        'client-1 revoked',
        'client-2 expired',
        'client-0 released',
        'client-1 released',
      ]);
      const token = clients[1].all('granted')[0]?.tokens[0];
      expect((await explain('r')).history?.leases.at(-1)).to.include({ token, heldMs: 300n });
    });

    it('list a unary lock once that one replica granted and another released', async () => {
      const [one, other] = rigs.map(({ core, clock }) => new UnaryLockCaller(core, clock));
      await Promise.all([one?.acquire('r', 'key'), pass()]);
      await Promise.all([other?.release('r', 'key'), pass()]);
      expect(rigs.map(({ core }) => core.history(resource('r')).leases.length)).to.deep.equal([1, 1, 0]);
      expect(await ended('r')).to.have.length(1);
    });

    it('are limited per name, and reach back only to the last lease that is omitted', async () => {
      await use(clients[1], 'quiet');
      for (let round = 0; round < 15; round += 1) await use(clients[round % 2] as ManualClient, 'busy');
      const [busy, quiet] = [(await explain('busy')).history, (await explain('quiet')).history];
      expect([busy?.leases.length, quiet?.leases.length]).to.deep.equal([10, 1]);
      expect(wallMsOf(busy?.since)).to.equal(wallMsOf(busy?.leases[9]?.grantedAt) - 300);
      expect(wallMsOf(quiet?.since)).to.be.below(wallMsOf(quiet?.leases[0]?.grantedAt));
    });

    it('are limited per server, and not displaced by a busy name', async () => {
      await use(clients[0], 'r');
      const [lease] = rigs[0].core.history(resource('r')).leases as [PastLease];
      const history = new LeaseHistory(rigs[0].clock, 'seed');
      const capacity = HISTORY_RINGS * HISTORY_PER_NAME;
      history.add(resource('first'), lease);
      for (let token = 1n; token <= capacity; token += 1n) history.add(resource('busy'), { ...lease, token });
      expect(history.read(resource('first')).leases).to.deep.equal([lease]);
      const ages = history.read(resource('busy')).leases.map(({ token }) => capacity - Number(token));
      expect(ages).to.deep.equal([9, 8, 7, 6, 5, 4, 3, 2, 1, 0]);

      const later = { ...lease, grantedAtWallMs: rigs[0].clock.wallMs() };
      const names = Array.from({ length: 4 * capacity }, (_, index) => resource(`orders/${index}`));
      for (const name of names) history.add(name, later);
      expect(names.flatMap((name) => history.read(name).leases).length).to.equal(capacity);
      const sinceWallMs = later.grantedAtWallMs + later.heldMs;
      expect(history.read(resource('first'))).to.deep.equal({ leases: [], sinceWallMs });
    });

    it('name the replicas that do not reply, and need the permission to inspect', async () => {
      rigs[0].store.servers.hints = false;
      expect((await explain('r')).history?.unansweredServers).to.deep.equal(['host-1', 'host-2']);
      admin.permissions = readPermissions('permissions', Buffer.from('operator inspect default/other'));
      expect(await ended('r').catch(String)).to.include('NOT_PERMITTED');
    });
  });

  it('count the replicas that they have heard lately', async () => {
    expect(admin.replicas.liveCount).to.equal(3);
    rigs[0].store.listener = undefined;
    await pass(20_000);
    expect(admin.replicas.liveCount).to.equal(1);
  });

  it('mention the same name in the other namespaces that the caller may inspect', async () => {
    for (const [index, namespace] of ['Default', 'hr', 'default'].entries()) {
      const client = new ManualClient(rigs[index] ?? rigs[0], 'job', `01890000-0000-7000-8000-00000000ff0${index}`);
      client.namespace = namespace;
      client.open();
      client.acquire('r');
    }
    await pass();
    expect((await explain('r')).otherNamespaces).to.deep.equal(['Default', 'hr']);
    admin.permissions = readPermissions(
      'permissions',
      Buffer.from('operator inspect default/r\noperator inspect Default/r'),
    );
    expect((await explain('r')).otherNamespaces).to.deep.equal(['Default']);
  });

  it('say why a free name is not granted', async () => {
    clients[1].acquire('taken');
    await pass();
    clients[1].acquire('', { names: ['free', 'taken'], waitMs: 60_000 });
    await pass();
    expect((await explain('free')).obstacles).to.deep.equal([
      '"client-1" wants it together with names that are held: taken',
    ]);
    clients[1].cut();
    expect((await explain('free')).obstacles.join()).to.include('every waiter is disconnected');
    expect([(await explain('taken')).obstacles, (await explain('unused')).obstacles]).to.deep.equal([[], []]);
  });

  it('count a waiter once in servers and sessions, although it wants two names and has moved', async () => {
    clients[1].acquire('a');
    await pass();
    clients[0].acquire('', { names: ['a', 'b'], waitMs: 60_000 });
    await pass();
    const waiters = async () => {
      const { servers } = await admin.call(admin.handlers.listServers, {});
      const { sessions } = await admin.call(admin.handlers.listSessions, { pageSize: 9, pageToken: '' });
      return [servers, sessions].map((rows) => rows.reduce((sum, row) => sum + row.waiters, 0));
    };
    expect(await waiters()).to.deep.equal([1, 1]);
    clients[0].cut();
    clients[0].moveTo(rigs[2], []);
    clients[0].acquire('a', { waitMs: 60_000 });
    await pass();
    expect(await waiters()).to.deep.equal([1, 1]);
  });

  it('report a client that loses leases repeatedly at different replicas, but not one crash', async () => {
    for (const name of ['a', 'b', 'c']) clients[0].acquire(name, { ttlMs: 2_000 });
    for (const [index, rig] of rigs.entries()) (await rig.client('busy')).acquire(`r${index}`, { ttlMs: 2_000 });
    await pass(3_000);
    const findings = async () =>
      (await admin.call(admin.handlers.diagnose, {})).symptoms.map(({ subject, finding }) => `${subject}: ${finding}`);
    expect((await findings()).join('\n')).to.match(
      /^client "busy": lost leases 3 times.*TTL of 2000 ms, after \d{4} ms of silence$/,
    );
    await pass(600_000);
    expect(await findings()).to.deep.equal([]);
  });

  it('say that they cannot tell while the store is unavailable', async () => {
    rigs[0].store.unavailable = true;
    expect(await admin.list().catch(String)).to.include('STORE_UNAVAILABLE');
    expect(await explain('r')).to.include({ storeProblem: 'switched off' });
    expect(await revoke('r', true).catch(String)).to.include('ORDER_REFUSED: store unavailable');
  });

  it('revoke readers and permits at every replica, with a guard token above all of them', async () => {
    for (const client of clients) {
      client.acquire('report', { isShared: true });
      client.acquire('api', PERMIT);
      await pass();
    }
    const tokens = (await admin.list({ namePrefix: 'api' })).leases.map(({ token }) => token);
    await revoke('report', false);
    const marks = (await admin.list()).leases.map(({ name, revoked }) => `${name} ${revoked}`);
    expect([...new Set(marks)]).to.have.members(['api undefined', 'report true']);
    const { nextToken = 0n } = await revoke('api', true);
    expect(tokens.map((token) => token < nextToken)).to.deep.equal([true, true, true]);
    expect(clients.map((client) => client.all('revoke_requested').length)).to.deep.equal([1, 1, 1]);
    expect(clients.flatMap((client) => client.all('lost').map(({ reason }) => reason))).to.deep.equal(
      Array(3).fill('revoked'),
    );
  });

  it('revoke a large semaphore with one notice, despite a brief store outage', async () => {
    for (let count = 0; count < 40; count += 1) clients[1].acquire('big', { ...PERMIT, permit: { of: 40 } });
    await pass();
    const { clock, store } = rigs[0];
    for (const atMs of [100, 300])
      clock.after(atMs, () => {
        store.unavailable = !store.unavailable;
      });
    await revoke('big', true);
    expect(clients[1].all('lost')).to.have.length(40);
    expect(new Set(store.servers.said.filter((text) => text.includes('"revoke"'))).size).to.equal(1);
  });

  it('leave the successor of a revoked lease alone', async () => {
    clients[1].acquire('r');
    await pass();
    clients[2].acquire('r', { waitMs: 60_000 });
    await pass();
    await revoke('r', true);
    expect((await explain('r')).lease).to.include({ clientName: 'client-2' });
  });

  const revokeHolder = (name: string, lease: { leaseId?: string; token?: bigint }, now = true) =>
    admin.call(admin.handlers.revokeHolder, { namespace: '', name, leaseId: '', token: 0n, now, ...lease });

  it('refuse to revoke a named lease that has passed the lock on', async () => {
    const first = clients[1].acquire('r');
    await pass();
    clients[2].acquire('r', { waitMs: 60_000 });
    const { leaseId, tokens } = clients[1].answer('granted', first);
    const [token = 0n] = tokens;
    await revokeHolder('r', { leaseId });
    await pass();
    for (const lease of [{ leaseId }, { token }, { leaseId, token }])
      expect(await revokeHolder('r', lease).catch(String)).to.include('ORDER_REFUSED: lease not found');
    expect(await revokeHolder('r', {}).catch(String)).to.include('FIELD_INVALID');
    expect((await explain('r')).lease).to.include({ clientName: 'client-2' });
  });

  it('revoke one reader, and spare the older and the newer ones', async () => {
    const requests: number[] = [];
    for (const client of [clients[0], clients[1], clients[1], clients[2]]) {
      requests.push(client.acquire('report', { isShared: true }));
      await pass();
    }
    await revokeHolder('report', { leaseId: clients[1].answer('granted', requests[2] ?? 0).leaseId }, false);
    const notified = clients.flatMap((client) => client.all('revoke_requested').map(({ requestId }) => requestId));
    expect(notified).to.deep.equal([requests[2]]);
  });

  it('report a revocation only once the store shows it', async () => {
    clients[2].acquire('r');
    await pass();
    rigs[2].store.listener = undefined;
    expect(await revoke('r', false).catch(String)).to.include('revocation not confirmed');
    await revoke('r', true);
    expect((await admin.list()).leases).to.deep.equal([]);
  });
});
