/** Deposits 100 cents under the request id that is given as the argument. */
import { credentials } from '@grpc/grpc-js';
import { Teller } from './bank.mjs';

const teller = new Teller(process.env.TELLER ?? '127.0.0.1:50051', credentials.createInsecure());
const request = { requestId: process.argv[2], account: 1, cents: 100 };
teller.deposit(request, { deadline: Date.now() + 30_000 }, (error, receipt) => {
  if (error) throw error;
  process.stdout.write(`balance: ${receipt.balance}\n`);
});
