import { FIRST_SEED } from '#support/first-seed.js';
import { ProcessFuzz } from './process-fuzz.js';

describe('fuzzing a server process', () => {
  it('leaks nothing and keeps serving [H7]', async () => {
    const fuzz = await ProcessFuzz.start();
    try {
      await fuzz.batch(FIRST_SEED, { connections: 10, sequences: 4 });
      await fuzz.commandLine(FIRST_SEED);
    } finally {
      await fuzz.stop();
    }
  });
});
