import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { eventually, OverdueError } from '#support/deadline.js';

const failure = (promise: Promise<unknown>): Promise<unknown> => promise.catch((error: unknown) => error);

describe('the waits of the tests', () => {
  it('end while a poll is pending', async () => {
    expect(await failure(eventually(10, 'an answer', () => new Promise(() => undefined)))).to.be.instanceOf(
      OverdueError,
    );
  });

  it('end with the output of a child that has ended or cannot start', async () => {
    const wait = (...command: string[]) => failure(new Child(command).until('a line', () => undefined)).then(String);
    expect(await wait('sh', '-c', 'echo broken >&2; exit 3')).to.include('ended with 3\nbroken');
    expect(await wait('/no/such/program')).to.include('ENOENT');
  });

  it('kill an overdue child, and the groups of its own children', async () => {
    const listener = createServer().listen(0, '127.0.0.1');
    await once(listener, 'listening');
    const connects = `"$0" -e "net.connect(${(listener.address() as AddressInfo).port}, '127.0.0.1')" & wait`;
    const source = `import { Child } from '${import.meta.resolve('#support/child.js')}';
      new Child(['sh', '-c', process.argv[1], process.execPath]);`;
    const child = new Child([process.execPath, '--import', 'tsx', '--input-type=module', '-e', source, connects]);
    const [descendant] = (await once(listener, 'connection')) as [Socket];
    listener.close();
    const [error] = await Promise.all([failure(child.exits(10)), once(descendant.resume(), 'close')]);
    expect(error).to.be.instanceOf(OverdueError);
    expect(await child.stop(10)).to.deep.equal({ code: null, signal: 'SIGKILL' });
  });
});
