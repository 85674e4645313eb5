/** The version of this package, as its manifest has it. */
export const VERSION = '0.18.0';

/** Identifies the client to servers and proxies. */
export const USER_AGENT = `holdfast-js/${VERSION}`;
