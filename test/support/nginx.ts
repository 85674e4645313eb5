import { existsSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Child } from './child.js';
import { eventually, PATIENCE_MS } from './deadline.js';
import { freePort } from './free-port.js';
import { requireTools } from './tools.js';

export interface Nginx {
  readonly address: string;
  readonly httpUrl: string;
  stop(): Promise<void>;
}

/**
 * Starts nginx as a load balancer that sends each gRPC call or HTTP request to the next upstream server. In place of
 * the gRPC addresses, it takes settings for its `http` block in which `LISTEN` stands for its own address.
 */
export async function startNginx(
  upstreams: readonly string[] | string,
  httpUrls: readonly string[] = [],
): Promise<Nginx> {
  requireTools('nginx');
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-nginx-'));
  const address = `127.0.0.1:${await freePort()}`;
  const httpAddress = `127.0.0.1:${await freePort()}`;
  const http = httpUrls.length === 0 ? '' : httpBalancer(httpAddress, httpUrls);
  await writeFile(join(directory, 'nginx.conf'), configuration(address, upstreams, http));
  const args = ['-p', directory, '-c', 'nginx.conf', '-e', 'stderr'];
  const child = new Child(['nginx', ...args], { stdio: ['ignore', 'ignore', 'inherit'] });
  // nginx writes its pid file after it has bound its port.
  await eventually(PATIENCE_MS, 'nginx to listen', () => existsSync(join(directory, 'nginx.pid')) || undefined);
  return {
    address,
    httpUrl: `http://${httpAddress}`,
    async stop() {
      await child.kill();
      await rm(directory, { recursive: true });
    },
  };
}

function grpcBalancer(address: string, upstreams: readonly string[]): string {
  return `
    upstream holdfast { ${upstreams.map((server) => `server ${server} fail_timeout=1s;`).join(' ')} }
    server {
      listen ${address} http2;
      client_max_body_size 0;
      client_body_timeout 1h;
      grpc_read_timeout 1h;
      location / { grpc_pass grpc://holdfast; }
    }`;
}

function httpBalancer(address: string, urls: readonly string[]): string {
  return `
    upstream holdfast-http { ${urls.map((url) => `server ${new URL(url).host} fail_timeout=1s;`).join(' ')} }
    server {
      listen ${address};
      client_body_buffer_size 1m;
      location / {
        proxy_pass http://holdfast-http;
        proxy_http_version 1.1;
        proxy_set_header Host $host;
      }
    }`;
}

function configuration(address: string, upstreams: readonly string[] | string, http: string): string {
  const grpc = typeof upstreams === 'string' ? upstreams.replace('LISTEN', address) : grpcBalancer(address, upstreams);
  return `
    daemon off;
    master_process off;
    pid nginx.pid;
    error_log stderr crit;
    events { worker_connections 4096; }
    http {
      access_log off;
      ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((kind) => `${kind}_temp_path ${kind};`).join(' ')}
      ${grpc}
      ${http}
    }`;
}
