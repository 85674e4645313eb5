/** Loads bank.proto, and starts a plain grpc-js server. */
import { promisify } from 'node:util';
import { loadPackageDefinition, Server, ServerCredentials } from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';

const definition = loadSync(`${import.meta.dirname}/bank.proto`, { longs: String, defaults: true });
export const { Ledger, Teller } = loadPackageDefinition(definition).bank;

export async function serve({ service }, handlers, address) {
  const server = new Server();
  server.addService(service, handlers);
  await promisify(server.bindAsync).call(server, address, ServerCredentials.createInsecure());
  process.stdout.write(`listening on ${address}\n`);
}
