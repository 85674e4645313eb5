import { expect } from 'chai';
import { SCENARIOS } from './faults/scenarios/catalog.js';
import { STALL_POINTS } from './faults/scenarios/servers/stall-scenarios.js';
import { TRANSFER_CONTROLS } from './faults/transfer/controls.js';
import { MUTANTS } from './mutants/catalog/all.js';
import { checkEdit, checkMutant } from './mutants/mutant.js';

describe('Edits that quote the source', () => {
  it('still apply in every mutant', () => {
    const problems = MUTANTS.flatMap((mutant) => {
      const problem = checkMutant(mutant);
      return problem === undefined ? [] : [`${mutant.id}: ${problem}`];
    });
    expect(problems, problems.join('\n')).to.deep.equal([]);
  });

  it('still apply in every fault scenario and control', () => {
    const controls = SCENARIOS.map(({ control }) => control);
    const edits = [...controls, ...TRANSFER_CONTROLS].flatMap((control) => control.edits);
    const problems = [...edits, ...STALL_POINTS].flatMap((edit) => checkEdit(edit) ?? []);
    expect(problems, problems.join('\n')).to.deep.equal([]);
  });

  it('are reported if the file, the text or a member is gone', () => {
    const edit = { file: 'server/src/core/server-core.ts', original: 'export class ServerCore', replacement: '' };
    expect(checkEdit({ ...edit, file: 'missing.ts' })).to.include('file not found');
    expect(checkEdit({ ...edit, original: 'no such text' })).to.include('stale edit');
    expect(checkEdit({ ...edit, replacement: 'this.noSuchMember' })).to.include('stale replacement');
  });
});
