package holdfast.client;

import org.jspecify.annotations.Nullable;

/** A tick of a job was begun and has no outcome, so its work may be done, partly done or not done. */
public final class OutcomeUnknownException extends HoldfastException {
    private static final long serialVersionUID = 1;

    public OutcomeUnknownException(String message, @Nullable Throwable cause) {
        super(message, "", cause);
    }
}
