package holdfast.client;

import java.util.List;
import org.jspecify.annotations.Nullable;

/** A lease has ended, or a guard has refused its token. Another client may hold the lock. */
public final class LeaseLostException extends HoldfastException {
    private static final long serialVersionUID = 1;

    /** Bounds the search in a chain of causes, which can be circular. */
    private static final int MAX_CAUSES = 32;

    /** The names whose token a guard has refused. */
    transient @Nullable List<String> displaced;

    private final LossCause how;

    public LeaseLostException(String message, LossCause how, @Nullable Throwable cause) {
        super(message, "LEASE_LOST", cause);
        this.how = how;
    }

    /** Returns why the lease has ended. */
    public LossCause how() {
        return how;
    }

    /** Returns the loss that a failure is or wraps, if there is one. */
    static @Nullable LeaseLostException causeOf(Throwable failure) {
        Throwable cause = failure;
        for (int depth = 0; cause != null && depth < MAX_CAUSES; depth++, cause = cause.getCause()) {
            if (cause instanceof LeaseLostException loss) {
                return loss;
            }
        }
        return null;
    }
}
