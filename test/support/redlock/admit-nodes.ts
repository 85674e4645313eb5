import {
  membershipStamp,
  nodeTag,
  tagOf,
} from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import { admitNodesWith } from './admission.js';

export { recordOf } from './admission.js';

type AdmitArguments = Parameters<typeof admitNodesWith> extends [unknown, ...infer Rest] ? Rest : never;

/** Calls `admitNodesWith` with the tag functions from the server's sources. */
export const admitNodes = (...args: AdmitArguments): ReturnType<typeof admitNodesWith> =>
  admitNodesWith({ membershipStamp, nodeTag, tagOf }, ...args);
