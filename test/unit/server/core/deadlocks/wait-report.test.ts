import { expect } from 'chai';
import { reportTopic } from '../../../../../server/src/core/deadlocks/wait-report.js';

describe('a wait report', () => {
  it('is read and written in the format of released servers', () => {
    const text =
      'declared waits ["a",7,0,1]\t{"waits":[["w","billing","worker",["u"],["any"],["writer"]]],' +
      '"holds":[["h","shop","cart","r",true]],"asks":true,"after":[["b",5]]}';
    const topic = reportTopic('declared');
    const message = topic.decoder()(text)?.message ?? expect.fail('not decoded');
    expect(message.report).to.deep.equal({
      waits: [
        {
          id: 'w',
          identity: 'billing',
          client: 'worker',
          under: ['u'],
          blockedByAny: ['any'],
          blockedByWriter: ['writer'],
        },
      ],
      holds: [{ id: 'h', identity: 'shop', client: 'cart', resource: 'r', isExclusive: true }],
      asks: true,
      after: new Map([['b', 5]]),
    });
    expect(topic.encode(message, 'a', 1)).to.deep.equal([text]);
  });
});
