package holdfast.client;

/** The lock was still held when the wait ended. */
public final class LockHeldException extends HoldfastException {
    private static final long serialVersionUID = 1;

    public LockHeldException(String message) {
        super(message, "HELD", null);
    }
}
