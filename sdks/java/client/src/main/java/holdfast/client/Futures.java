package holdfast.client;

import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/** Limited waits for futures that never fail. Each returns whether its future has completed. */
final class Futures {
    private Futures() {}

    static boolean await(Future<?> future, long nanos) {
        failIfInterrupted();
        try {
            future.get(nanos, TimeUnit.NANOSECONDS);
            return true;
        } catch (TimeoutException late) {
            return false;
        } catch (InterruptedException interrupt) {
            Thread.currentThread().interrupt();
            throw new WaitInterruptedException();
        } catch (ExecutionException defect) {
            throw new IllegalStateException(defect);
        }
    }

    /** Keeps the thread's interrupt flag. */
    static boolean awaitUninterruptibly(Future<?> future, long nanos) {
        long start = System.nanoTime();
        boolean wasInterrupted = false;
        try {
            while (true) {
                try {
                    return await(future, nanos - (System.nanoTime() - start));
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
}
