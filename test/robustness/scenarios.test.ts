import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { findScenario } from './faults/scenarios/catalog.js';
import { play } from './faults/scenarios/run-scenario.js';

/** The scenarios that run before a merge. `make faults` runs all of them, with controls. */
const CHOSEN = ['B9', 'C5', 'C11', 'C12', 'C13', 'C14', 'C15', 'D5', 'E3', 'J12', 'B1-postgres'];
/** These check a time, or need a lease of 1.5 s to be extended. */
const TIMED = ['C11', 'C13', 'D5'];
const FOLDER = join(ROOT, 'build/faults-chosen');

describe('faults, with real processes', () => {
  after(() => rm(FOLDER, { recursive: true, force: true }));

  for (const id of CHOSEN) {
    const scenario = findScenario(id);
    it(`${id}: ${scenario.title}${TIMED.includes(id) ? ' (timed)' : ''}`, async () => {
      const { violations, figure } = await play(scenario, join(FOLDER, id));
      expect(violations, figure).to.deep.equal([]);
    });
  }
});
