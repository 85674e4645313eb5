import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { type Hash, resourceKey, type SessionId } from '../../../../../server/src/core/names.js';
import { PeerChannel } from '../../../../../server/src/core/peers/peer-channel.js';
import { isString } from '../../../../../server/src/core/peers/shapes.js';
import { jsonTopic, type Topic } from '../../../../../server/src/core/peers/topic.js';
import * as topics from '../../../../../server/src/core/peers/topics.js';
import { MAX_MESSAGE_BYTES } from '../../../../../server/src/core/ports/store.js';

const NOTES = jsonTopic<string>('notes', isString);

function received<Message>(topic: Topic<Message>, texts: readonly string[]): readonly Message[] {
  const messages: Message[] = [];
  const channel = new PeerChannel('receiver', new VirtualClock(), () => undefined);
  channel.on(topic, (message) => messages.push(message));
  for (const text of texts) channel.receive(text);
  return messages;
}

describe('the peer channel', () => {
  it('delivers a large message once, although its parts are reordered and repeated', () => {
    const message = 'ü😀\n'.repeat(3_000);
    const parts = NOTES.encode(message, 'a', 1);
    for (const part of parts) expect(Buffer.byteLength(part)).to.be.at.most(MAX_MESSAGE_BYTES);
    expect(received(NOTES, parts.slice(1))).to.deep.equal([]);
    expect(received(NOTES, [...parts.slice(1).reverse(), ...parts, ...parts])).to.deep.equal([message]);
  });

  it('ignores its own messages, malformed ones and unknown topics', () => {
    const texts = [...NOTES.encode('own', 'receiver', 1), 'notes ', 'notes ["a",1,0,1]\t7', 'other ["a",2,0,1]\t"x"'];
    expect(received(NOTES, texts)).to.deep.equal([]);
  });

  it('writes and reads the formats of 0.2.0', () => {
    const check = <Message>(topic: Topic<Message>, message: Message, text: string): void => {
      expect(topic.encode(message, 'a', 1)).to.deep.equal([text]);
      expect(received(topic, [text])[0]).to.deep.include(message);
    };
    const key = resourceKey('n', 'r');
    const sessionId = '01900000-0000-7000-8000-000000000000' as SessionId;
    check(topics.KEY_RELEASED, sessionId, `released-key ${sessionId}`);
    // Older servers read the first two words.
    check(topics.PERMIT_ABANDONED, { sessionId, requestId: 3, secretHash: 'ab' }, `given-up-permit ${sessionId} 3 ab`);
    expect(received(topics.PERMIT_ABANDONED, [`given-up-permit ${sessionId} 3`])).to.deep.equal([]);
    check(topics.INTENTS_DATABASE, { place: '7/1' }, '{"kind":"intents","server":"a","place":"7/1"}');
    expect(received(topics.SESSION_MOVED, [`{"kind":"moved","server":"a","session":"${sessionId}"}`])).to.deep.equal(
      [],
    );
    check(
      topics.SESSION_MOVED,
      { session: sessionId, openId: 7, secretHash: 'ab' as Hash },
      `{"kind":"moved","server":"a","session":"${sessionId}","openId":7,"secretHash":"ab"}`,
    );
    check(topics.SEMAPHORE_LIMIT, { how: 'held', key, of: 2 }, 'permits ["held","a","n\\u0000r",2]');
    check(topics.RESOURCE_RESERVED, { key, waits: false, waitedMs: 0 }, 'reserved ["a","n\\u0000r",false,0]');
    check(
      topics.LEASE_REVOKED,
      { resource: key, token: '9', leftMs: 4, now: true },
      '{"kind":"revoke","server":"a","resource":"n\\u0000r","token":"9","leftMs":4,"now":true}',
    );
  });
});
