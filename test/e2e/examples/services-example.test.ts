import { randomUUID } from 'node:crypto';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { credentials, makeClientConstructor, type ServiceDefinition, type ServiceError, status } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { freePort } from '#support/free-port.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { SnippetFolder } from '#support/snippets.js';

const EXAMPLE = join(ROOT, 'examples/services');
const Teller = makeClientConstructor(loadSync(join(EXAMPLE, 'bank.proto'))['bank.Teller'] as ServiceDefinition, '');
const source = (service: string): string => readFileSync(join(EXAMPLE, `${service}.mjs`), 'utf8');

/** The addresses of a teller and of its ledger. */
type Pair = Readonly<Record<'TELLER' | 'LEDGER', string>>;

describe('the example of two services', () => {
  const deployment = new Deployment({ store: 'postgres', servers: 2, args: ['--default-ttl', '3s'] });
  const children: Child[] = [];
  let faulty: Pair;
  let healthy: Pair;
  let teller: Child;
  let ledger: Child;
  let acknowledged = 0;

  const query = (text: string) => deployment.database.client.query(text);
  const balance = async () => Number((await query('select cents from balances where id = 7')).rows[0].cents);

  async function start(service: string, pair: Pair, folder = EXAMPLE): Promise<Child> {
    const env = { ...pair, HOLDFAST_SERVER: deployment.addresses.join(), DATABASE_URL: deployment.database.url };
    const child = new Child([process.execPath, join(folder, `${service}.mjs`)], { env });
    children.push(child);
    await child.until(service, () => child.stdout.includes('listening') || undefined);
    return child;
  }

  /** Sends a deposit of one cent, and resolves to its error, if any. */
  async function send({ TELLER }: Pair, requestId: string, deadlineMs: number): Promise<ServiceError | undefined> {
    const stub = new Teller(TELLER, credentials.createInsecure(), { 'grpc.use_local_subchannel_pool': 1 });
    const request = { requestId, account: 7, cents: 1 };
    const call = promisify(stub['Deposit']).call(stub, request, { deadline: Date.now() + deadlineMs });
    const [outcome] = await Promise.allSettled([call]);
    stub.close();
    return outcome.status === 'rejected' ? outcome.reason : undefined;
  }

  /** Abandons a deposit at various points. Then sends it in earnest, and retries only what a retry policy would. */
  async function deposit(requestId: string = randomUUID()): Promise<void> {
    for (const deadlineMs of [10, 20, 40, 80, 160]) await send(healthy, requestId, deadlineMs);
    const { error } = await eventually(PATIENCE_MS, 'a deposit', async () => {
      const error = await send(healthy, requestId, PATIENCE_MS);
      return error?.code === status.UNAVAILABLE ? undefined : { error };
    });
    if (error !== undefined) throw error;
    acknowledged += 1;
  }

  /** Signals processes while a deposit is between its read and its write, and lets other deposits overtake it. */
  async function disturb(signal: NodeJS.Signals, ...victims: Pick<Child, 'signal'>[]): Promise<void> {
    const requestId = randomUUID();
    let pending: Promise<unknown> | undefined;
    await query('begin; lock table balances');
    await eventually(PATIENCE_MS, 'the read of the balance', async () => {
      pending ??= send(faulty, requestId, PATIENCE_MS).then(() => {
        pending = undefined;
      });
      return (await query("select from pg_locks where relation = 'balances'::regclass and not granted")).rows[0];
    });
    for (const victim of victims) victim.signal(signal);
    await query('commit');
    await awaitAll([deposit(), deposit()]);
    for (const victim of victims) victim.signal('SIGCONT');
    await pending;
    await deposit(requestId);
  }

  async function startServices(folder?: string): Promise<void> {
    const address = async () => `127.0.0.1:${await freePort()}`;
    faulty = { TELLER: await address(), LEDGER: await address() };
    healthy = { TELLER: await address(), LEDGER: await address() };
    // The first ledger creates the table.
    [teller, ledger] = await awaitAll([start('teller', faulty), start('ledger', faulty, folder)]);
    await awaitAll([start('teller', healthy), start('ledger', healthy, folder)]);
  }

  before(() => deployment.start());
  afterEach(() => awaitAll(children.splice(0).map((child) => child.kill())));
  after(() => deployment.stop());

  it('is the code of its guide, and answers a repeated command alike', async () => {
    const page = 'docs/guides/services.md';
    const [first, second] = blocksOf(page, pageText(page));
    expect(source('teller')).to.include(first.text);
    expect(source('ledger')).to.include(second.text);
    await startServices();
    for (const _ of ['first', 'again']) {
      const command = new Child([process.execPath, join(EXAMPLE, 'deposit.mjs'), 'rent'], { env: healthy });
      expect((await command.result()).stdout).to.equal('balance: 100\n');
    }
  });

  it('counts each deposit once while the teller, the ledger and a server freeze or are killed', async () => {
    await startServices();
    for (const victims of [[teller], [teller, ledger], [deployment.server(1)]]) {
      await disturb('SIGSTOP', ...victims);
      expect(await balance()).to.equal(acknowledged);
    }
    await disturb('SIGKILL', ledger);
    ledger = await start('ledger', faulty);
    await disturb('SIGKILL', teller);
    teller = await start('teller', faulty);
    await disturb('SIGKILL', deployment.server(1));
    expect(await balance()).to.equal(acknowledged);
  });

  it('loses deposits without the guard', async () => {
    const folder = new SnippetFolder();
    deployment.own({ stop: () => folder.remove() });
    cpSync(EXAMPLE, folder.path, { recursive: true });
    writeFileSync(join(folder.path, 'ledger.mjs'), source('ledger').replace(/await fence\(.*/, ''));
    await startServices(folder.path);
    // On a slow machine, a deposit can be cancelled just before the freeze, and then does no harm.
    for (let rounds = 0; rounds < 3; rounds += 1) {
      await disturb('SIGSTOP', teller, ledger);
      if ((await balance()) < acknowledged) break;
    }
    expect(await balance()).to.be.below(acknowledged);
  });
});
