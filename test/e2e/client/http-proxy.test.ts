import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect } from 'chai';
import { type CommandRun, runHoldfast } from '#support/holdfast-command.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

const NONE = { grpc_proxy: '', https_proxy: '', http_proxy: '', no_grpc_proxy: '', no_proxy: '' };

describe('an HTTP proxy in the environment', () => {
  let proxy: Server;
  let server: ServerProcess;
  let asked: string[];

  before(async () => {
    proxy = createServer().on('connect', ({ url = '' }, socket) => {
      asked.push(url);
      socket.end('HTTP/1.1 403 Forbidden\r\n\r\n');
    });
    proxy.listen(0, '127.0.0.1');
    await once(proxy, 'listening');
    server = await startServer();
  });
  beforeEach(() => {
    asked = [];
  });
  after(async () => {
    await server.stop();
    proxy.close();
  });

  async function holdfast(host: string, args: readonly string[], variables: object): Promise<CommandRun> {
    const target = server.address.replace('127.0.0.1', host);
    return runHoldfast(args, { server: target, env: { ...NONE, ...variables } });
  }

  const proxyUrl = (): string => `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;

  for (const host of ['localhost', '127.0.0.1']) {
    it(`is bypassed for ${host}`, async () => {
      for (const command of [['ls'], ['run', 'proxied', '--', 'true'], ['acquire', host, '--ttl', '1s']]) {
        expect(await holdfast(host, command, { https_proxy: proxyUrl() })).to.include({ code: 0 });
      }
      expect(asked).to.deep.equal([]);
    });
  }

  it('is used for other hosts', async () => {
    const { code } = await holdfast('locks.invalid', ['ls', '--connect-timeout', '2s'], { http_proxy: proxyUrl() });
    expect(code).to.equal(69);
    expect(asked).to.include(server.address.replace('127.0.0.1', 'locks.invalid'));
  });
});
