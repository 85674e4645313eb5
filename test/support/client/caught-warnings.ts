/** Collects the warnings of the process instead of printing them, until it is disposed. */
export class CaughtWarnings implements Disposable {
  readonly messages: string[] = [];
  /** For example `HOLDFAST_LEASE_LOST`. */
  readonly codes: (string | undefined)[] = [];
  readonly #emitWarning = process.emitWarning;

  constructor() {
    process.emitWarning = ((message: string, options?: NodeJS.EmitWarningOptions): void => {
      this.messages.push(message);
      this.codes.push(options?.code);
    }) as typeof process.emitWarning;
  }

  [Symbol.dispose](): void {
    process.emitWarning = this.#emitWarning;
  }
}
