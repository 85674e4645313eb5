import { expect } from 'chai';
import { requireTools } from '#support/tools.js';
import { INCIDENTS } from './incidents/catalog.js';
import { staged } from './incidents/play.js';

/** By default, only the fastest incidents run. INCIDENTS is `all`, or names with commas between them. */
const SELECTION = process.env['INCIDENTS'] || 'dead-holder,limit-full';
const NAMES = SELECTION === 'all' ? INCIDENTS.map(({ name }) => name) : SELECTION.split(',');

describe('incident response', () => {
  before(() => {
    requireTools('promtool');
  });

  for (const name of NAMES) {
    const incident = INCIDENTS.find((each) => each.name === name);
    if (incident === undefined) throw new RangeError(`unknown incident: ${name}`);
    it(`one command names the cause of ${incident.name}, its alert fires, and any repair ends it`, async () => {
      await staged(incident, async (_scene, observe, repair) => {
        const { alerts, output } = await observe();
        if (incident.alert !== undefined) expect(alerts).to.include(incident.alert);
        expect(output).to.match(incident.cause);
        return repair?.(output);
      });
    });
  }
});
