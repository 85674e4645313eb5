/** The CLI's own exit codes. Scripts depend on them. They follow `sysexits.h` and shell conventions where possible. */
export const EXIT = {
  usage: { code: 64, meaning: 'Invalid command line.' },
  unavailable: { code: 69, meaning: 'The servers or their store are unavailable.' },
  defect: { code: 70, meaning: 'Internal error, or Node.js is too old.' },
  outputFailed: { code: 74, meaning: 'The output could not be written.' },
  notAcquired: {
    code: 75,
    meaning: 'The resource was not acquired, or no leader was found, within `--wait` or the window of a tick.',
  },
  leaseLost: { code: 76, meaning: 'The lease was lost or about to be. A command that ran under it was stopped.' },
  accessDenied: { code: 77, meaning: 'Authentication failed or permission was denied.' },
  refused: {
    code: 78,
    meaning: 'The server refused the request, or could not confirm all of it. The message says which.',
  },
  outcomeUnknown: { code: 79, meaning: 'The outcome of the work is unknown: check it, then settle the key.' },
  jobOverdue: { code: 80, meaning: 'No run of the job has succeeded within `--expect-within`.' },
  tickFailed: { code: 81, meaning: 'Another run of the tick has failed.' },
  tickNotOwed: { code: 82, meaning: 'The tick has no record, and is past `--within` or not after `--since`.' },
  notExecutable: { code: 126, meaning: 'The command was found but could not be started.' },
  notFound: { code: 127, meaning: 'The command was not found.' },
} as const;

/** Added to the number of the signal that ended the command, or that interrupted `holdfast` before it started. */
export const SIGNAL_BASE = 128;

export const MAX_EXIT_CODE = 255;
