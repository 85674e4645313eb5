/** Fenced distributed locks. Start with {@link holdfast.client.Holdfast}. */
@NullMarked
package holdfast.client;

import org.jspecify.annotations.NullMarked;
