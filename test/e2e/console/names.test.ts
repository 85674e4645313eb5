import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type Client, connect } from '@holdfast/client';
import { shellWord } from '@holdfast/protocol/internal';
import { expect } from 'chai';
import type { Locator, Page } from 'playwright-core';
import { localHoldfastCommand, runHoldfast } from '#support/holdfast-command.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { makeToken } from '../../../server/src/access/tokens.js';
import { rowsOf, useBrowser } from './browser.js';

const [ADMIN, TEAM] = [makeToken('admin'), makeToken('team')];
const catchUp = { withinMs: 3_600_000, since: new Date(0) };
const PHONE = { width: 360, height: 700 };
const IS_TOO_WIDE =
  '[...document.querySelectorAll("html, dialog, :not(.graph) > .scroll")].some((e) => e.scrollWidth > e.clientWidth)';
const fail = (): Promise<never> => Promise.reject(new Error('no answer'));

describe('the console with unusual names, on the embedded store', () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-console-'));
  const [tokens, permissions] = [join(folder, 'tokens'), join(folder, 'permissions')];
  const openPage = useBrowser();
  const clients: Client[] = [];
  let server: ServerProcess;

  before(async () => {
    writeFileSync(tokens, `${ADMIN.line}\n${TEAM.line}\n`);
    writeFileSync(permissions, 'admin acquire,inspect,admin *\nteam inspect team/*\n');
    server = await startServer({
      args: ['--http-listen', '127.0.0.1:0', '--tokens', tokens, '--permissions', permissions],
    });
  });
  afterEach(() => Promise.all(clients.splice(0).map((client) => client.close())));
  after(async () => {
    await server.stop();
    rmSync(folder, { recursive: true });
  });

  async function clientOf(namespace: string, name = 'worker'): Promise<Client> {
    const client = await connect(server.address, { name, namespace, token: ADMIN.token });
    clients.push(client);
    return client;
  }

  async function open(view: string, { token } = ADMIN): Promise<Page> {
    const page = await openPage(`${server.httpUrl}/#/${view}`);
    await page.getByRole('button', { name: 'Access token' }).click();
    await page.getByLabel('Token or JWT').fill(token);
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Change token' }).waitFor();
    return page;
  }

  /** Runs a script in which `holdfast` is this project's command. */
  async function shell(script: string): Promise<string> {
    const { args, program } = localHoldfastCommand();
    const env = { ...process.env, HOLDFAST_SERVER: server.address, HOLDFAST_ACCESS_TOKEN: ADMIN.token };
    const holdfast = `holdfast() { ${[program, ...args].map(shellWord).join(' ')} "$@"; }`;
    return (await promisify(execFile)('sh', ['-c', `${holdfast}\n${script}`], { env })).stdout;
  }

  /** Returns the text as a selection has it. */
  async function copy(locator: Locator): Promise<string> {
    await locator.selectText();
    return await locator.page().evaluate('String(getSelection())');
  }

  for (const [index, name] of ['daily  report', '-cleanup', 'close\u200f1'].entries()) {
    it(`links the finding of the job ${encodeURI(name)}, and its rerun command runs as copied`, async () => {
      const namespace = `night  ${index}`;
      await (await clientOf(namespace)).runScheduled(name, { at: new Date(), catchUp }, fail).catch(String);
      const page = await open('overview');
      const finding = rowsOf(page, 'Findings').filter({ hasText: `night ${index}` });
      const remedy = await copy(finding.locator('[data-head=Remedy] bdi'));
      await finding.getByRole('link').click();
      await rowsOf(page, 'Ticks').getByText('Rerun command').click();
      const command = await copy(rowsOf(page, 'Ticks').locator('pre'));
      expect(remedy).to.include(command);
      const doctor = await runHoldfast(['doctor', '--access-token', ADMIN.token], { server: server.address });
      expect(doctor.stdout).to.include(command);
      expect(await shell(command.replace('COMMAND', 'printenv HOLDFAST_NAME'))).to.equal(`${name}\n`);
      await rowsOf(page, 'Ticks').getByText('done', { exact: true }).waitFor();
      expect(await page.getByText('Rerun command').count()).to.equal(0);
    });
  }

  it('names the namespace of a key in the dialog, as the command line does in its remedy', async () => {
    for (const namespace of ['shop', 'wages'])
      await (await clientOf(namespace)).once('payments/1', {}, fail).catch(String);
    const page = await open('idempotency?prefix=payments');
    const rows = rowsOf(page, 'Unfinished records');
    await rows.filter({ hasText: 'wages' }).getByRole('button').click();
    expect(await page.getByRole('dialog').innerText()).to.include('whether payments/1 in namespace wages took effect');
    const refusal = await shell('holdfast once payments/1 --namespace shop -- true 2>&1 || true');
    await shell(/holdfast intents settle .*RESULT/.exec(refusal)?.[0] ?? 'false');
    await rows.filter({ hasText: 'shop' }).waitFor({ state: 'detached' });
    expect(await rows.count()).to.equal(1);
  });

  it('lists a crashed tick as a job and a time, apart from other keys', async () => {
    const client = await clientOf('crashes');
    for (const key of ['order/1', 'holdfast-job/a%40b@8199999999999']) await client.once(key, {}, fail).catch(String);
    const page = await open('idempotency?namespace=crashes');
    expect(await rowsOf(page, 'Ticks').innerText()).to.match(/^a@b\s+1\/15\/2027, 8:00:00\sAM UTC/);
    expect(await rowsOf(page, 'Unfinished records').innerText()).to.match(/^order\/1/);
    await rowsOf(page, 'Ticks').getByRole('link').click();
    await page.getByRole('heading', { name: 'Job a@b' }).waitFor();
  });

  it('names every lock of a lease before a revocation, and fits a phone', async () => {
    const name = 'W'.repeat(23);
    await (await clientOf(name, name)).acquire([name, 'stock']);
    const page = await open(`locks?namespace=${name}`);
    await page.setViewportSize(PHONE);
    await page.getByRole('link', { name }).waitFor();
    expect(await page.evaluate(IS_TOO_WIDE), 'the listing').to.equal(false);
    await page.getByRole('link', { name }).click();
    await page.getByRole('button', { name: 'Revoke…' }).click();
    await page.getByText('Its other names: stock').waitFor();
    expect(await page.getByRole('dialog').innerText()).to.include(`in namespace ${name}`);
    expect(await page.evaluate(IS_TOO_WIDE), 'the lock').to.equal(false);
  });

  it('draws a box that is as wide as a Japanese name', async () => {
    // 𠮷 has two code units, so a width by length would be wrong even on a machine without a Japanese font.
    await (await clientOf('default')).acquire('door');
    (await clientOf('default', '請求書を作成するサービスの𠮷田𠮷川'))
      .acquire('door', { waitMs: 100_000 })
      .catch(String);
    const node = (await open('waits')).locator('.node', { hasText: '請求書' });
    const [box, text] = [await node.locator('rect').boundingBox(), await node.locator('text').boundingBox()];
    expect((box?.width ?? 0) - (text?.width ?? 0)).to.be.within(20, 30);
  });

  it('returns from a lock to the page that it was opened from', async () => {
    const client = await clientOf('pages');
    await Promise.all(Array.from({ length: 201 }, (_, index) => client.acquire(`lock/${1_000 + index}`)));
    const page = await open('locks?namespace=pages');
    for (const first of ['lock/1000', 'lock/1100']) {
      await page.getByRole('link', { name: first }).waitFor();
      await page.getByRole('button', { name: 'Next' }).click();
    }
    await page.getByRole('link', { name: 'lock/1200' }).click();
    await page.getByText('Held by worker').waitFor();
    await page.goBack();
    await page.getByRole('link', { name: 'lock/1200' }).waitFor();
    await page.getByText('Page 3').waitFor();
  });

  it('makes no failing request for the health of its store', async () => {
    const page = await open('locks');
    const failures: string[] = [];
    page.on('response', (response) => response.status() >= 400 && failures.push(response.url()));
    await page.getByRole('link', { name: 'Health' }).click();
    await page.getByText('This server uses the embedded store.').waitFor();
    expect(failures).to.deep.equal([]);
  });

  it('clears the findings together with the locks when its token is withdrawn', async () => {
    await (await clientOf('team')).once('secret/1', {}, fail).catch(String);
    const page = await open('overview', TEAM);
    await page.getByText('key secret/1').waitFor();
    await page.route('**/Diagnose', () => undefined);
    writeFileSync(tokens, ADMIN.line);
    await page.getByText('Sign in required').first().waitFor();
    expect(await page.innerText('main')).not.to.include('secret');
  });
});
