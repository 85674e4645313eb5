package holdfast.client.internal.session;

import org.jspecify.annotations.Nullable;

/** At most one planned task. */
final class Timer {
    private final Ports ports;
    private @Nullable Runnable cancel;

    Timer(Ports ports) {
        this.ports = ports;
    }

    void set(long delay, Runnable task) {
        stop();
        cancel = ports.schedule(delay, () -> {
            cancel = null;
            task.run();
        });
    }

    boolean isSet() {
        return cancel != null;
    }

    void stop() {
        if (cancel != null) {
            cancel.run();
            cancel = null;
        }
    }
}
