type Api = typeof import('@opentelemetry/api');

/** The global through which all copies of version 1 of the API share what an application has registered. */
const REGISTRATIONS = Symbol.for('opentelemetry.js.api.1');

let loaded: { readonly api?: Api } | undefined;

/** Yarn installs no peer dependencies, so the API may be missing. */
function load(): { readonly api?: Api } {
  try {
    return { api: require('@opentelemetry/api') };
  } catch {
    return {};
  }
}

/**
 * Returns the OpenTelemetry API once the application has set it up. Until then there are no spans to pass on, and
 * loading it would only slow the start. It is a peer dependency: a newer copy would not see an older one's context.
 */
function apiInUse(): Api | undefined {
  if (REGISTRATIONS in globalThis) loaded ??= load();
  return loaded?.api;
}

export = { apiInUse };
