import { expect } from 'chai';
import * as fc from 'fast-check';
import { CellMap } from '../../../../../server/src/core/structures/cell-map.js';

describe('CellMap', () => {
  it('behaves like a Map and reports evicted keys', async () => {
    const step = fc.record({ key: fc.nat(8), value: fc.option(fc.nat(), { nil: undefined }) });
    await fc.assert(
      fc.property(fc.array(step), (steps) => {
        const model = new Map<number, { readonly n: number }>();
        const known = new Set<number>();
        const cells = new CellMap<number, { readonly n: number }>((key) => known.delete(key), 2);
        for (const { key, value } of steps) {
          if (value === undefined) {
            model.delete(key);
            cells.delete(key);
          } else {
            model.set(key, { n: value });
            expect(cells.set(key, { n: value })).to.equal(!known.has(key));
            known.add(key);
          }
          expect(cells.get(key)).to.deep.equal(model.get(key));
        }
        expect(cells.size).to.equal(model.size);
        expect([...cells.entries()]).to.have.deep.members([...model]);
        expect([...cells.values()]).to.have.deep.members([...model.values()]);
        expect([...known]).to.include.members([...model.keys()]);
        expect(known.size).to.be.at.most(2 * model.size + 2);
      }),
    );
  });

  it('can be modified during iteration', () => {
    const cells = new CellMap<number, { readonly n: number }>();
    for (let n = 0; n < 100; n += 1) cells.set(n, { n });
    const seen: number[] = [];
    for (const { n } of cells.values()) {
      seen.push(n);
      cells.delete(n);
      cells.delete(n + 1);
      if (n === 0) cells.set(1_000, { n: 1_000 });
    }
    expect(seen).to.deep.equal([...Array.from({ length: 50 }, (_, index) => index * 2), 1_000]);
    expect(cells.size).to.equal(0);
  });
});
