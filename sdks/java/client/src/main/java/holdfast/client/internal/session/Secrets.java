package holdfast.client.internal.session;

import com.google.protobuf.ByteString;
import holdfast.client.internal.wire.Acquire;
import java.util.ArrayList;
import java.util.List;

/** The proofs that a claim owns its lease. The client cannot know which of them has reached the store. */
final class Secrets {
    private static final int MAX_EARLIER = 7;

    /** Ordered by age. */
    private final List<ByteString> used = new ArrayList<>(1);
    /** This many are older than the last confirmed secret, and matter only until {@link #outdatedAt}. */
    private int superseded;

    private long outdatedAt;

    /** Puts a new secret and the earlier ones into a request. */
    void sign(Acquire.Builder request, ByteString secret, long now) {
        while (superseded > 0 && (now >= outdatedAt || used.size() > MAX_EARLIER)) {
            used.remove(0);
            superseded--;
        }
        if (used.size() > MAX_EARLIER) {
            // The oldest is the last confirmed secret, which the store probably has.
            used.remove(1);
        }
        request.addAllEarlierSecrets(used).setSecret(secret);
        used.add(secret);
    }

    /** Notes that the store has the newest secret. A Redis node may keep an earlier one until the given time. */
    void confirm(long keptUntil) {
        superseded = used.size() - 1;
        outdatedAt = keptUntil;
    }
}
