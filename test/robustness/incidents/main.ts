/** `make incident`: lists the practice incidents. NAME= stages one and suggests commands; Enter reveals the cause. */
import { createInterface } from 'node:readline';
import { requireTools } from '#support/tools.js';
import { INCIDENTS } from './catalog.js';
import type { Incident } from './incident.js';
import { staged } from './play.js';

const say = (text = ''): boolean => process.stdout.write(`${text}\n`);

function commandOf({ command }: Incident): string {
  return command === undefined ? 'the log of the server' : ['holdfast', ...command].join(' ');
}

async function practise(incident: Incident): Promise<void> {
  say('staging …');
  await staged(incident, async (scene, observe) => {
    say(`\n${incident.report}\n`);
    for (const [name, value] of Object.entries(scene.environment)) say(`export ${name}=${value}`);
    say(`export PATH="$PWD/node_modules/.bin:$PATH"\n`);
    say('In another terminal, try: holdfast doctor; holdfast top; holdfast explain NAME; holdfast ls --nodes');
    const terminal = createInterface({ input: process.stdin });
    // Each Enter yields a line. Without interactive input there are none.
    const lines = terminal[Symbol.asyncIterator]();
    say('\nPress Enter to see the cause.');
    await lines.next();
    const { alerts, output } = await observe();
    say(
      `\nalerts   ${alerts.join(', ') || 'none'}\ncause    ${commandOf(incident)}\n\n${output.trimEnd()}\n\nremedy   ${incident.remedy}`,
    );
    say('\nEnter ends it.');
    await lines.next();
    terminal.close();
  });
}

requireTools('promtool');
const [name = ''] = process.argv.slice(2);
const chosen = INCIDENTS.find((incident) => incident.name === name);
if (chosen !== undefined) await practise(chosen);
else say(`make incident NAME=…; there are ${INCIDENTS.map((incident) => incident.name).join(', ')}`);
process.exit(name === '' || chosen !== undefined ? 0 : 1);
