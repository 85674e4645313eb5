package holdfast.client;

import holdfast.client.internal.session.Failure;
import org.jspecify.annotations.Nullable;

/** A failure of a call to Holdfast. It is unchecked, so that a transaction manager rolls back. */
public class HoldfastException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final String reason;

    public HoldfastException(String message, String reason, @Nullable Throwable cause) {
        super(message, cause);
        this.reason = reason;
    }

    /** Returns the protocol's error reason, such as {@code LIMIT_REACHED}, or an empty text if there is none. */
    public String reason() {
        return reason;
    }

    /** Call this on the thread that throws, so that the stack is the caller's. */
    static HoldfastException of(Failure failure) {
        if (failure.is("HELD")) {
            return new LockHeldException("lock held: " + failure.message());
        }
        return failure.isTransient()
                ? new UnavailableException("unavailable: " + failure.message(), failure.reason(), null)
                : new RefusedException("refused: " + failure.message(), failure.reason());
    }
}
