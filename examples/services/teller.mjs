/** Service A: takes the account's lock, and sends its sequencer to the ledger. */
import { promisify } from 'node:util';
import { credentials } from '@grpc/grpc-js';
import { connectFromEnv } from '@holdfast/client';
import { unary } from '@holdfast/client/grpc';
import { Ledger, serve, Teller } from './bank.mjs';

const client = await connectFromEnv({ background: true });
const ledger = new Ledger(process.env.LEDGER ?? '127.0.0.1:50052', credentials.createInsecure());
const post = promisify(ledger.deposit).bind(ledger);

const deposit = unary(
  (call, signal) =>
    client.using(`accounts/${call.request.account}`, { signal }, (lease) =>
      // `parent` passes the deadline and the cancellation on.
      post({ ...call.request, sequencer: lease.sequencer }, { parent: call }),
    ),
  { repeatable: true }, // because the ledger applies each request once
);

await serve(Teller, { deposit }, process.env.TELLER ?? '127.0.0.1:50051');
