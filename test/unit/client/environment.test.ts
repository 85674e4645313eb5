import { expect } from 'chai';
import { droppedVariableWarnings } from '../../../client/src/settings/environment.js';

describe('the warning of a dropped variable', () => {
  afterEach(() => Reflect.deleteProperty(process.versions, 'deno'));

  it('is left out on Deno, which may prompt before it lists the environment', () => {
    const variables = { '\uFEFFHOLDFAST_NAMESPACE': 'shop' };
    const ownKeys = () => expect.fail('the environment was listed');
    expect(droppedVariableWarnings(variables)).to.have.length(1);
    Object.assign(process.versions, { deno: '2.9.6' });
    expect(droppedVariableWarnings(new Proxy(variables, { ownKeys }))).to.deep.equal([]);
  });
});
