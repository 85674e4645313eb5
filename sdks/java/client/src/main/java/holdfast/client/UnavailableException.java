package holdfast.client;

import org.jspecify.annotations.Nullable;

/** No server could serve a call in time, or a guard has timed out. A later call may succeed. */
public final class UnavailableException extends HoldfastException {
    private static final long serialVersionUID = 1;

    public UnavailableException(String message, String reason, @Nullable Throwable cause) {
        super(message, reason, cause);
    }
}
