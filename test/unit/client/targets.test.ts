import { connect, InvalidArgumentError } from '@holdfast/client';
import { expect } from 'chai';
import { rejectionOf } from '#support/client/harness.js';
import { checkTargets } from '../../../client/src/arguments/targets.js';
import { grpcTarget, isExempt, targetOptions } from '../../../client/src/transport/grpc-target.js';

const ALLOWED = [
  'localhost:7420',
  'dns:7420',
  '[::1]:7420',
  'dns:localhost:7420',
  'dns:///locks.example:7420',
  'dns://10.0.0.1/locks.example:7420',
  'ipv4:127.0.0.1:7420',
  'ipv6:[::1]:7420',
  'unix:/run/holdfast.sock',
  'unix:///run/holdfast.sock',
  'unix:holdfast.sock',
];

const REFUSED = [
  'localhost',
  '',
  ' ',
  'localhost:',
  'localhost:0',
  'localhost:99999',
  'localhost:7420 ',
  'a:1,b:2',
  'http://localhost:7420',
  'https://localhost',
  'localhost:7420/path',
  '::1:7420',
  '[localhost]:7420',
  'dns:///localhost',
  'ipv4:127.0.0.1',
  'ipv4:localhost:7420',
  'ipv6:::1',
  'unix:',
  'unix://run/holdfast.sock',
  7420,
  null,
  {},
];

describe('the targets of a client', () => {
  for (const target of ALLOWED) {
    it(`may be ${target}`, () => expect(checkTargets(target)).to.deep.equal([target]));
  }

  for (const target of REFUSED) {
    it(`may not be ${JSON.stringify(target)}, and connect says so at once`, async () => {
      const error = await rejectionOf(connect(['localhost:7420', target as string]));
      expect(error).to.be.instanceOf(InvalidArgumentError);
      expect(error).to.include({ field: 'targets', value: shown(target) });
      expect(error.message).to.include(`targets is ${shown(target)}; it must be host:port such as localhost:7420`);
    });
  }

  it('are at least one', () => {
    expect(() => checkTargets([])).to.throw(InvalidArgumentError, 'targets is 0; it must be 1 to 64 addresses');
  });
});

function shown(target: unknown): string {
  return target === null || typeof target !== 'object' ? JSON.stringify(target) : '{}';
}

describe('the grpc-js form of a target', () => {
  for (const [target, expected] of [
    ['localhost:7420', 'localhost:7420'],
    ['dns:7420', 'dns:///dns:7420'],
    ['ipv4:7420', 'dns:///ipv4:7420'],
    ['127.0.0.1:7420', 'ipv4:127.0.0.1:7420'],
    ['[::1]:7420', 'ipv6:[::1]:7420'],
    ['999.0.0.1:7420', '999.0.0.1:7420'],
    ['dns:///locks.example:7420', 'dns:///locks.example:7420'],
    ['ipv4:127.0.0.1:7420', 'ipv4:127.0.0.1:7420'],
    ['unix:7420', 'unix:7420'],
  ] as const) {
    it(`is ${expected} for ${target}`, () => expect(grpcTarget(target)).to.equal(expected));
  }
});

describe('no_proxy', () => {
  const cases = [
    ['*', 'locks.example.com:7420', true],
    ['other, Example.COM ,', 'locks.example.com:7420', true],
    ['.example.com', 'example.com:7420', true],
    ['*.example.com:7420', 'locks.example.com:7420', true],
    ['example.com:443', 'example.com:7420', false],
    ['ample.com,', 'example.com:7420', false],
    ['192.0.2.0/24', '192.0.2.7:7420', true],
    ['192.0.2.0/30,192.0.2.0/33,192.0.2.0/,2.7', '192.0.2.7:7420', false],
    ['2001:db8::/32', '[2001:db8::7]:7420', true],
    ['[2001:db8:0::7]:7420', '[2001:db8::7]:7420', true],
    ['2001:db8::8', '[2001:db8::7]:7420', false],
  ] as const;
  it('is read from the first of three variables that is set', () => {
    const { env } = process;
    const usesProxy = (variables: Record<string, string>): unknown => {
      process.env = variables;
      return targetOptions('dns:///locks.example:7420')['grpc.enable_http_proxy'];
    };
    try {
      const sets = [
        {},
        { NO_PROXY: '*', no_proxy: '' },
        { NO_PROXY: '*', no_proxy: 'a' },
        { no_grpc_proxy: '*', no_proxy: 'a' },
      ];
      expect(sets.map((each) => usesProxy(each as Record<string, string>))).to.deep.equal([1, 0, 1, 0]);
    } finally {
      process.env = env;
    }
  });

  for (const [list, address, expected] of cases) {
    it(`${JSON.stringify(list)} ${expected ? 'exempts' : 'does not exempt'} ${address}`, () => {
      expect(isExempt(list, address)).to.equal(expected);
    });
  }
});
