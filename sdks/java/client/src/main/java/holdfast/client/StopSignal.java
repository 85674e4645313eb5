package holdfast.client;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/** Ends the waits of background work from another thread, without an interrupt. */
final class StopSignal {
    final Latch<Boolean> fired = new Latch<>();

    private final Set<Runnable> cancellations = ConcurrentHashMap.newKeySet();

    void fire() {
        fired.complete(true);
        cancellations.forEach(Runnable::run);
    }

    boolean hasFired() {
        return fired.isDone();
    }

    /** Does work that {@code cancel} can end. That must not block, and may be called more than once. */
    <T> T during(Runnable cancel, Supplier<T> work) {
        cancellations.add(cancel);
        try {
            if (hasFired()) {
                cancel.run();
            }
            return work.get();
        } finally {
            cancellations.remove(cancel);
        }
    }
}
