/**
 * The application's copy of the OpenTelemetry API, which is a peer dependency: a newer copy would not see the context of
 * an older one. Yarn installs no peers, so the API may be missing. The application then has no spans to pass on.
 */
function load(): typeof import('@opentelemetry/api') | undefined {
  try {
    return require('@opentelemetry/api');
  } catch {
    return undefined;
  }
}

export = { api: load() };
