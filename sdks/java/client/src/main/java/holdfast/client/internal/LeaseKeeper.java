package holdfast.client.internal;

import holdfast.client.Lease;
import holdfast.client.Request;
import org.jspecify.annotations.Nullable;

/** Lets Spring keep a closed lease until the transaction of its holder has ended. Runs on the holder's thread. */
public interface LeaseKeeper {
    /** A client, whose leases can be kept. */
    interface Owner {
        void setKeeper(LeaseKeeper keeper);
    }

    /** A lease that is released when its holder and every transaction that keeps it have ended their uses. */
    interface Kept extends Lease {
        /**
         * Ends a transaction's use, and throws nothing after a loss. Returns the wait for the release. Its limit counts
         * from this call, so that the limits of several leases do not add up.
         */
        Runnable endUse();
    }

    /** Returns whether the thread's transaction takes over the holder's use of a lease. */
    boolean keep(Kept lease);

    /** Notes that what the thread has read so far may be older than the last holder's writes. */
    void onGrant();

    /** Returns the lease that a transaction of this thread keeps for one of a request's names. */
    @Nullable
    Kept find(Request request, String name);
}
