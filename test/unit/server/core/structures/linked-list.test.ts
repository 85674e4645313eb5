import { expect } from 'chai';
import * as fc from 'fast-check';
import { Link, LinkedList } from '../../../../../server/src/core/structures/linked-list.js';

describe('a linked list', () => {
  it('orders items by their last move', async () => {
    const step = fc.record({ at: fc.nat(5), stays: fc.boolean(), before: fc.option(fc.nat(5), { nil: undefined }) });
    await fc.assert(
      fc.property(fc.array(step), (steps) => {
        const links = Array.from({ length: 6 }, (_, n) => new Link(n));
        const list = new LinkedList<number>();
        let model: number[] = [];
        for (const { at, before, stays } of steps) {
          const link = links[at] as Link<number>;
          model = model.filter((n) => n !== at);
          if (stays) {
            const index = model.indexOf(before ?? -1);
            model.splice(index < 0 ? model.length : index, 0, at);
            list.append(link);
            if (before !== undefined) list.moveBefore(link, (n) => n === before);
            expect(list.find((n) => n === at)).to.equal(at);
          } else if (link.list === list) list.remove(link);
          expect([...list.owners()]).to.deep.equal(model);
          expect(list.size).to.equal(model.length);
        }
      }),
    );
  });
});
