import { RETIRED_MS } from '../../../../core/ports/store.js';
import { tagEnd } from '../../coordinator/members/cluster-record.js';
import type { BatchOperation, ControlCommand } from '../../coordinator/nodes/redis-node.js';
import { REFUSED_IN_SCRIPT } from '../node-fault.js';
import { nodeKeys } from '../node-keys.js';
import { BATCH_SCRIPTS } from './batch-scripts.js';
import { CONTROL_SCRIPTS, PAGED_SCRIPTS } from './control-scripts.js';
import { LUA_SOURCES } from './gen/lua-sources.js';

export type ScriptName = BatchOperation | ControlCommand['kind'];

/** The SHA of each script at one node. */
export type ScriptShas = Readonly<Record<ScriptName, string>>;

/** The texts of all scripts for one node. */
export function scriptTexts(constants: ScriptConstants): readonly (readonly [name: ScriptName, text: string])[] {
  const scripts: readonly { readonly name: ScriptName }[] = [
    ...Object.values(BATCH_SCRIPTS),
    ...Object.values(PAGED_SCRIPTS),
    ...Object.values(CONTROL_SCRIPTS),
  ];
  const beginning = scriptBeginning(constants);
  return scripts.map(({ name }) => [name, `${beginning}\n${luaSource(name.replace('_', '-'))}`] as const);
}

/** Names the stored format in a comment of each script. No server compares it, so raising it refuses none. */
const WIRE_VERSION = 3;

/**
 * Values written into the text of every script, so that its SHA covers them. None may be specific to one server,
 * because Redis caches every script until it restarts.
 */
export interface ScriptConstants {
  /** The `run_id` of the Redis process. Any other process answers NOSCRIPT. */
  readonly identity: string;
  readonly database: number;
  readonly clusterId: string;
  /** `hash/generation`, as servers of release 0.1.0 store it. */
  readonly configuration: string;
  /** How far a proposed fencing token, which is a time, may be from the node's clock. */
  readonly windowMs: number;
  /** How long the node remembers the highest token that it has accepted for an idle lock. */
  readonly ballotMs: number;
  /** The TTL of the key that identifies the node's membership and data. */
  readonly stampTtlMs: number;
  /** Whether other lock libraries use the same keys. */
  readonly sharedKeys: boolean;
  /** A glob that matches every lock key. */
  readonly lockPattern: string;
}

/** Returns the text that starts every script for one node: its constants and `lua/lib/prelude.lua`. */
export function scriptBeginning(constants: ScriptConstants): string {
  return [`-- Holdfast, wire version ${WIRE_VERSION}`, declarations(constants), luaSource('lib/prelude')].join('\n');
}

/** Returns `lua/NAME.lua` with its `--#include NAME` lines expanded and its comment lines removed. */
export function luaSource(name: string): string {
  const source = LUA_SOURCES[name];
  if (source === undefined) throw new Error(`unknown Lua file: ${name}.lua`);
  return source.replace(/^ *--(?:#include (\S+)|.*)\n/gm, (_line, included?: string) =>
    included === undefined ? '' : luaSource(included),
  );
}

/** Returns one Lua `local` per constant. A name that ends in `_PX` is an expiry in milliseconds, for `SET … PX`. */
function declarations(constants: ScriptConstants): string {
  const keys = nodeKeys(constants.clusterId);
  const values: Readonly<Record<string, string | number | boolean>> = {
    IDENTITY: constants.identity,
    TAG_END: tagEnd(constants.identity),
    DATABASE: String(constants.database),
    LOCK_PATTERN: constants.lockPattern,
    SAME_KEY_MODE: constants.sharedKeys,
    WINDOW_US: Math.floor(constants.windowMs * 1_000),
    BALLOT_PX: String(Math.ceil(constants.ballotMs)),
    RETIRED_PX: String(RETIRED_MS),
    MEMBERSHIP_PX: String(Math.ceil(constants.stampTtlMs)),
    MEMBERSHIP_KEY: keys.membership,
    MEMBERSHIP_BACKUP_KEY: keys.membershipBackup,
    RECORD_KEY: keys.record,
    PROPOSAL_KEY: keys.proposal,
    LATEST_EXPIRY_KEY: keys.latestExpiry,
    REACHABILITY_KEY: keys.reachability,
    LAST_GRANT_KEY: keys.lastGrant,
    MAX_TTL_KEY: keys.maxTtl,
    SERVER_TTLS_KEY: keys.serverTtls,
    TENURE_KEY: keys.tenure,
    COPY_KEY: keys.copy,
    OWN_VALUES_KEY: keys.ownValues,
    ANY_WAITERS_KEY: keys.anyWaiters,
    HINTS_CHANNEL: keys.hints,
    V1_ADMISSION_KEY: keys.v1Admission,
    V1_QUARANTINE_KEY: keys.v1Quarantine,
    V1_CONFIGURATION_KEY: keys.v1Configuration,
    V1_CONFIGURATION: constants.configuration,
    ACL_ERROR_7_0: REFUSED_IN_SCRIPT[0],
    ACL_ERROR: REFUSED_IN_SCRIPT[1],
  };
  return Object.entries(values)
    .map(([name, value]) => `local ${name} = ${typeof value === 'string' ? luaString(value) : value}`)
    .join('\n');
}

/** Quotes any text as a Lua string literal. */
export function luaString(text: string): string {
  const bytes = Buffer.from(text, 'utf8').toString('latin1');
  // Every byte except printable ASCII other than `'` and `\` becomes a decimal escape.
  const escaped = bytes.replace(/[^ -&(-[\]-~]/g, (byte) => `\\${String(byte.charCodeAt(0)).padStart(3, '0')}`);
  return `'${escaped}'`;
}
