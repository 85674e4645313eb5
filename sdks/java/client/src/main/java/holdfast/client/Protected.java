package holdfast.client;

import java.util.List;

/** What the receiver of a sequencer protects, and so what the sender must hold. It is immutable. */
public final class Protected {
    final List<String> names;
    final boolean isSemaphore;
    final String namespace;

    private Protected(List<String> names, boolean isSemaphore, String namespace) {
        this.names = names;
        this.isSemaphore = isSemaphore;
        this.namespace = namespace;
    }

    /** Requires an exclusive lock on all of these names. */
    public static Protected lock(String... names) {
        return new Protected(Arguments.names(names), false, "default");
    }

    /** Requires permits of this semaphore. */
    public static Protected semaphore(String name) {
        return new Protected(Arguments.names(name), true, "default");
    }

    /** Returns a copy for another namespace than {@code default}. */
    public Protected namespace(String name) {
        return new Protected(names, isSemaphore, Arguments.name("namespace", name));
    }
}
