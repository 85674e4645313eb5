package holdfast.client;

/** A request or a sequencer is invalid or not permitted. Repeating the call does not help. */
public final class RefusedException extends HoldfastException {
    private static final long serialVersionUID = 1;

    public RefusedException(String message, String reason) {
        super(message, reason, null);
    }
}
