package holdfast.client;

import org.jspecify.annotations.Nullable;

/** A lease has ended, or a guard has refused its token. Another client may hold the lock. */
public final class LeaseLostException extends HoldfastException {
    private static final long serialVersionUID = 1;

    private final LossCause how;

    public LeaseLostException(String message, LossCause how, @Nullable Throwable cause) {
        super(message, "LEASE_LOST", cause);
        this.how = how;
    }

    /** Returns why the lease has ended. */
    public LossCause how() {
        return how;
    }
}
