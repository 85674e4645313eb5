import { createHash } from 'node:crypto';
import { credentials, Metadata, type ServiceError, status } from '@grpc/grpc-js';
import {
  type BatchCall,
  type BatchResponse,
  type BeginResponse,
  type CompleteResponse,
  type GetResponse,
  IdempotencyServiceClient,
  type IntentAttempt,
  Intent_State as IntentState,
  type ListResponse,
  type SettleResponse,
  Status,
} from '@holdfast/protocol';
import { expect } from 'chai';
import { LEASE_ID, ScriptedCore } from '#support/wire/scripted-core.js';
import { type Served, serve } from '#support/wire/served.js';
import { detailsOf } from '#support/wire/wire-client.js';
import { authenticator } from '../../../server/src/access/identity.js';
import { tokenHash } from '../../../server/src/access/tokens.js';
import { resourceKey } from '../../../server/src/core/names.js';
import type { HolderDetails, HoldersAnswer } from '../../../server/src/core/ports/inspection.js';
import type { Intent } from '../../../server/src/idempotency/intent.js';
import { begin, finish, settle } from '../../../server/src/idempotency/intent-rules.js';
import { type IntentStore, IntentsUnavailableError } from '../../../server/src/idempotency/intent-store.js';

/** An intent store with one in-memory record. */
class OneIntent implements IntentStore {
  readonly keepMs = 60_000;
  readonly jobs = {} as IntentStore['jobs'];
  known: Intent | undefined;
  isDown = false;

  async find(): Promise<Intent | undefined> {
    if (this.isDown) throw new IntentsUnavailableError('it is away');
    return this.known;
  }

  async begin(...[attempt, beginning]: Parameters<IntentStore['begin']>) {
    const { answer: state, next } = begin(this.known, attempt, beginning, 1_790_000_000_123);
    if (next !== undefined) this.known = next.intent;
    return { state, intent: this.known as Intent };
  }

  async finish(...[attempt, outcome]: Parameters<IntentStore['finish']>) {
    const { answer, next } = finish(this.known, attempt, outcome, 1_790_000_000_456);
    if (next !== undefined) this.known = next.intent;
    return answer;
  }

  async settle(...[attempt, outcome]: Parameters<IntentStore['settle']>) {
    const before = this.known;
    const { answer: settled, next } = settle(this.known, attempt, outcome, 0);
    if (next !== undefined) this.known = next.intent;
    return { settled, before };
  }

  async insert(intent: Intent) {
    const existing = this.known;
    this.known ??= intent;
    return existing === undefined ? ('imported' as const) : { existing };
  }

