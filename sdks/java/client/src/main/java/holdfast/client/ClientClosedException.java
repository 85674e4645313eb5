package holdfast.client;

/** The client is closed, or is shutting down. */
public final class ClientClosedException extends HoldfastException {
    private static final long serialVersionUID = 1;

    public ClientClosedException() {
        super("client closed: it takes no further requests", "", null);
    }
}
