import type { Store } from '../deployment.js';
import { FeatureDeployment } from './feature-deployment.js';

const TITLES: Readonly<Record<Store, string>> = {
  embedded: 'one embedded server (nightly)',
  postgres: 'three replicas behind nginx on PostgreSQL',
  redis: 'three replicas behind nginx on Redis (nightly)',
};

/** One top-level suite per store. It starts the deployment that the features of all files share. */
const SUITES = (Object.keys(TITLES) as Store[]).map((store) => {
  const shared = new FeatureDeployment(store);
  const parent = describe(`${TITLES[store]}:`, () => {
    before(() => shared.start());
    after(() => shared.stop());
  });
  return { store, shared, parent };
});

export interface FeatureOptions {
  /** Additional server flags. The feature then gets its own deployment, which takes a few seconds per store. */
  readonly serverArgs?: () => readonly string[] | Promise<readonly string[]>;
  /** An access token for the readiness check, if those flags require one. */
  readonly token?: string;
}

/** Defines tests that run unchanged on every deployment. Features share servers, so each uses its own lock names. */
export function feature(
  title: string,
  define: (deployment: FeatureDeployment) => void,
  options: FeatureOptions = {},
): void {
  const { serverArgs } = options;
  for (const { store, shared, parent } of SUITES) {
    const deployment = serverArgs === undefined ? shared : new FeatureDeployment(store, options.token);
    const suite = describe(title, () => {
      if (serverArgs !== undefined) before(async () => deployment.start(await serverArgs()));
      define(deployment);
      afterEach(() => deployment.closeClients());
      after(() => (deployment === shared ? deployment.restartEnded() : deployment.stop()));
    });
    // Mocha cannot reopen a suite from another file, so the new suite is moved into it.
    suite.parent?.suites.pop();
    parent.addSuite(suite);
  }
}
