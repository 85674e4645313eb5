import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { ROOT } from '#support/project-root.js';
import { requireTools } from '#support/tools.js';
import { VERSION } from '../../../client/src/version.js';
import { artifact, DIST, runIn, suiteFolder } from './support/dist.js';

const HOST = 'https://127.0.0.1';
const RELEASE = { repository: `${HOST}/example/holdfast`, registry: '127.0.0.1/example' };
const DESTINATIONS = {
  NPM_URL: HOST,
  PYPI_URL: HOST,
  PYPI_UPLOAD_URL: `${HOST}/legacy/`,
  ACTIONS_ID_TOKEN_REQUEST_URL: `${HOST}/identity?api-version=2.0`,
};
const CREDENTIALS = {
  GITHUB_ACTIONS: 'true',
  ACTIONS_ID_TOKEN_REQUEST_TOKEN: 'request-token',
  GH_TOKEN: 'github-token',
  GH_HOST: '127.0.0.1',
  GH_ENTERPRISE_TOKEN: 'github-token',
  REGISTRY_USER: 'robot',
  REGISTRY_PASSWORD: 'registry-password',
};
const TRUST = ['SSL_CERT_FILE', 'NODE_EXTRA_CA_CERTS', 'CURL_CA_BUNDLE', 'REQUESTS_CA_BUNDLE', 'GIT_SSL_CAINFO'];
/** Keeps the tools from reading this machine's settings, and from looking for updates or checksums elsewhere. */
const OFFLINE = [
  'npm_config_globalconfig=/dev/null',
  `npm_config_registry=${HOST}`,
  'npm_config_update_notifier=false',
  'PIP_CONFIG_FILE=/dev/null',
  'GIT_CONFIG_NOSYSTEM=1',
  'GH_NO_UPDATE_NOTIFIER=1',
  'GOPROXY=off',
  'GONOPROXY=127.0.0.1',
  'GOTOOLCHAIN=local',
  'GOSUMDB=off',
];
const PACKAGES = ['protocol', 'client', 'server', 'testing'];
const GO_MODULE = '127.0.0.1/example/holdfast/sdks/go';
const GO_DRIVER = `${GO_MODULE}/grpcdriver`;
const GO_PROGRAM = `package main

import (
	"fmt"

	"${GO_MODULE}"
	"${GO_DRIVER}"
)

func main() {
	client, err := grpcdriver.New(holdfast.Config{Servers: []string{"127.0.0.1:7420"}})
	fmt.Printf("%T %v", client, err)
	client.Close()
}
`;

