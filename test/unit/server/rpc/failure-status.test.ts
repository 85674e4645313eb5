import { ErrorReason, RetryInfo } from '@holdfast/protocol';
import { expect } from 'chai';
import { FAILURE_CODES, failureCode } from '../../../../server/src/core/failure.js';
import { grpcStatus, wireStatus } from '../../../../server/src/rpc/failure-status.js';

describe('Failures as statuses', () => {
  it('map one to one to the protocol’s error reasons', () => {
    const named = Object.keys(FAILURE_CODES).map((reason) => `ERROR_REASON_${reason}`);
    const wire = Object.entries(ErrorReason).filter(
      ([name, value]) => name.startsWith('ERROR_REASON_') && value !== ErrorReason.ERROR_REASON_UNSPECIFIED,
    );
    expect(named).to.have.members(wire.map(([name]) => name));
  });

  it('have a status code for every reason', () => {
    for (const reason of Object.keys(FAILURE_CODES) as (keyof typeof FAILURE_CODES)[]) {
      expect(failureCode(reason), reason).to.be.a('string');
      expect(wireStatus({ reason, message: '' }).code, reason).to.be.within(1, 16);
    }
  });

  it('round the retry delay up to whole milliseconds', () => {
    const { details } = wireStatus({ reason: 'STORE_UNAVAILABLE', message: '', retryAfterMs: 1_250.4 });
    expect(details).to.have.length(2);
    const retry = RetryInfo.decode(details[1]?.value ?? Buffer.alloc(0));
    expect(retry.retryDelay).to.deep.equal({ seconds: 1n, nanos: 251_000_000 });
  });

  it('fit into 4 KiB of headers, whatever their texts, and keep both ends of the message', () => {
    for (const character of ['a', ' ', '倉', '😀', '\ud800']) {
      for (const count of [10, 100, 300, 1_000, 10_000]) {
        const text = character.repeat(count);
        const parts = { field: text, value: text, limit: text, cycle: text, retryAfterMs: 1 };
        const { details, metadata } = grpcStatus({ reason: 'HELD', message: `held: ${text}; wait`, ...parts });
        const [encoded = ''] = metadata.get('grpc-status-details-bin');
        expect(encodeURI(details).length + encoded.toString('base64').length).to.be.below(3_600);
        expect(details).to.match(/^held: .*; wait$/);
      }
    }
  });

  it('always have a message that can be percent-encoded', () => {
    const { details } = grpcStatus({ reason: 'FIELD_INVALID', message: 'half a pair: \ud800' });
    expect(() => encodeURI(details)).not.to.throw();
  });
});
