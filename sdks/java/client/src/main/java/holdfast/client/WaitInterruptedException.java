package holdfast.client;

/** An interrupt has ended a wait and cancelled its request. The thread's interrupt flag is still set. */
public final class WaitInterruptedException extends HoldfastException {
    private static final long serialVersionUID = 1;

    public WaitInterruptedException() {
        super("wait interrupted", "", null);
    }
}
