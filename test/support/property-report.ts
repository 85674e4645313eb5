import * as fc from 'fast-check';

/** Checks a property of the stores. Returns the shortest failure with its seed, or an empty text if there is none. */
export async function propertyReport<T>(property: fc.Property<T>, parameters: fc.Parameters<T>): Promise<string> {
  try {
    await fc.assert(property, parameters);
    return '';
  } catch (error) {
    if (!(error instanceof Error && error.cause instanceof Error)) throw error;
    return [`CONFORMANCE_SEED=${parameters.seed}`, error.message, error.cause.message].join('\n');
  }
}
