import { PassThrough } from 'node:stream';
import type { ServiceError } from '@grpc/grpc-js';
import { credentials, status } from '@grpc/grpc-js';
import {
  AdminServiceClient,
  LeaseInfo_SessionState,
  type ListLeasesRequest,
  type ListLeasesResponse,
  LockMode,
  Status,
} from '@holdfast/protocol';
import { expect } from 'chai';
import { LEASE_ID, ScriptedCore } from '#support/wire/scripted-core.js';
import { type Served, serve } from '#support/wire/served.js';
import { detailsOf } from '#support/wire/wire-client.js';
import { listCommand } from '../../../client/src/cli/actions/list-command.js';
import type { Io } from '../../../client/src/cli/args/definition.js';
import { Output } from '../../../client/src/cli/output/stdout.js';
import type { ListedLease } from '../../../server/src/core/session-api.js';

const CYCLE = [{ client: 'd', waitsFor: 'orders/42', heldBy: 'c', leaseId: LEASE_ID, namespace: 'default' }];

function lease(namespace: string, name: string, differs: Partial<ListedLease> = {}): ListedLease {
  return {
    namespace,
    name,
    leaseId: LEASE_ID,
    token: 2n ** 63n,
    clientName: 'c',
    identity: 'billing',
    sessionId: '01923456-789a-7abc-8def-00000000cafe' as ListedLease['sessionId'],
    sessionState: 'attached',
    suspectedDeadlock: CYCLE,
    grantedAtWallMs: 1_790_000_000_123.75,
    ttlMs: 30_000,
    remainingMs: 12_345.6,
    waiters: 3,
    ...differs,
  };
}

function io(json: boolean, stdout: PassThrough): Io {
  return { json, output: new Output(stdout), logger: { log: () => undefined }, environment: {} };
}

describe('ListLeases', () => {
  let core: ScriptedCore;
  let served: Served;
  let client: AdminServiceClient;

  beforeEach(async () => {
    core = new ScriptedCore();
    served = await serve(core);
    client = new AdminServiceClient(served.target, credentials.createInsecure());
  });

  afterEach(async () => {
    client.close();
    await served.stop();
    expect(served.defects.length).to.equal(0);
  });

  function list(differs: Partial<ListLeasesRequest> = {}): Promise<ListLeasesResponse> {
    const request = { namespace: '', namePrefix: '', pageSize: 0, pageToken: '', ...differs };
    return new Promise((resolve, reject) => {
      client.listLeases(request, (error, response) => (error === null ? resolve(response) : reject(error)));
    });
  }

  async function refusalOf(differs: Partial<ListLeasesRequest>): Promise<Record<string, string | undefined>> {
    const error = await list(differs).then(
      () => expect.fail('not refused'),
      (reason: ServiceError) => reason,
    );
    const [bytes] = error.metadata.get('grpc-status-details-bin');
    const { infos } = detailsOf(Status.decode(bytes as Buffer));
    expect(infos).to.have.length(1);
    return { ...infos[0]?.metadata, reason: infos[0]?.reason, code: status[error.code] };
  }

  it('returns every field of a lease', async () => {
    core.leases = [lease('default', 'orders/42')];
    const { leases, nextPageToken } = await list();
    expect(nextPageToken).to.equal('');
    expect(leases).to.deep.equal([
      {
        namespace: 'default',
        name: 'orders/42',
        leaseId: LEASE_ID,
        token: 2n ** 63n,
        clientName: 'c',
        identity: 'billing',
        sessionId: '01923456-789a-7abc-8def-00000000cafe',
        sessionState: LeaseInfo_SessionState.SESSION_STATE_ATTACHED,
        grantedAt: { seconds: 1_790_000_000n, nanos: 123_000_000 },
        ttlMs: 30_000,
        remainingMs: 12_345,
        waiters: 3,
        suspectedDeadlock: CYCLE,
        ...{ mode: LockMode.LOCK_MODE_EXCLUSIVE, permit: undefined, value: undefined, unary: undefined },
        revoked: undefined,
      },
    ]);
  });

  it('is printed by the CLI as a table or as JSON', async () => {
    core.leases = [lease('default', 'n/0', { sessionState: 'kept', suspectedDeadlock: [] })];
    const shown = async (json: boolean): Promise<string> => {
      const stdout = new PassThrough();
      const server = { servers: [served.target], access: {}, connectTimeoutMs: 5_000, namespace: undefined };
      await listCommand({ ...server, prefix: '', allNamespaces: false }, io(json, stdout));
      return String(stdout.read(stdout.readableLength));
    };
    const [listed] = JSON.parse(await shown(true));
    expect(listed).to.include({ name: 'n/0', clientName: 'c', sessionState: 'kept', remainingMs: 12_345 });
    expect(await shown(false)).to.match(/\nn\/0 +c +billing +\d+ +kept .+ 12s +3\n$/);
  });

  it('is retried by the command line, which blames the store if that stays unavailable', async () => {
    let failures = 5;
    core.inspection.list = async () =>
      failures-- > 0 ? { kind: 'unknown', message: 'ECONNREFUSED' } : { kind: 'known', holders: [] };
    const stdout = new PassThrough();
    const server = { servers: [served.target], access: {}, connectTimeoutMs: 5_000, namespace: undefined };
    const ls = () => listCommand({ ...server, prefix: '', allNamespaces: false }, io(true, stdout));
    expect(await ls().catch((error: unknown) => error)).to.include({ reason: 'STORE_UNAVAILABLE' });
    await ls();
    expect(String(stdout.read(stdout.readableLength))).to.equal('[]\n');
  });

  it('pages through all leases, each once and in order', async () => {
    const names = Array.from({ length: 25 }, (_, at) => `n/${String(at).padStart(2, '0')}`);
    core.leases = ['a', 'b'].flatMap((namespace) => names.map((name) => lease(namespace, name)));
    const seen: string[] = [];
    let pageToken = '';
    do {
      const page = await list({ pageSize: 10, pageToken });
      expect(page.leases.length).to.be.within(1, 10);
      seen.push(...page.leases.map(({ namespace, name }) => `${namespace} ${name}`));
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
    expect(seen).to.deep.equal(core.leases.map(({ namespace, name }) => `${namespace} ${name}`));
  });

  it('returns 100 by default, and filters by namespace and prefix', async () => {
    core.leases = Array.from({ length: 150 }, (_, at) => lease('a', `n/${String(at).padStart(3, '0')}`));
    expect((await list()).leases).to.have.length(100);
    expect((await list({ pageSize: 1_000 })).leases).to.have.length(150);
    expect((await list({ namePrefix: 'n/00' })).leases).to.have.length(10);
    expect((await list({ namespace: 'b' })).leases).to.have.length(0);
  });

  it('rejects an oversized page or a malformed token', async () => {
    const ends = { code: 'INVALID_ARGUMENT', reason: 'FIELD_INVALID' };
    expect(await refusalOf({ pageSize: 1_001 })).to.include({ ...ends, field: 'page_size', value: '1001' });
    expect(await refusalOf({ pageToken: 'made up' })).to.include({ ...ends, field: 'page_token' });
  });
});
