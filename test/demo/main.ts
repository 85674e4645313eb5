/**
 * Demonstrates grants, queues, extensions, partitions, a paused worker, and crashes of a worker, a server and nodes. Uses
 * real processes on free ports. Exits with 0 only if every claim holds.
 */
import { constants } from 'node:os';
import { parseArgs } from 'node:util';
import { Narrator } from './narrator.js';
import { Stage, type StageOptions } from './stage.js';
import { Story } from './story.js';

const colours = process.stdout.isTTY && process.env['NO_COLOR'] === undefined;
const narrator = new Narrator((line) => process.stdout.write(line), colours);

/** Parses the flags. `--no-token-check` runs only the fencing chapter, without the check, and must fail. */
function options(): StageOptions {
  const problem = (what: string): never => {
    process.stderr.write(
      `demo: ${what} The options are --store embedded, postgres or redlock, and --no-token-check.\n`,
    );
    return process.exit(64);
  };
  try {
    const { values } = parseArgs({
      options: {
        'no-token-check': { type: 'boolean', default: false },
        store: { type: 'string', default: 'embedded' },
      },
    });
    const { store } = values;
    if (store !== 'embedded' && store !== 'postgres' && store !== 'redlock')
      return problem(`There is no store ${JSON.stringify(store)}.`);
    return { store, resourceArgs: values['no-token-check'] ? ['--no-token-check'] : [] };
  } catch (error) {
    return problem((error as Error).message);
  }
}

async function play(chosen: StageOptions): Promise<void> {
  narrator.chapter('Holdfast: workers contend for a resource that checks fencing tokens');
  const stage = await Stage.set(chosen);
  try {
    const { deployment, server } = stage;
    if (chosen.store === 'postgres')
      narrator.narrate('postgres', `a temporary database, pid ${deployment.postgres.pid}`);
    if (chosen.store === 'redlock') {
      const nodes = deployment.redises.map(({ pid }, index) => `redis-${index + 1} (${pid})`);
      narrator.narrate(
        'redis',
        `${nodes.length} independent processes, initialised as a new cluster: ${nodes.join(', ')}`,
      );
    }
    narrator.narrate('server', `ready at ${server.address}, pid ${server.pid}`);
    const checks = chosen.resourceArgs.length === 0;
    narrator.narrate('resource', checks ? 'refuses tokens below the highest it has seen' : 'checks no tokens');
    const story = new Story(stage, narrator);
    if (checks) await story.narrate();
    else await story.narratePause();
  } finally {
    await stage.strike();
  }
}

// Exit on signals, so that the exit handlers stop the child processes (see `actor.ts`).
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.on(signal, () => process.exit(128 + constants.signals[signal]));
}

try {
  await play(options());
  narrator.chapter(`All ${narrator.claims} claims held. Nothing is left running.`);
} catch (error) {
  const { name, message } = error as Error;
  narrator.chapter(name === 'ClaimFailed' ? `Check failed: ${message}` : `The demo failed: ${message}`);
  // Exit explicitly, to stop any child that was still starting.
  process.exit(1);
}
