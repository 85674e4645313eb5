import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { CertificateAuthority } from './certificate-authority.js';
import { eventually, PATIENCE_MS } from './deadline.js';
import { runServer, type ServerProcess } from './server-process.js';

interface RequestOptions {
  readonly body?: string | Buffer;
  readonly type?: string;
  readonly signal?: AbortSignal | undefined;
}

/** The certificates and the access token for servers behind a proxy, with the names that the proxies' settings use. */
export class ProxyTls {
  readonly authority = new CertificateAuthority();
  readonly serverFlags: readonly string[];
  readonly clientOptions: { readonly token: string; readonly tls: { readonly ca: string } };

  private constructor(token: string, tokensLine: string) {
    const { cert, key } = this.authority.issue('holdfast', { names: 'DNS:holdfast,IP:127.0.0.1' });
    const proxy = this.authority.issue('proxy').pem;
    const files = { 'proxy.pem': proxy.cert, 'proxy.key': proxy.key, tokens: tokensLine };
    for (const [name, content] of Object.entries(files)) writeFileSync(this.authority.path(name), content);
    const tokens = this.authority.path('tokens');
    this.serverFlags = ['--tls-cert', cert, '--tls-key', key, '--tokens', tokens, '--http-listen', '127.0.0.1:0'];
    this.clientOptions = { token, tls: { ca: this.authority.pem } };
  }

  static async create(): Promise<ProxyTls> {
    const { stdout, stderr } = await runServer({ args: ['token', 'invoicer'] });
    return new ProxyTls(stderr.trim(), stdout);
  }

  /** Points a proxy's settings at these files. */
  withPaths(settings: string): string {
    return settings.replaceAll('/etc/holdfast', this.authority.path(''));
  }

  /** Sends a GET, or a POST if there is a body. `fetch` cannot be given a certificate authority. */
  async request(url: string, options: RequestOptions = {}): Promise<{ status: number; body: string }> {
    const { body, type = 'application/json', signal } = options;
    const headers = { authorization: `Bearer ${this.clientOptions.token}`, 'content-type': type };
    const sent = request(url, { method: body ? 'POST' : 'GET', headers, signal, ca: this.authority.pem, agent: false });
    // An error after the response has begun also ends the response.
    const [response] = await once(sent.on('error', () => undefined).end(body), 'response');
    return { status: response.statusCode, body: await text(response) };
  }

  async ready(url: string): Promise<void> {
    const status = async () => (await this.request(`${url}/readyz`).catch(() => undefined))?.status;
    await eventually(PATIENCE_MS, `${url} to be ready`, async () => (await status()) === 200 || undefined);
  }

  /** Resolves to the number of acquires that a server has answered. */
  async acquiresAt(server: ServerProcess): Promise<number> {
    const { body } = await this.request(server.metricsUrl ?? '');
    return [...body.matchAll(/^holdfast_acquires_total\S* (\d+)$/gm)].reduce(
      (sum, [, count]) => sum + Number(count),
      0,
    );
  }
}
