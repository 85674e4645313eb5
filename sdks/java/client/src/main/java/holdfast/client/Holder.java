package holdfast.client;

import java.time.Duration;
import java.util.OptionalInt;

/**
 * One holder of a name.
 *
 * @param clientName the name of its client
 * @param value the {@link Request#value value} that it has published, or an empty text
 * @param leaseId the id of its lease
 * @param token its fencing token
 * @param isShared whether it has a read lock
 * @param slot the index of its permit, and nothing for a lock
 * @param remaining the time until the store frees the lease unless it is extended, or zero if that is unknown
 */
public record Holder(
        String clientName,
        String value,
        String leaseId,
        long token,
        boolean isShared,
        OptionalInt slot,
        Duration remaining) {}
