/** Must match the version in package.json. */
export const VERSION = '0.18.0';
