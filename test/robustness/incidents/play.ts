import { firingAlerts } from '#support/firing-alerts.js';
import { runHoldfast } from '#support/holdfast-command.js';
import type { Incident, Repair } from './incident.js';
import { Scene } from './scene.js';

/** The observable signs of an incident. */
export interface Symptoms {
  readonly alerts: readonly string[];
  /** Output of the diagnostic command, or the log. */
  readonly output: string;
}

/** Stages an incident; `observe` may be called while it lasts. */
export async function staged<T>(
  incident: Incident,
  during: (scene: Scene, observe: () => Promise<Symptoms>, repair: Repair | undefined) => Promise<T>,
): Promise<T> {
  const scene = new Scene();
  try {
    const repair = (await incident.stage(scene)) ?? undefined;
    const observe = async (): Promise<Symptoms> => ({
      output: await outputOf(incident, scene),
      alerts: firingAlerts(scene.folder, await scene.metrics(), scene.addresses.slice(1)),
    });
    return await during(scene, observe, repair);
  } finally {
    await scene.end();
  }
}

async function outputOf({ command }: Incident, scene: Scene): Promise<string> {
  if (command === undefined) return scene.server.logs.map((line) => JSON.stringify(line)).join('\n');
  const { stderr, stdout } = await runHoldfast(command, { env: scene.environment });
  return stdout + stderr;
}