  async list() {
    return { intents: this.known ? [this.known] : [], next: undefined };
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}

type Call<Response> = (done: (error: ServiceError | null, response: Response) => void) => unknown;

function answered<Response>(call: Call<Response>): Promise<Response> {
  return new Promise((resolve, reject) =>
    call((error, response) => (error === null ? resolve(response) : reject(error))),
  );
}

async function refusal<Response>(call: Call<Response>): Promise<Readonly<Record<string, string | undefined>>> {
  const error = await answered(call).then(
    () => expect.fail('not refused'),
    (reason: ServiceError) => reason,
  );
  const [bytes] = error.metadata.get('grpc-status-details-bin');
  const { infos } = detailsOf(Status.decode(bytes as Buffer));
  return { ...infos[0]?.metadata, reason: infos[0]?.reason, code: status[error.code] };
}

describe('IdempotencyService', () => {
  const attempt: IntentAttempt = { namespace: '', key: 'invoice 7', leaseId: LEASE_ID, token: 7n };
  const beginning = { fingerprint: 'f', clientName: 'c', takeOver: false };
  let core: ScriptedCore;
  let store: OneIntent;
  let stored: HoldersAnswer;
  const inspection = { holders: async (keys: readonly unknown[]) => keys.map(() => stored) };
  let served: Served;
  let client: IdempotencyServiceClient;

  const hold = (token: bigint, name = 'intent:invoice 7', identity = ''): void => {
    const sessionState = 'attached' as const;
    const times = { grantedAtWallMs: 0, ttlMs: 30_000, remainingMs: 20_000, waiters: 0 };
    const session = { clientName: 'c', identity, sessionId: 's' as never, sessionState };
    core.leases = [{ namespace: 'default', name, leaseId: LEASE_ID, token, ...session, ...times }];
  };

  async function start(intents?: IntentStore | string, access = {}): Promise<void> {
    core = new ScriptedCore();
    served = await serve(core, {}, undefined, { ...access, inspection, ...(intents !== undefined && { intents }) });
    client = new IdempotencyServiceClient(served.target, credentials.createInsecure());
  }

  beforeEach(() => {
    store = new OneIntent();
    stored = { kind: 'known', holders: [] };
  });
  afterEach(async () => {
    client.close();
    await served.stop();
    expect(served.defects).to.deep.equal([]);
  });

  const beginIt = (changes: Partial<IntentAttempt> = {}): Call<BeginResponse> => {
    return (done) => client.begin({ attempt: { ...attempt, ...changes }, ...beginning }, done);
  };

  it('begins an attempt that holds its key’s lease, and records the outcome', async () => {
    await start(store);
    hold(7n);
    const { intent } = await answered(beginIt());
    expect(intent).to.deep.include({ namespace: 'default', key: 'invoice 7', state: IntentState.STATE_NEW, token: 7n });
    expect(intent?.begunAt).to.deep.equal({ seconds: 1_790_000_000n, nanos: 123_000_000 });
    const result = { result: { $case: 'json', value: '{"a":1}' } } as const;
    const complete: Call<CompleteResponse> = (done) => client.complete({ attempt, result }, done);
    expect(await answered(complete)).to.deep.equal({ recorded: true });
    const found = await answered<GetResponse>((done) => client.get({ namespace: 'default', key: 'invoice 7' }, done));
    expect(found.intent).to.deep.include({ state: IntentState.STATE_DONE, result });
    const all = { namespace: '', keyPrefix: '', unfinished: false, pageSize: 0, pageToken: '' };
    const listed = await answered<ListResponse>((done) => client.list(all, done));
    expect(listed.intents[0]).to.deep.include({ key: 'invoice 7', result: undefined });
  });

  it('refuses Begin and Settle without the key’s lease (S7)', async () => {
    await start(store);
    const lost = { code: 'FAILED_PRECONDITION', reason: 'LEASE_LOST' };
    expect(await refusal(beginIt())).to.include(lost);
    hold(8n);
    expect(await refusal(beginIt())).to.include(lost);
    hold(7n, 'intent:other');
    expect(await refusal(beginIt())).to.include(lost);
    const notDone: Call<SettleResponse> = (done) =>
      client.settle({ attempt, clientName: '', outcome: { $case: 'notDone', value: {} } }, done);
    expect(await refusal(notDone)).to.include(lost);
    expect(store.known).to.equal(undefined);
  });

  it('checks the lease of another server in the store, and fails if the store cannot tell', async () => {
    await start(store);
    const heldWith = (token: bigint, details?: object): HoldersAnswer => {
      const record = {
        resource: resourceKey('default', 'intent:invoice 7'),
        slot: undefined,
        hashes: [],
        remainingMs: 1,
      };
      return { kind: 'known', holders: [{ ...record, mode: 'exclusive', token, details: details as HolderDetails }] };
    };
    for (stored of [heldWith(8n), heldWith(7n, { leaseId: 'another' }), heldWith(7n, { sessionId: '' })]) {
      expect(await refusal(beginIt())).to.include({ reason: 'LEASE_LOST' });
    }
    stored = heldWith(7n);
    expect((await answered(beginIt())).intent?.state).to.equal(IntentState.STATE_NEW);
    stored = { kind: 'unknown', message: 'no quorum' };
    expect(await refusal(beginIt())).to.include({ reason: 'STORE_UNAVAILABLE' });
    expect(await refusal((done) => client.get(attempt, done))).to.include({ reason: 'STORE_UNAVAILABLE' });
    expect(await answered((done) => client.export({ pageToken: '' }, done))).to.nested.include({
      'intents[0].state': IntentState.STATE_UNKNOWN,
    });
  });

  it('uses a hashed lease name for a long key', async () => {
    await start(store);
    const key = 'x'.repeat(256);
    hold(7n, `intent:${key}`);
    expect(await refusal(beginIt({ key }))).to.include({ reason: 'LEASE_LOST' });
    hold(7n, `intent:${createHash('sha256').update(key).digest('hex')}`);
    expect((await answered(beginIt({ key }))).intent?.state).to.equal(IntentState.STATE_NEW);
  });

  it('accepts an attempt only from the identity that holds its lease', async () => {
    const tokens = new Map([
      [tokenHash('one'), 'one'],
      [tokenHash('two'), 'two'],
    ]);
    await start(store, { authenticate: authenticator({ tokens: () => tokens, certificate: false }) });
    hold(7n, 'intent:invoice 7', 'one');
    const as = (token: string): Call<BeginResponse> => {
      const metadata = new Metadata();
      metadata.set('authorization', `Bearer ${token}`);
      return (done) => client.begin({ attempt, ...beginning }, metadata, done);
    };
    expect(await refusal(beginIt())).to.include({ code: 'UNAUTHENTICATED' });
    expect(await refusal(as('two'))).to.include({ reason: 'LEASE_LOST' });
    expect((await answered(as('one'))).intent?.state).to.equal(IntentState.STATE_NEW);
  });

  it('names the invalid field', async () => {
    await start(store);
    hold(7n);
    const field = async (call: Call<unknown>): Promise<string | undefined> => {
      const { reason, field: name } = await refusal(call);
      return reason === 'FIELD_INVALID' ? name : reason;
    };
    const complete = (value: string): Call<unknown> => {
      return (done) => client.complete({ attempt, result: { result: { $case: 'json', value } } }, done);
    };
    expect(await field(beginIt({ key: '' }))).to.equal('attempt.key');
    expect(await field(beginIt({ key: 'ä'.repeat(129) }))).to.equal('attempt.key');
    expect(await field(beginIt({ key: 'a\nb' }))).to.equal('attempt.key');
    expect(await field(beginIt({ leaseId: 'x' }))).to.equal('attempt.lease_id');
    expect(await field(beginIt({ token: 0n }))).to.equal('attempt.token');
    expect(
      await field((done) => client.begin({ attempt, ...beginning, fingerprint: 'x'.repeat(2_049) }, done)),
    ).to.equal('fingerprint');
    for (const keyPrefix of ['a\0', 'x'.repeat(3_000)]) {
      const query = { namespace: '', keyPrefix, unfinished: false, pageSize: 0, pageToken: '' };
      expect(await field((done) => client.list(query, done))).to.equal('key_prefix');
    }
    expect(await field(complete('{'))).to.equal('result.json');
    expect(await field(complete(`"${'x'.repeat(61_440)}"`))).to.equal('result.json');
    expect(await field((done) => client.settle({ attempt, clientName: '' }, done))).to.equal('outcome');
  });

  it('answers the calls of a batch independently', async () => {
    await start(store);
    hold(7n);
    const begin = { $case: 'begin', value: { attempt, ...beginning } } as const;
    const late = { $case: 'begin', value: { attempt: { ...attempt, token: 6n }, ...beginning } } as const;
    const get = { $case: 'get', value: { namespace: '', key: 'invoice 7' } } as const;
    const ask = (calls: BatchCall[]): Call<BatchResponse> => {
      return (done) => client.batch({ calls }, done);
    };
    const { answers } = await answered(ask([{ call: late }, { call: begin }, {}]));
    expect(answers.map(({ answer }) => answer?.$case)).to.deep.equal(['failed', 'begin', 'failed']);
    const [failed] = answers;
    const { infos } = detailsOf(failed?.answer?.$case === 'failed' ? failed.answer.value : Status.create());
    expect(infos[0]?.reason).to.equal('LEASE_LOST');
    const most = await answered(ask(Array.from({ length: 50 }, () => ({ call: get }))));
    expect(most.answers).to.have.length(50);
    expect(await refusal(ask(Array.from({ length: 51 }, () => ({ call: get }))))).to.include({ field: 'calls' });
  });

  it('reports a missing or unavailable intent store', async () => {
    await start('leases are in Redis');
    expect(await refusal(beginIt())).to.include({ code: 'UNIMPLEMENTED', reason: 'INTENTS_NOT_KEPT' });
    client.close();
    await served.stop();
    await start(store);
    store.isDown = true;
    const find: Call<GetResponse> = (done) => client.get({ namespace: '', key: 'a' }, done);
    expect(await refusal(find)).to.include({ code: 'UNAVAILABLE', reason: 'STORE_UNAVAILABLE' });
  });
});
