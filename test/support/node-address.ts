import { redisNodes } from '../../server/src/config/redis-values.js';
import type { NodeAddress } from '../../server/src/store/redlock/node/node-address.js';

/** Reads the URL of one Redis node as the server reads `--redis-nodes`. */
export function nodeAddress(url: string): NodeAddress {
  const read = redisNodes().read(`node=${url}`);
  if ('problem' in read) throw new Error(read.problem);
  return read.value[0]?.address as NodeAddress;
}
