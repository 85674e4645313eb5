package holdfast.client;

import static java.util.Objects.requireNonNull;

import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import org.jspecify.annotations.Nullable;

/**
 * A value that is set once, and limited waits for it. Do not wait for a CompletableFuture instead: in the common pool,
 * that wait runs other tasks, which may need the lock that their thread has just been granted.
 */
final class Latch<T> {
    private final AtomicReference<@Nullable T> value = new AtomicReference<>();
    private final CountDownLatch done = new CountDownLatch(1);

    /** Sets the value, and returns false if another came first. */
    boolean complete(T result) {
        boolean isFirst = value.compareAndSet(null, result);
        done.countDown();
        return isFirst;
    }

    boolean isDone() {
        return value.get() != null;
    }

    T get() {
        return requireNonNull(value.get());
    }

    /** Returns whether the value was set in time. */
    boolean await(long nanos) {
        failIfInterrupted();
        var wait = new Wait(nanos);
        try {
            // The pool adds a thread for this one, because a holder's next stage may need it.
            ForkJoinPool.managedBlock(wait);
        } catch (RejectedExecutionException | InterruptedException poolIsFullOrStopping) {
            wait.block();
        }
        if (!isDone()) {
            failIfInterrupted();
        }
        return isDone();
    }

    /** Keeps the thread's interrupt flag. */
    void awaitUninterruptibly(long nanos) {
        long start = System.nanoTime();
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    await(nanos - (System.nanoTime() - start));
                    return;
                } catch (WaitInterruptedException interrupt) {
                    wasInterrupted = Thread.interrupted();
                }
            }
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    static void failIfInterrupted() {
        if (Thread.currentThread().isInterrupted()) {
            throw new WaitInterruptedException();
        }
    }

    private final class Wait implements ForkJoinPool.ManagedBlocker {
        private final long nanos;

        Wait(long nanos) {
            this.nanos = nanos;
        }

        @Override
        public boolean isReleasable() {
            return nanos <= 0 || isDone();
        }

        @Override
        public boolean block() {
            try {
                var _ = done.await(nanos, TimeUnit.NANOSECONDS);
            } catch (InterruptedException interrupt) {
                Thread.currentThread().interrupt();
            }
            return true;
        }
    }
}
