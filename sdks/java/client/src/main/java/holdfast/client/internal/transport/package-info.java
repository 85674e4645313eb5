/** The threads, gRPC channels and TLS under a session. This package is not part of the API. */
@NullMarked
package holdfast.client.internal.transport;

import org.jspecify.annotations.NullMarked;
