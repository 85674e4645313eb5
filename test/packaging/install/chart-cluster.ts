import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { eventually } from '#support/deadline.js';
import { freePort } from '#support/free-port.js';
import { ROOT } from '#support/project-root.js';
import { runIn } from './support/dist.js';

/** A Kubernetes control plane on loopback. Its controllers create pods, but no node runs them. */
export class Cluster {
  readonly #authority = new CertificateAuthority();
  readonly #processes: ChildProcess[] = [];
  #env: NodeJS.ProcessEnv = {};

  /** Commands run in `folder`, and find the programs in its `bin` first. */
  constructor(readonly folder: string) {}

  async start(): Promise<void> {
    const tools = [
      await runIn(ROOT, 'scripts/tools/conda-tools', 'kubernetes'),
      await runIn(ROOT, 'scripts/tools/conda-tools', 'helm'),
    ];
    const kubeconfig = join(this.folder, 'kubeconfig');
    mkdirSync(join(this.folder, 'bin'));
    const path = [join(this.folder, 'bin'), ...tools, process.env['PATH']].join(':');
    this.#env = { PATH: path, HOME: this.folder, KUBECONFIG: kubeconfig };

    const [etcd, peers, port] = [`http://127.0.0.1:${await freePort()}`, await freePort(), await freePort()];
    const { cert, key } = this.#authority.issue('kubernetes');
    writeFileSync(join(this.folder, 'users.csv'), 'secret,admin,1,system:masters\n');
    this.#spawn('etcd', {
      'listen-client-urls': etcd,
      'advertise-client-urls': etcd,
      'listen-peer-urls': `http://127.0.0.1:${peers}`,
    });
    this.#spawn('kube-apiserver', {
      'etcd-servers': etcd,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'endpoint-reconciler-type': 'none',
      'secure-port': port,
      'tls-cert-file': cert,
      'tls-private-key-file': key,
      'token-auth-file': 'users.csv',
      'service-account-issuer': 'test',
      'service-account-key-file': cert,
      'service-account-signing-key-file': key,
    });
    await this.shell(`
      kubectl config set-cluster test --server https://127.0.0.1:${port} --certificate-authority ${this.#authority.file}
      kubectl config set-credentials test --token secret
      kubectl config set-context test --cluster test --user test
      kubectl config use-context test`);
    await eventually(180_000, 'the API server', () => this.get('namespace', 'default').catch(() => undefined));
    this.#spawn('kube-controller-manager', {
      kubeconfig,
      controllers: 'statefulset,serviceaccount,disruption',
      'leader-elect': false,
      'secure-port': 0,
    });
    await this.run('kubectl', 'wait', '--for=create', 'serviceaccount/default', '--timeout=120s');
  }

  /** Runs a program to its end and returns its output. Rejects if it fails. */
  async run(program: string, ...args: readonly string[]): Promise<string> {
    const options = { cwd: this.folder, env: this.#env, maxBuffer: 2 ** 26, timeout: 300_000 };
    return (await promisify(execFile)(program, args, options)).stdout.trim();
  }

  shell(script: string): Promise<string> {
    return this.run('bash', '-euc', script);
  }

  /** Returns the result of `kubectl get`. */
  async get(...args: readonly string[]) {
    return JSON.parse(await this.run('kubectl', 'get', '--output=json', ...args));
  }

  async readSecret(namespace: string, name: string): Promise<Readonly<Record<string, string>>> {
    const { data } = await this.get('-n', namespace, 'secret', name);
    return Object.fromEntries(Object.keys(data).map((key) => [key, Buffer.from(data[key], 'base64').toString()]));
  }

  /** Reports a pod's state, as its node would. */
  async setStatus(namespace: string, pod: string, phase: string, isReady = false): Promise<void> {
    const status = {
      phase,
      conditions: [{ type: 'Ready', status: isReady ? 'True' : 'False', lastTransitionTime: new Date() }],
    };
    await this.run(
      'kubectl',
      '-n',
      namespace,
      'patch',
      'pod',
      pod,
      '--subresource=status',
      '-p',
      JSON.stringify({ status }),
    );
  }

  async stop(): Promise<void> {
    for (const child of this.#processes.splice(0).reverse()) if (child.kill('SIGKILL')) await once(child, 'exit');
    this.#authority.remove();
  }

  #spawn(program: string, flags: Readonly<Record<string, unknown>>): void {
    const args = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`);
    this.#processes.push(spawn(program, args, { cwd: this.folder, env: this.#env, stdio: 'ignore' }));
  }
}
