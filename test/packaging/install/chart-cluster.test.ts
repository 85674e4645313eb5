import { once } from 'node:events';
import { chmodSync, copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { basename, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { parse, stringify } from 'yaml';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { startRedis } from '#support/redis-server.js';
import { Cluster } from './chart-cluster.js';
import { LocalNode } from './chart-node.js';
import { artifact, suiteFolder } from './support/dist.js';

const GUIDE = 'docs/operations/kubernetes.md';
/** The commit of release 0.5.0, which has the first chart. */
const RELEASED = 'a89881c';

describe('the Helm chart at a Kubernetes control plane', function () {
  this.timeout(600_000);
  const folder = suiteFolder();
  const cluster = new Cluster(folder);
  const cleanups: (() => unknown)[] = [];
  const released = 'released/ops/helm/holdfast';
  let chart: string;

  const helm = (...args: string[]): Promise<string> => cluster.run('helm', ...args);
  const kubectl = (...args: string[]): Promise<string> => cluster.run('kubectl', ...args);
  const sets = (...values: string[]): string[] => values.flatMap((value) => ['--set', value]);
  const permitted = sets('permissionsKey=permissions');
  const write = (name: string, content: unknown): string => {
    writeFileSync(join(folder, name), typeof content === 'string' ? content : stringify(content));
    return name;
  };
  const podCreated = (name: string): Promise<string> => kubectl('wait', '--for=create', `pod/${name}`, '--timeout=60s');

  before(async () => {
    chart = basename(artifact('holdfast-chart-*.tgz'));
    copyFileSync(artifact('holdfast-chart-*.tgz'), join(folder, chart));
    await cluster.start();
    await cluster.shell(`mkdir released && git -C '${ROOT}' archive ${RELEASED} ops | tar -x -C released`);
    await kubectl('label', 'namespace', 'default', 'pod-security.kubernetes.io/enforce=restricted');
    for (const kind of ['PodMonitor', 'PrometheusRule']) {
      const [group, plural] = ['monitoring.coreos.com', `${kind.toLowerCase()}s`];
      const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
      const versions = [{ name: 'v1', served: true, storage: true, schema }];
      const definition = {
        apiVersion: 'apiextensions.k8s.io/v1',
        kind: 'CustomResourceDefinition',
        metadata: { name: `${plural}.${group}` },
        spec: { group, scope: 'Namespaced', names: { kind, plural }, versions },
      };
      await kubectl('apply', '-f', write('definition.yaml', definition));
    }
    const programs = {
      'holdfast-server': join(ROOT, 'server/dist/main.js'),
      holdfast: join(ROOT, 'node_modules/.bin/holdfast'),
    };
    for (const [name, program] of Object.entries(programs)) {
      chmodSync(join(folder, write(`bin/${name}`, `#!/bin/sh\nexec '${process.execPath}' '${program}' "$@"\n`)), 0o755);
    }
  });
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });
  after(() => cluster.stop());

  describe('installed with the commands of the guide', () => {
    const blocks = blocksOf(GUIDE, pageText(GUIDE)).filter(({ language }) => language === 'sh');
    const [variables = '', ...steps] = blocks.map((block) => block.text);
    const read = (name: string): string => readFileSync(join(folder, name), 'utf8');

    /** Runs the guide, as changed by `adapt`, and expects three servers whose settings `doctor` accepts. */
    async function follow(namespace: string, url: string, adapt = (script: string) => script): Promise<LocalNode> {
      rmSync(join(folder, 'tokens'), { force: true });
      const node = new LocalNode(cluster, namespace);
      cleanups.push(() => node.stop());
      const output = await node.runScript(
        `${variables}NAMESPACE=${namespace} DATABASE_URL='${url}'\n${adapt(steps.join(''))}`,
      );
      expect(output)
        .to.match(/Phase: +Succeeded/)
        .and.match(/^note +--long-held/m)
        .and.not.match(/^(error |warning +(--|HOLDFAST_)|WARNING)/m);
      expect(node.servers).to.have.length(3);
      return node;
    }

    /** Scrapes a server as the Prometheus Operator would, which uses the bytes of each secret unchanged. */
    async function scrape(namespace: string, { servers }: LocalNode): Promise<string> {
      const monitor = await cluster.get('-n', namespace, 'podmonitor', 'holdfast');
      const [{ authorization, path, scheme, tlsConfig }] = monitor.spec.podMetricsEndpoints;
      const secret = async (from?: { name: string; key: string }): Promise<string | undefined> =>
        from && (await cluster.readSecret(namespace, from.name))[from.key];
      const request = get(`${scheme}://${new URL(servers[0]?.metricsUrl ?? '').host}${path}`, {
        headers: { authorization: `Bearer ${await secret(authorization.credentials)}` },
        ca: await secret(tlsConfig.ca.secret),
        cert: await secret(tlsConfig.cert?.secret),
        key: await secret(tlsConfig.keySecret),
        servername: tlsConfig.serverName,
        agent: false,
      });
      return text((await once(request, 'response'))[0]);
    }

    it('shares locks between three servers, enforces the permissions, and can be scraped', async () => {
      const postgres = await PostgresServer.start({ durable: true });
      cleanups.push(() => postgres.stop());
      const node = await follow('locks', postgres.url());
      const names = ['holdfast.locks.svc', 'holdfast-1.holdfast-replicas.locks.svc', 'holdfast'];
      const clients = await Promise.all(
        node.servers.map(({ address }, index) =>
          connect(address, { token: read('invoicer.token'), tls: { ca: read('ca.crt'), serverName: names[index] } }),
        ),
      );
      cleanups.push(() => Promise.all(clients.map((client) => client.close())));
      await clients[0]?.acquire('orders/42');
      for (const client of clients) {
        expect(await client.tryAcquire('orders/42')).to.equal(undefined);
        expect(await client.tryAcquire('payroll').catch(String)).to.include('may not');
      }
      expect(await scrape('locks', node)).to.match(/^holdfast_store_available.* 1$/m);
      await cluster.shell('openssl verify -x509_strict -CAfile ca.crt tls.crt');
    });

    it('runs on Redis, whose first quarantine the administrator skips', async () => {
      const redis = await startRedis();
      cleanups.push(() => redis.stop());
      const [, init] = /`(as_admin admin init)`/.exec(pageText(GUIDE)) ?? [];
      await follow('redis', `redis-1=${redis.url}`, (script) =>
        script
          .replaceAll('postgres-url', 'redis-nodes')
          .replace('store: postgres', 'store: redlock')
          .replace(
            /^.* rollout status .*$/m,
            `kubectl -n redis wait --for=create pod/holdfast-0\n${init}\n$& --timeout=50s`,
          ),
      );
    });

    it("takes the database's URL and CA from an operator's secrets, and is scraped under mutual TLS", async () => {
      const authority = new CertificateAuthority();
      cleanups.push(() => authority.remove());
      const [database, client] = [authority.issue('db').pem, authority.issue('prometheus')];
      const postgres = await PostgresServer.start({
        durable: true,
        files: { cert: database.cert, key: database.key },
        settings: ['ssl=on', 'ssl_cert_file=../cert', 'ssl_key_file=../key'],
      });
      cleanups.push(() => postgres.stop());
      const [, operator] = /`(database: \{.*\})`/.exec(pageText(GUIDE)) ?? [];
      const values = `${operator}
settings: { HOLDFAST_TLS_CLIENT_CA: /clients/ca.crt }
extraVolumes: [{ name: clients, secret: { secretName: db-ca } }]
extraVolumeMounts: [{ name: clients, mountPath: /clients }]
monitoring: { clientTlsSecretName: prometheus }`;
      const secrets = `
        kubectl -n operator create secret generic db-app --from-literal=uri="$DATABASE_URL"
        kubectl -n operator create secret generic db-ca --from-file=ca.crt=${authority.file}
        kubectl -n operator create secret tls prometheus --cert ${client.cert} --key ${client.key}`;
      const node = await follow('operator', `${postgres.url()}?sslmode=verify-full`, (script) =>
        script
          .replace('--from-file=postgres-url', '')
          .replace('store: postgres', values)
          .replace(/^kubectl create namespace.*$/m, `$&${secrets}`)
          .replace(/^as_admin --/m, `as_admin --client-cert ${client.cert} --client-key ${client.key} --`),
      );
      expect(await scrape('operator', node)).to.match(/^holdfast_store_available.* 1$/m);
    });
  });

  for (const store of ['postgres', 'redlock', 'embedded']) {
    it(`upgrades the released chart on ${store} with its values, but refuses another store`, async () => {
      const values = write('released.yaml', {
        store,
        replicas: 1,
        image: { tag: `0.5.0@sha256:${'0'.repeat(64)}`, pullSecrets: [{ name: 'registry' }] },
        secretName: 'access',
        tlsSecretName: 'certificate',
        settings: {
          HOLDFAST_PERMISSIONS: '/secrets/permissions',
          HOLDFAST_MAX_UNARY_LOCKS: 1_000_000,
          OTEL_SDK_DISABLED: true,
        },
        drainSeconds: 20,
        resources: { requests: { memory: '512Mi' } },
        volume: { size: '2Gi', storageClassName: 'fast' },
        monitoring: { labels: { release: 'prometheus' } },
        podAnnotations: { team: 'payments' },
        nodeSelector: { pool: 'system' },
        tolerations: [{ key: 'system', operator: 'Exists' }],
      });
      const current = async () => {
        const { metadata, spec } = await cluster.get('statefulset', `${store}-holdfast`);
        const [container] = spec.template.spec.containers;
        for (const list of [container.env, container.volumeMounts]) list.sort((a, b) => a.name.localeCompare(b.name));
        const { app } = spec.template.metadata.labels;
        return {
          uid: metadata.uid,
          ...spec,
          template: { app, annotations: spec.template.metadata.annotations, ...spec.template.spec },
        };
      };
      const refusal = (...changes: string[]): Promise<string> =>
        helm('upgrade', store, chart, '--values', values, ...sets(...changes)).catch(String);
      const other = `store=${store === 'postgres' ? 'redlock' : 'postgres'}`;

      await helm('install', store, released, '--values', values);
      const before = await current();
      // The intended differences from the released chart.
      before.template.terminationGracePeriodSeconds = 40;
      before.template.containers[0].livenessProbe.failureThreshold = 7;
      if (store === 'embedded')
        before.template.containers[0].env.unshift({ name: 'HOLDFAST_CREATE_STORE', value: 'true' });
      expect(await refusal(other)).to.include('store change refused');
      expect(await refusal(other, 'fullnameOverride=renamed')).to.include('store change refused');
      for (const args of [['--reuse-values'], ['--values', values]]) {
        await helm('upgrade', store, chart, ...args);
        expect(await current()).to.deep.equal(before);
      }
      expect(await refusal(other, 'nameOverride=renamed')).to.include('store change refused');
      if (store === 'embedded') expect(await refusal('nameOverride=renamed')).to.include('an empty volume');
      await podCreated(`${store}-holdfast-0`);
    });
  }

  it('changes the store of a release that has been stopped', async () => {
    await helm('install', 'stopped', chart, ...sets('replicas=0'), ...permitted);
    await helm('upgrade', 'stopped', chart, ...sets('store=redlock'), ...permitted);
    await podCreated('stopped-holdfast-2');
  });

  it('creates pods from every value, and from the plain manifest', async () => {
    await kubectl('create', 'priorityclass', 'high', '--value=1000');
    const tables = pageText(GUIDE) + pageText('ops/helm/holdfast/README.md');
    const examples = [...tables.matchAll(/(?:\||Example:) `(\w+: [^`]+)`/g)].map(([, value = '']) => parse(value));
    expect(examples).to.have.length.above(5);
    for (const example of examples)
      await helm('template', chart, '--values', write('example.yaml', example), ...permitted);
    const term = { topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: { app: 'all' } } };
    const securityContext = { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } };
    const values = write('all.yaml', {
      ...Object.assign({}, ...examples),
      // The chart refuses the examples for PostgreSQL beside those for Redis.
      store: 'postgres',
      fullnameOverride: 'all',
      commonLabels: { team: 1_000_000 },
      image: { digest: `sha256:${'0'.repeat(64)}`, pullPolicy: 'Always', pullSecrets: ['registry'] },
      extraEnv: [
        { name: 'PGPASSWORD', valueFrom: { secretKeyRef: { name: 'db', key: 'password' } } },
        { name: 'HOLDFAST_LOG_LEASES', value: true },
      ],
      extraVolumes: [{ name: 'scratch', emptyDir: {} }],
      extraVolumeMounts: [{ name: 'scratch', mountPath: '/tmp' }],
      initContainers: [{ name: 'proxy', image: 'proxy:1', restartPolicy: 'Always', securityContext }],
      extraContainers: [{ name: 'agent', image: 'agent:1', securityContext }],
      extraObjects: [
        {
          apiVersion: 'networking.k8s.io/v1',
          kind: 'NetworkPolicy',
          metadata: { name: '{{ .Release.Name }}' },
          spec: { podSelector: term.labelSelector },
        },
      ],
      topologySpreadConstraints: [{ maxSkew: 2, topologyKey: 'rack', whenUnsatisfiable: 'DoNotSchedule' }],
      service: { type: 'LoadBalancer', annotations: { internal: true }, loadBalancerSourceRanges: ['10.0.0.0/8'] },
      serviceAccount: { create: true, annotations: { role: 7 } },
      podLabels: { critical: true },
      podAnnotations: { 'prometheus.io/scrape': true, note: 'two\nlines: "quoted"' },
      priorityClassName: 'high',
      nodeSelector: { dedicated: true },
      affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } },
    });
    await helm('install', 'everything', chart, '--values', values, ...permitted);
    await podCreated('all-0');
    const { metadata, spec } = await cluster.get('pod', 'all-0');
    expect(metadata.labels).to.include({
      team: '1000000',
      critical: 'true',
      'app.kubernetes.io/instance': 'everything',
    });
    expect(metadata.annotations).to.include({ note: 'two\nlines: "quoted"' });
    expect(spec).to.deep.include({
      serviceAccountName: 'all',
      priority: 1_000,
      imagePullSecrets: [{ name: 'registry' }],
    });
    expect(spec.securityContext).to.have.keys('runAsNonRoot', 'seccompProfile');
    expect(spec.affinity).to.have.keys('podAntiAffinity');
    expect(spec.containers[0].env).to.deep.include({ name: 'HOLDFAST_HTTP_LISTEN', value: '[::]:7422' });
    const containers = [...spec.initContainers, ...spec.containers];
    expect(containers.map(({ name }) => name)).to.deep.equal(['proxy', 'holdfast', 'agent']);
    expect(spec.topologySpreadConstraints).to.have.length(1);
    expect(spec.topologySpreadConstraints[0]).to.deep.include({ maxSkew: 2, labelSelector: term.labelSelector });
    expect((await cluster.get('networkpolicy', 'everything')).spec.podSelector).to.deep.equal(term.labelSelector);
    expect((await cluster.get('service', 'all')).spec).to.deep.include({
      type: 'LoadBalancer',
      loadBalancerSourceRanges: ['10.0.0.0/8'],
    });
    expect((await cluster.get('ingress', 'all')).spec.rules[0].host).to.equal('locks.example.com');

    for (const tree of ['released', ROOT]) {
      await kubectl(
        'apply',
        '--validate=strict',
        '--warnings-as-errors',
        '-f',
        join(tree, 'ops/kubernetes/holdfast.yaml'),
      );
    }
    await podCreated('holdfast-2');
  });

  it('lets a drain evict unready replicas, but only one that is ready', async () => {
    await helm('install', 'drained', chart, ...permitted);
    const pods = [0, 1, 2].map((index) => `drained-holdfast-${index}`);
    const evict = (name = ''): Promise<string> => {
      const eviction = JSON.stringify({ apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name } });
      return kubectl(
        'create',
        '--raw',
        `/api/v1/namespaces/default/pods/${name}/eviction`,
        '-f',
        write('eviction.json', eviction),
      );
    };
    const report = async (isReady: boolean): Promise<void> => {
      for (const pod of pods) await podCreated(pod).then(() => cluster.setStatus('default', pod, 'Running', isReady));
      await eventually(PATIENCE_MS, 'the budget', async () => {
        const { status } = await cluster.get('poddisruptionbudget', 'drained-holdfast');
        return (status.expectedPods === 3 && status.currentHealthy === (isReady ? 3 : 0)) || undefined;
      });
    };
    await report(false);
    await evict(pods[0]);
    await report(true);
    await evict(pods[1]);
    expect(await evict(pods[2]).catch(String)).to.include('disruption budget');
  });
});
