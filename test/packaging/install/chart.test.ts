import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parseAllDocuments, stringify } from 'yaml';
import { ROOT } from '#support/project-root.js';
import { environmentNameOf, OPTION_NAMES, OPTIONS } from '../../../server/src/config/options.js';
import { artifact, runIn, suiteFolder } from './support/dist.js';

describe('the Helm chart', function () {
  this.timeout(600_000);
  const folder = suiteFolder();
  let chart: string;
  let helmProgram: string;
  const helm = (...args: string[]): Promise<string> => runIn(folder, helmProgram, ...args);
  const sets = (...values: string[]): string[] => values.flatMap((value) => ['--set', value]);
  const render = (...values: string[]) => renderOnly('permissionsKey=permissions', ...values);
  const renderOnly = async (...values: string[]) => {
    const rendered = await helm('template', 'locks', chart, '--namespace', 'shop', ...sets(...values));
    return Object.fromEntries(parseAllDocuments(rendered).map((each) => [each.get('kind'), each.toJS()]));
  };

  before(async () => {
    chart = artifact('holdfast-chart-*.tgz');
    helmProgram = join(await runIn(ROOT, 'scripts/tools/conda-tools', 'helm'), 'helm');
  });

  it('passes helm lint, and is the source of the plain manifest', async () => {
    await helm('lint', '--strict', chart, ...sets('monitoring.enabled=true,permissionsKey=permissions'));
    const manifest = readFileSync(join(ROOT, 'ops/kubernetes/holdfast.yaml'), 'utf8');
    expect(await runIn(ROOT, 'scripts/generators/render-manifest')).to.equal(manifest.trim());
  });

  it('drains as long as the server does by default, and leaves time to close the store afterwards', async () => {
    const stopping = async (...values: string[]): Promise<readonly unknown[]> => {
      const { containers, terminationGracePeriodSeconds } = (await render(...values)).StatefulSet.spec.template.spec;
      const drain = containers[0].env.find(({ name }: { name: string }) => name === 'HOLDFAST_DRAIN_TIMEOUT');
      return [drain.value, terminationGracePeriodSeconds];
    };
    expect(await stopping()).to.deep.equal([OPTIONS.drainTimeout.fallback, 40]);
    expect(await stopping('drainSeconds=60')).to.deep.equal(['60s', 70]);
  });

  const REFUSALS: Readonly<Record<string, string>> = {
    'store=embedded': 'allows one replica',
    'settings.HOLDFAST_STORE=embedded': 'the chart sets it',
    'extraEnv[0].name=HOLDFAST_STORE,extraEnv[0].value=embedded': 'the chart sets it',
    'database.urlSecret.name=db,settings.HOLDFAST_POSTGRES_URL=postgres://other': 'the chart sets it',
    'permissionsKey=rules,settings.HOLDFAST_PERMISSIONS=none': 'the chart sets it',
    'extraEnv[0].name=HOLDFAST_MAX_CONNECTION_AGE,extraEnv[0].value=1h': 'set twice',
    'settings.HOLDFAST_PERMISSION=/secrets/permissions': 'unknown variable HOLDFAST_PERMISSION',
    'settings.holdfast_permissions=/secrets/permissions': 'unknown variable holdfast_permissions',
    'extraEnv[0].name=HOLDFAST_PERMISSION,extraEnv[0].value=rules': 'unknown variable HOLDFAST_PERMISSION',
    'store=embedded,replicas=1,database.urlSecret.name=db': 'not allowed with the embedded store',
    'store=redlock,database.losslessFailover=true': 'needs store=postgres',
    'database.losslessFailover=true,settings.HOLDFAST_POSTGRES_LOSSLESS_FAILOVER=false': 'the chart sets it',
    'monitoring.metricGroups[0]=orders': '/monitoring/metricGroups/0',
    'monitoring.metricGroups[0]=default/a,settings.HOLDFAST_METRIC_GROUPS=none': 'the chart sets it',
    'database.sentinel=true': 'needs store=redlock',
    'replicaCount=1': 'replicaCount',
    'permissionKey=permissions': 'permissionKey',
    'image.repository=registry.example/holdfast:1': 'invalid image',
    [`image.repository=registry.example/holdfast@sha256:${'0'.repeat(64)}`]: 'invalid image',
    'podLabels.app=other': '/podLabels/app',
    'podLabels.team=two words': '/podLabels/team',
    'tolerations[0]=system': '/tolerations/0',
    'resources.requests.memory=1GB': '/resources/requests/memory',
    'extraVolumes[0].name=tls': 'volume name tls is in use',
    'extraVolumeMounts[0].name=ca,extraVolumeMounts[0].mountPath=/ca': 'unknown volume ca',
    'extraVolumeMounts[0].name=tls,extraVolumeMounts[0].mountPath=/secrets/': 'mount path /secrets is in use',
    'extraContainers[0].name=holdfast,extraContainers[0].image=agent': '/extraContainers/0/name',
    'extraObjects[0].kind=NetworkPolicy': '/extraObjects/0',
    'ingress.enabled=true': 'ingress.hosts is empty',
  };
  for (const [values, message] of Object.entries(REFUSALS)) {
    it(`refuses ${values}`, async () => {
      expect(await render(values).catch(({ stderr }) => stderr))
        .to.be.a('string')
        .that.includes(message);
    });
  }

  it('needs permissions, or the choice to run without them', async () => {
    const variable = 'HOLDFAST_WITHOUT_PERMISSIONS';
    for (const values of ['replicas=3', `settings.${variable}=false`, 'settings.HOLDFAST_PERMISSIONS=none']) {
      expect(await renderOnly(values).catch(({ stderr }) => stderr), values).to.include(`settings.${variable}=true`);
    }
    await renderOnly(`settings.${variable}=true`);
    await renderOnly('settings.HOLDFAST_PERMISSIONS=/secrets/rules');
    await renderOnly(`extraEnv[0].name=${variable},extraEnv[0].valueFrom.configMapKeyRef.key=choice`);
  });

  it('lets the server create an embedded store only on the claim', async () => {
    const choice = async (...values: string[]): Promise<string | undefined> => {
      const [{ env }] = (await render(...values)).StatefulSet.spec.template.spec.containers;
      return env.find(({ name }) => name === 'HOLDFAST_CREATE_STORE')?.value;
    };
    const embedded = 'store=embedded,replicas=1';
    expect(await choice(embedded)).to.equal('true');
    expect(await choice(embedded, 'settings.HOLDFAST_CREATE_STORE=false')).to.equal('false');
    expect(await choice(embedded, 'settings.HOLDFAST_DATA_DIR=/tmp/leases')).to.equal(undefined);
    expect(await choice()).to.equal(undefined);
  });

  it('joins the metric groups, and keeps Kubernetes from expanding them', async () => {
    const { StatefulSet } = await render('monitoring.metricGroups={default/orders/*,default/"$(HOME)"}');
    expect(StatefulSet.spec.template.spec.containers[0].env).to.deep.include({
      name: 'HOLDFAST_METRIC_GROUPS',
      value: 'default/orders/*,default/"$$(HOME)"',
    });
  });

  it('passes on every setting that it does not make itself, and the variables of other programs', async () => {
    const namesIn = ({ StatefulSet }): string[] =>
      StatefulSet.spec.template.spec.containers[0].env.map(({ name }) => name);
    const own = namesIn(await render());
    const settings = OPTION_NAMES.map(environmentNameOf).flatMap((name) => [name, `${name}_FILE`]);
    const names = [...settings, 'HOLDFAST_CA', 'OTEL_SERVICE_NAME'].filter((name) => !own.includes(name));
    expect(namesIn(await render(...names.map((name) => `settings.${name}=x`)))).to.have.members([...own, ...names]);
  });

  it('declares failovers lossless only when a value says so', async () => {
    const name = 'HOLDFAST_POSTGRES_LOSSLESS_FAILOVER';
    const declared = async (...values: string[]) =>
      (await render(...values)).StatefulSet.spec.template.spec.containers[0].env.filter((each) => each.name === name);
    expect(await declared()).to.deep.equal([]);
    for (const value of ['database.losslessFailover=true', `settings.${name}=true`]) {
      expect(await declared(value), value).to.deep.equal([{ name, value: 'true' }]);
    }
  });

  it('reads the Sentinels and their group from secrets', async () => {
    const podOf = async (...values: string[]) =>
      (await render('store=redlock,database.sentinel=true', ...values)).StatefulSet.spec.template.spec;
    const redisEnvOf = ({ containers }) => containers[0].env.filter(({ name }) => name.includes('REDIS'));
    const group = { name: 'HOLDFAST_REDIS_SENTINEL_GROUP_FILE', value: '/secrets/redis-sentinel-group' };
    const name = 'HOLDFAST_REDIS_SENTINELS_FILE';
    expect(redisEnvOf(await podOf())).to.have.deep.members([group, { name, value: '/secrets/redis-sentinels' }]);
    const pod = await podOf('database.urlSecret.name=redis');
    expect(redisEnvOf(pod)).to.have.deep.members([group, { name, value: '/database-url/redis-sentinels' }]);
    expect(pod.volumes[0].secret.items).to.deep.equal([{ key: 'redis-sentinels', path: 'redis-sentinels' }]);
  });

  it('sends calls only to the first pod of an embedded store', async () => {
    const selectors = async (...values: string[]) => {
      const text = await helm('template', 'locks', chart, ...sets('permissionsKey=permissions', ...values));
      const services = parseAllDocuments(text).filter((each) => each.get('kind') === 'Service');
      return services.map((each) => each.toJS().spec.selector);
    };
    const [all, first] = [{ app: 'locks-holdfast' }, { 'statefulset.kubernetes.io/pod-name': 'locks-holdfast-0' }];
    expect(await selectors()).to.deep.equal([all, all]);
    expect(await selectors('store=embedded,replicas=1')).to.deep.equal(
      [all, all].map((each) => ({ ...each, ...first })),
    );
  });

  it('writes the claim template as Kubernetes stores it', async () => {
    const { StatefulSet } = await render('store=embedded,replicas=1');
    expect(StatefulSet.spec.volumeClaimTemplates[0]).to.include({ apiVersion: 'v1', kind: 'PersistentVolumeClaim' });
  });

  it('alerts only for the servers of its own release', async () => {
    const { PodMonitor, PrometheusRule, StatefulSet } = await render('monitoring.enabled=true');
    const job = StatefulSet.spec.template.metadata.labels[PodMonitor.spec.jobLabel];
    const own = `job="${job}",namespace="shop"`;
    const queries = PrometheusRule.spec.groups.flatMap(({ rules }) => rules.map(({ expr }) => expr)).join('\n');
    const selectors = queries.match(/\b(holdfast_\w+|up\b)(\{[^}]*\})?/g);
    expect(selectors.filter((selector: string) => !selector.includes(`{${own}`))).to.deep.equal([]);

    const targets = [own, 'job="other",namespace="shop"', `job="${job}",namespace="other"`];
    const series = targets.flatMap((labels, index) => [
      { series: `up{${labels},instance="${index}"}`, values: '1x5' },
      { series: `holdfast_store_available{${labels},instance="${index}"}`, values: '0x5' },
    ]);
    const firing = [{ labels: '{alertname="HoldfastStoreAway",instance="0"}', value: 1 }];
    const check = { expr: 'count by (alertname, instance) (ALERTS)', eval_time: '5m', exp_samples: firing };
    const tests = [{ interval: '1m', input_series: series, promql_expr_test: [check] }];
    writeFileSync(join(folder, 'rules.yml'), stringify(PrometheusRule.spec));
    writeFileSync(join(folder, 'test.yml'), stringify({ rule_files: ['rules.yml'], tests }));
    await runIn(folder, 'promtool', 'test', 'rules', 'test.yml');
  });
});
