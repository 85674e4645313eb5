/** With Spring Boot, inject {@link holdfast.client.Holdfast} and {@link holdfast.spring.FencedTransactions}. */
@NullMarked
package holdfast.spring;

import org.jspecify.annotations.NullMarked;
