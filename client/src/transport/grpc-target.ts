import { BlockList, isIP } from 'node:net';
import type { ChannelOptions } from '@grpc/grpc-js';
import { addressesOf, isLocalTarget } from '../arguments/targets.js';
import { USER_AGENT } from '../version.js';

/**
 * Adds an explicit scheme where grpc-js needs one. It would misread the host in `dns:7420` as a scheme, and would
 * resolve IP addresses using a timer that tests may have faked.
 */
export function grpcTarget(target: string): string {
  if (/^(?:dns|ipv4|ipv6):\d+$/.test(target)) return `dns:///${target}`;
  const [, bracketed, plain = ''] = /^(?:\[([^\]]+)\]|([\d.]+)):\d+$/.exec(target) ?? [];
  if (isIP(bracketed ?? '') === 6) return `ipv6:${target}`;
  return isIP(plain) === 4 ? `ipv4:${target}` : target;
}

/**
 * Returns the gRPC channel options for a target. A local target never goes through the HTTP proxy, which could not
 * reach it and would see the access token. Neither does a target that `no_proxy` exempts.
 */
export function targetOptions(target: string): ChannelOptions {
  const { NO_PROXY, no_grpc_proxy: forGrpc, no_proxy: forAll } = process.env;
  const exemptions = forGrpc || forAll || NO_PROXY || '';
  const isDirect = isLocalTarget(target) || addressesOf(target).every((address) => isExempt(exemptions, address));
  return {
    'grpc.service_config_disable_resolution': 1,
    'grpc.enable_http_proxy': isDirect ? 0 : 1,
    'grpc.primary_user_agent': USER_AGENT,
  };
}

/**
 * Whether a `no_proxy` list exempts an address from the proxy. The Python and Go SDKs follow the same rules. An entry
 * is `*`, a host name that includes its subdomains, an IP address or a range of them, each with an optional port.
 */
export function isExempt(list: string, hostAndPort: string): boolean {
  const { host, port } = split(hostAndPort.toLowerCase());
  return list
    .toLowerCase()
    .split(',')
    .map((entry) => split(entry.trim()))
    .some((entry) => (entry.port === undefined || entry.port === port) && matches(entry.host, host));
}

function split(text: string): { readonly host: string; readonly port: string | undefined } {
  const [, bracketed, plain, port] = /^(?:\[([^\]]*)\]|([^:]*))(?::(\d+))?$/.exec(text) ?? [];
  // An IPv6 address without brackets has no port.
  return { host: (bracketed ?? plain ?? text).replace(/\.$/, ''), port };
}

function matches(pattern: string, host: string): boolean {
  if (pattern === '*') return true;
  const version = isIP(host);
  if (version === 0) {
    const domain = pattern.replace(/^\*?\./, '');
    return domain !== '' && (host === domain || host.endsWith(`.${domain}`));
  }
  const [type, maxBits] = version === 4 ? (['ipv4', 32] as const) : (['ipv6', 128] as const);
  const [, address = '', bits = maxBits] = /^([^/]+)(?:\/(\d+))?$/.exec(pattern) ?? [];
  if (isIP(address) !== version || Number(bits) > maxBits) return false;
  const range = new BlockList();
  range.addSubnet(address, Number(bits), type);
  return range.check(host, type);
}
