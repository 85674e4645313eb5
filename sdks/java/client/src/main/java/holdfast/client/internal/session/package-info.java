/**
 * The client's side of docs/internals/protocol.md. This package is not part of the API.
 *
 * <p>One thread calls everything here. Clocks, timers and connections come through {@link Ports}, so that the tests run
 * in virtual time. Times are in nanoseconds unless their names say otherwise.
 */
@NullMarked
package holdfast.client.internal.session;

import org.jspecify.annotations.NullMarked;
