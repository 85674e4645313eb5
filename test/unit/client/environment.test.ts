import { expect } from 'chai';
import { droppedVariableWarnings } from '../../../client/src/settings/environment.js';

describe('the warning of a dropped variable', () => {
  afterEach(() => Reflect.deleteProperty(globalThis, 'Deno'));

  it('is left out on Deno, which may prompt before it lists the environment', () => {
    const variables = { '\uFEFFHOLDFAST_NAMESPACE': 'shop' };
    const ownKeys = () => expect.fail('the environment was listed');
    expect(droppedVariableWarnings(variables)).to.have.length(1);
    Object.assign(globalThis, { Deno: {} });
    expect(droppedVariableWarnings(new Proxy(variables, { ownKeys }))).to.deep.equal([]);
  });
});