// Each test continues from the state that the previous one left.
describe('scripts/releases/publish, in a network that has only loopback', function () {
  this.timeout(600_000);
  const folder = suiteFolder();
  const checkout = join(folder, 'checkout');
  let authority: CertificateAuthority;
  let registries: ChildProcess;
  let path: string;
  let goCache: string;

  /** Runs a program in the rehearsal's network, without this machine's variables and settings. */
  function inside(cwd: string, ...command: readonly string[]): Promise<string> {
    const variables = [`PATH=${path}`, `HOME=${folder}`, ...TRUST.map((name) => `${name}=${authority.file}`)];
    variables.push(`npm_config_cafile=${authority.file}`, `GOCACHE=${goCache}`);
    const network = `--net=/proc/${registries.pid}/ns/net`;
    return runIn(cwd, 'nsenter', network, 'env', '-i', ...variables, ...OFFLINE, ...command);
  }

  /** Runs the script while the registries refuse some requests. Returns its last line or error, and its uploads. */
  async function publish(refused = '', changes = {}): Promise<{ result: string; uploads: string }> {
    for (const url of [...Object.values(DESTINATIONS), RELEASE.repository, `https://${RELEASE.registry}`]) {
      expect(new URL(url).hostname, 'a destination of the rehearsal').to.equal('127.0.0.1');
    }
    writeFileSync(join(folder, 'refuse'), refused);
    writeFileSync(join(folder, 'uploads'), '');
    const variables = Object.entries({ ...DESTINATIONS, ...CREDENTIALS, ...changes }).map((pair) => pair.join('='));
    const result = await inside(checkout, ...variables, 'scripts/releases/publish').then(
      (output) => output.split('\n').at(-1) ?? '',
      (error: { stderr: string }) => `failed: ${error.stderr}`,
    );
    writeFileSync(join(folder, 'refuse'), '');
    return { result, uploads: readFileSync(join(folder, 'uploads'), 'utf8') };
  }

  async function expectRefusal(reason: string, refused = '', changes = {}): Promise<void> {
    const { result, uploads } = await publish(refused, changes);
    expect(result).to.include(`not published: ${reason}`);
    expect(uploads).to.equal('');
  }

  /** Changes a file of the release for the time of a check. */
  async function withChanged(name: string, change: string, check: () => Promise<void>): Promise<void> {
    const release = join(checkout, 'build/release');
    await runIn(release, 'sh', '-ec', change, 'sh', name);
    await check();
    for (const file of [name, 'SHA256SUMS']) cpSync(join(DIST, file), join(release, file));
  }

  const publishByHand = (target: string): Promise<string> =>
    inside(folder, 'npm', 'publish', `--registry=${HOST}/`, '--//127.0.0.1/:_authToken=maintainer-token', target);

  before(async () => {
    requireTools('docker-registry', 'ip');
    path = `${await runIn(ROOT, 'scripts/tools/release-tools', 'gh', 'jq', 'skopeo')}:${process.env['PATH']}`;
    path = `${await runIn(ROOT, 'scripts/tools/go-toolchain')}:${path}`;
    goCache = await runIn(ROOT, 'env', `PATH=${path}`, 'go', 'env', 'GOCACHE');
    writeFileSync(join(folder, 'package.json'), '{}');
    await runIn(folder, 'npm', 'install', '--ignore-scripts', '--no-audit', 'verdaccio@6.10.4');
    await runIn(folder, 'python3', '-m', 'venv', 'venv');
    await runIn(folder, 'venv/bin/pip', 'install', 'pypiserver==2.4.3');

    for (const part of ['scripts', 'sdks/go', 'package.json']) {
      cpSync(join(ROOT, part), join(checkout, part), { recursive: true });
    }
    writeFileSync(join(checkout, 'release.json'), JSON.stringify(RELEASE));
    const commit = 'git init && git add . && git -c user.name=test -c user.email=test@test.invalid commit -m release';
    await runIn(
      checkout,
      'sh',
      '-ec',
      `${commit} && git tag v${VERSION} && git clone --bare . ../git/example/holdfast.git`,
    );
    cpSync(DIST, join(checkout, 'build/release'), { recursive: true });
    symlinkSync(join(ROOT, 'build/release-tools'), join(checkout, 'build/release-tools'));

    // twine refuses an authority without this extension.
    authority = new CertificateAuthority('test authority', '-addext', 'keyUsage=critical,keyCertSign');
    const { cert, key } = authority.issue('registries');
    writeFileSync(join(folder, 'refuse'), '');
    const main = [import.meta.resolve('tsx'), join(import.meta.dirname, 'support/registries-main.ts'), cert, key];
    const isolated = [
      '--net',
      '--pid',
      '--kill-child',
      'sh',
      '-ec',
      'ip link set lo up; exec node --import "$@"',
      'sh',
    ];
    const child = spawn('setpriv', ['--pdeathsig=KILL', 'unshare', ...isolated, ...main], {
      cwd: folder,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    registries = child;
    await once(child.stdout, 'data');
    expect(await inside(folder, 'ip', '-oneline', 'link', 'show', 'up')).to.match(/^1: lo: [^\n]*$/);
  });
  after(async () => {
    if (registries?.kill('SIGKILL')) await once(registries, 'close');
    authority?.remove();
  });

  it('has no default destination', async () => {
    for (const name of Object.keys(DESTINATIONS)) await expectRefusal(`${name} is not set`, '', { [name]: '' });
  });

  it('uploads nothing until the npm packages have been published once by hand', async () => {
    await expectRefusal('npm has no @holdfast/protocol yet');
    // One package as in the first release, and the others as in every later one.
    await publishByHand(artifact('holdfast-protocol-*.tgz'));
    for (const name of PACKAGES.slice(1)) {
      mkdirSync(join(folder, name));
      writeFileSync(
        join(folder, name, 'package.json'),
        JSON.stringify({ name: `@holdfast/${name}`, version: '0.0.1' }),
      );
      await publishByHand(`./${name}`);
    }
  });

  it('uploads nothing if a file is damaged, rejected or already published with other content', async () => {
    const replace = 'echo other >"$1"';
    const sum = `${replace}; sha256sum holdfast* openapi.json >SHA256SUMS`;
    const wheel = `holdfast_client-${VERSION}-py3-none-any.whl`;
    await withChanged(wheel, replace, () => expectRefusal('the files in build/release differ'));
    await withChanged(wheel, sum, () => expectRefusal('twine rejects'));
    await withChanged(`holdfast-protocol-${VERSION}.tgz`, sum, () => expectRefusal('npm has another'));
  });

  it('uploads nothing if a destination refuses the workflow', async () => {
    await expectRefusal('npm does not trust', 'exchange.*testing');
    await expectRefusal('PyPI does not trust', 'mint-token');
    await expectRefusal('cannot log in', '', { REGISTRY_PASSWORD: 'wrong' });
    // gh looks a release up through two APIs at once, which word the refusal differently.
    const { result, uploads } = await publish(' /api/');
    expect(result).to.match(/not published: .*\b403\b/);
    expect(uploads).to.equal('');
  });

  it('continues after failed uploads, and repeats none that is complete', async () => {
    const first = await publish('(POST|PUT) /v2/example/charts');
    expect(first.uploads.match(/^PUT \/@holdfast.*/gm), first.result).to.have.length(3);
    expect(first.uploads.match(/legacy/g), first.result).to.have.length(2);
    expect(first.uploads, first.result).to.include(`PUT /v2/example/holdfast/manifests/${VERSION}`);
    expect(first.result).to.match(/^failed/);

    const second = await publish('POST .*name=openapi');
    expect(second.uploads, second.result).to.include('/charts/').and.include('git-receive-pack').and.include('assets');
    expect(second.uploads).not.to.match(/@holdfast|legacy|v2\/example\/holdfast|PATCH \/api/);
    expect(second.result).to.match(/^failed/);

    const third = await publish();
    expect(third.result).to.equal(`Holdfast ${VERSION} is published`);
    expect(third.uploads).to.match(/^(\w+ \/api\/.*\/releases\/1.*\n)+$/);
    expect(await publish()).to.deep.equal({ result: third.result, uploads: '' });
  });

  it('has published what each installer asks for', async () => {
    const got = join(folder, 'got');
    mkdirSync(got);
    await inside(got, 'npm', 'pack', `--registry=${HOST}/`, ...PACKAGES.map((name) => `@holdfast/${name}`));
    await inside(got, '../venv/bin/pip', 'download', '--no-deps', `--index-url=${HOST}/simple`, 'holdfast-client');
    const login = ['--username', CREDENTIALS.REGISTRY_USER, '--password', CREDENTIALS.REGISTRY_PASSWORD];
    await inside(got, 'helm', 'pull', ...login, `oci://${RELEASE.registry}/charts/holdfast`, '--version', VERSION);
    expect(readdirSync(got)).to.have.length(6);
    for (const file of readdirSync(got)) {
      await runIn(got, 'cmp', file, artifact(file.replace(`holdfast-${VERSION}`, 'holdfast-chart-*')));
    }
    expect(readdirSync(join(folder, 'assets'))).to.have.members(readdirSync(DIST));
    await runIn(join(folder, 'assets'), 'sha256sum', '--check', 'SHA256SUMS');

    for (const architecture of ['amd64', 'arm64']) {
      const inspect = ['skopeo', `--override-arch=${architecture}`, 'inspect', '--config', '--raw', ...login];
      const image = JSON.parse(await inside(got, ...inspect, `docker://${RELEASE.registry}/holdfast:${VERSION}`));
      expect(image).to.include({ architecture }).and.have.nested.property('config.Healthcheck');
    }
  });

  it('has published the Go module for HTTP, without dependencies', async () => {
    const user = join(folder, 'go-http');
    mkdirSync(user);
    await inside(user, 'go', 'mod', 'init', 'user');
    await inside(user, 'go', 'get', '-modcacherw', `${GO_MODULE}@v${VERSION}`);
    expect(await inside(user, 'go', 'list', '-m', 'all')).to.equal(`user\n${GO_MODULE} v${VERSION}`);
    writeFileSync(
      join(user, 'main.go'),
      `package main\nimport "${GO_MODULE}"\nfunc main() { holdfast.Exclusive("a") }\n`,
    );
    await inside(user, 'go', 'vet', '.', GO_MODULE);
  });

  it('has published the Go driver, with unchanged stubs', async () => {
    // The rehearsal reaches no module proxy, so the driver's libraries come from this machine's module cache.
    const source = join(ROOT, 'sdks/go/grpcdriver');
    const cache = await runIn(source, 'env', `PATH=${path}`, 'sh', '-ec', 'go mod download; go env GOMODCACHE');
    const go = [`GOPROXY=file://${cache}/cache/download`, 'GOFLAGS=-modcacherw', 'go'];
    const user = join(folder, 'go-grpc');
    mkdirSync(user);
    await inside(user, ...go, 'mod', 'init', 'user');
    await inside(user, ...go, 'get', `${GO_DRIVER}@v${VERSION}`);
    writeFileSync(join(user, 'main.go'), GO_PROGRAM);
    expect(await inside(user, ...go, 'run', '.')).to.equal('*holdfast.Client <nil>');

    const published = await inside(user, ...go, 'list', '-m', '-f', '{{.Dir}}', GO_DRIVER);
    await runIn(published, 'diff', '-r', 'holdfastv1', join(source, 'holdfastv1'));
    // Go reads a module's own go.sum and replace directives only when it runs in that module.
    await inside(published, ...go, 'list', '-deps', '-test', './...');
  });
});
