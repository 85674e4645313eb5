import { tmpdir } from 'node:os';
import { expect } from 'chai';
import { nodeReport, ScriptedNodes } from '#support/scripted-nodes.js';
import { symptomLines } from '../../../../../client/src/cli/actions/doctor-command.js';
import { resolveSettings } from '../../../../../server/src/config/resolve.js';
import { type ServerConfig, serverConfig } from '../../../../../server/src/config/server-config.js';
import type { Symptom } from '../../../../../server/src/core/diagnostics/symptom.js';
import type { NodeReport } from '../../../../../server/src/core/ports/index.js';
import { diagnose } from '../../../../../server/src/process/health/diagnosis.js';
import { storeSymptoms } from '../../../../../server/src/process/health/store-symptoms.js';

const DAY_MS = 86_400_000;
const NO_TROUBLE = { certificates: undefined, reloads: [], unknownNames: [] };

function config(texts: Parameters<typeof resolveSettings>[0]): ServerConfig {
  const resolved = resolveSettings({ dataDir: tmpdir(), ...texts }, {});
  if (!resolved.ok) throw new Error(JSON.stringify(resolved.problems));
  return serverConfig(resolved.values);
}

describe('the diagnosis of a server', () => {
  it('reports questionable settings with their remedies', async () => {
    const texts = { listen: '0.0.0.0:7420', insecure: 'true', metricsListen: 'off', maxTtl: '1h' };
    const symptoms = await diagnose(config(texts), { ...NO_TROUBLE, unknownNames: ['clerk'] }, undefined);
    const own = symptoms.filter(({ subject }) => subject.startsWith('--'));
    expect(own.map(({ severity, subject }) => `${severity} ${subject}`)).to.deep.equal([
      'warning --listen',
      'warning --permissions',
      'note --max-ttl',
      'note --metrics-listen',
      'note --long-held',
    ]);
    expect(symptoms.every(({ finding, remedy }) => finding !== '' && remedy !== '')).to.equal(true);
  });

  it('reports an expiring certificate, and nothing for a well-configured server', async () => {
    const good = config({ longHeld: '10m' });
    const expiring = (days: number, lifetimeDays: number) => ({
      ...NO_TROUBLE,
      certificates: { notAfterMs: Date.now() + days * DAY_MS, lifetimeMs: lifetimeDays * DAY_MS },
    });
    const found = async (days: number, lifetimeDays = 90) =>
      (await diagnose(good, expiring(days, lifetimeDays), undefined)).filter(({ subject }) => subject === '--tls-cert');
    expect((await found(3.5))[0]).to.include({ severity: 'warning', finding: 'the certificate expires in 3 days' });
    expect((await found(-1))[0]).to.include({ severity: 'error' });
    expect(await found(0.3, 1)).to.deep.equal([]);
    expect((await found(0.1, 1))[0]).to.include({ finding: 'the certificate expires in 2.4 hours' });
    expect(await found(90)).to.deep.equal([]);
  });

  it('notes the risks that the operator has accepted, and warns of a misspelt variable', async () => {
    const found = async (texts: Parameters<typeof config>[0], environment = {}): Promise<readonly string[]> =>
      (await diagnose(config({ longHeld: '1h', ...texts }), NO_TROUBLE, undefined, { environment }))
        .filter(({ subject }) => /^(--|HOLDFAST)/.test(subject))
        .map(({ severity, subject }) => `${severity} ${subject}`);
    const jwt = { jwtKeys: 'keys', jwtIssuer: 'issuer', jwtAudience: 'holdfast' };
    const names = { tlsCert: 'cert', tlsKey: 'key', tlsClientCa: 'ca', tlsClientNames: 'true' };
    for (const texts of [{ tokens: 'tokens' }, jwt, names]) {
      expect(await found({ ...texts, withoutPermissions: 'true' })).to.deep.equal(['note --permissions']);
      expect(await found({ ...texts, permissions: 'permissions' })).to.deep.equal([]);
    }
    expect(await found({ insecure: 'true', createStore: 'true' })).to.deep.equal(['note --create-store']);
    const environment = { HOLDFAST_PERMISSION: 'a', HOLDFAST_HTTP_SERVER: 'b', OTEL_SERVICE_NAME: 'c' };
    expect(await found({}, environment)).to.deep.equal(['warning HOLDFAST_PERMISSION']);
  });

  it('lists problems that prevent grants first', async () => {
    const nodes = new ScriptedNodes([nodeReport({ state: 'quarantined', detail: 'is quarantined' })], 1);
    const symptoms = await diagnose(config({}), NO_TROUBLE, nodes);
    expect(symptoms[0]).to.include({
      severity: 'error',
      subject: 'store',
      finding: 'grants nothing: too few nodes vote',
    });
  });

  describe('of three Redis nodes', () => {
    const { store } = config({ store: 'redlock', redisNodes: 'a=redis://a,b=redis://b,c=redis://c' });
    const DOWN = { state: 'unavailable', detail: 'is down' } as const;
    const failure = (subject: string, failedTo: 'connect' | 'grant'): Symptom => {
      return { severity: 'error', subject, finding: 'fails', remedy: 'repair it', failedTo };
    };
    const failures = (failedTo: 'connect' | 'grant'): readonly Symptom[] => [
      failure('a', failedTo),
      failure('b', failedTo),
      { ...failure('store', failedTo), preventsGrants: true },
    ];
    async function found(states: readonly Partial<NodeReport>[], examined: readonly Symptom[]): Promise<string> {
      const nodes = new ScriptedNodes(
        [...'abc'].map((id, index) => nodeReport({ id, ...states[index] })),
        2,
      );
      const symptoms = await storeSymptoms(store, nodes, async () => examined);
      return symptoms.map(({ finding, remedy, subject }) => `${subject}: ${finding} → ${remedy}`).join('\n');
    }

    it('reports a node without a vote once, whether or not a new connection works', async () => {
      expect(await found([DOWN], [failure('a', 'connect')])).to.equal('a: fails → repair it');
      expect(await found([DOWN], [])).to.match(/^a: is down → .*$/);
    });

    it('reports an outage once, with the remedy for each node', async () => {
      expect(await found([DOWN, DOWN, { state: 'quarantined', quarantineLeftMs: 9 }], failures('connect'))).to.match(
        /^store: grants nothing: .* → a, b: repair it; c: wait.*$/,
      );
      expect(await found([], failures('grant'))).to.equal('store: grants nothing: a fails, b fails → repair it');
    });

    it('gives an outage the cause of its nodes, unless the server has a problem of its own', async () => {
      const nodes = new ScriptedNodes([nodeReport({ state: 'quarantined', detail: 'waits', quarantineLeftMs: 9 })], 1);
      for (const [reason, cause] of [
        ['a waits', 'quarantine'],
        ['settings differ', undefined],
      ]) {
        nodes.blockingReason = () => reason;
        expect((await storeSymptoms(store, nodes, async () => []))[0]?.cause).to.equal(cause);
      }
    });

    it('reports no outage while nodes that refuse new connections still vote', async () => {
      expect(await found([], failures('connect')))
        .to.include('has to reconnect')
        .and.not.include('store');
    });
  });

  it('merges identical findings from several nodes', () => {
    const alike = { severity: 'note', finding: 'forgets', remedy: 'remember' } as const;
    const symptoms = [
      { ...alike, subject: 'redis-1' },
      { ...alike, subject: 'redis-2' },
    ];
    expect(symptomLines(symptoms)).to.deep.equal(['note     redis-1, redis-2: forgets\n         → remember']);
    expect(symptomLines([])).to.have.length(1);
  });
});
