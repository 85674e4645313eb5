import { execFile } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { awaitAll } from '#support/deadline.js';
import { ROOT } from '#support/project-root.js';
import { ONE_SERVER } from '../harness/plan.js';
import { STEP_TIMEOUT_MS, TTL_MS } from '../harness/proxied-deployment.js';
import { Stage } from '../harness/stage.js';
import { summarizeControl } from '../scenarios/control-result.js';
import type { ControlResult } from '../scenarios/scenario.js';
import { STALL_MS } from './crowd.js';
import { javaClasspath, LANGUAGES, launchOf, PYTHON_SOURCES } from './languages.js';

const CONTROLLED = ['forked', 'asyncio', 'java'] as const;
const JAVA_SDK = join(ROOT, 'sdks/java');

/**
 * Shows that the checker would see a defect in the Python or Java SDK. The soak's clients run with copies of those SDKs
 * whose lease check always passes, and each stalls past its lease before a write. A string describes a failed control.
 */
export async function runLanguageControls(folder: string): Promise<readonly (ControlResult | string)[]> {
  const stage = new Stage(folder, undefined);
  const patched = join(folder, 'patched');
  patchPython(patched);
  await patchJava(patched);
  try {
    const deployment = await stage.deployment({
      ...ONE_SERVER,
      serverArgs: ['--http-listen', '127.0.0.1:0'],
      clients: CONTROLLED.length,
      otherClient: (number) => launchOf(CONTROLLED[number - 1] ?? 'typescript', { patched }),
    });
    await awaitAll(
      deployment.clients.map(async (client, index) => {
        const { name } = client;
        await client.connect(...(CONTROLLED[index] === 'forked' ? deployment.httpProxies : deployment.clientProxies));
        // The forked client takes its second lease in a child.
        for (const stallMs of [0, STALL_MS]) {
          await client.acquire(name, TTL_MS, STEP_TIMEOUT_MS);
          await client.write(name, deployment.resource.address, `write-${stallMs}`, { stallMs });
          await client.release(name);
        }
      }),
    );
    const { violations } = await stage.finish();
    return CONTROLLED.map((language, index) => {
      const breaks = new RegExp(`I4 at .*client-${index + 1} relies on`);
      return summarizeControl({ without: `the lease check of ${LANGUAGES[language]}`, breaks }, violations);
    });
  } finally {
    await stage.end();
  }
}

function patchPython(folder: string): void {
  cpSync(PYTHON_SOURCES, folder, { recursive: true });
  const file = join(folder, 'holdfast/_locks/lease.py');
  writeFileSync(file, edited(file, 'if error := self._state.error():', 'if error := None:'));
}

async function patchJava(folder: string): Promise<void> {
  const source = join(JAVA_SDK, 'client/src/main/java/holdfast/client/SessionLease.java');
  const file = join(folder, basename(source));
  writeFileSync(file, edited(source, 'boolean isHeld() {', 'boolean isHeld() { if (margin >= 0) return true;'));
  // The build's class path has the annotations, which the jar lacks.
  const classpath = [javaClasspath(), readFileSync(join(JAVA_SDK, 'protocol/target/classpath'), 'utf8')].join(
    delimiter,
  );
  await promisify(execFile)('javac', ['-J-XX:TieredStopAtLevel=1', '-proc:none', '-cp', classpath, '-d', folder, file]);
}

function edited(file: string, original: string, replacement: string): string {
  const text = readFileSync(file, 'utf8');
  if (!text.includes(original)) throw new Error(`control out of date: ${file} lacks "${original}"`);
  return text.replace(original, replacement);
}
