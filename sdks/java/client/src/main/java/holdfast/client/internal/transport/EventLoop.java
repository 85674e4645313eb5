package holdfast.client.internal.transport;

import static holdfast.client.internal.session.Moment.MILLISECOND;

import holdfast.client.internal.Log;
import holdfast.client.internal.session.Moment;
import io.netty.channel.SingleThreadIoEventLoop;
import io.netty.channel.nio.NioIoHandler;
import io.netty.util.concurrent.DefaultThreadFactory;
import java.lang.System.Logger.Level;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.jspecify.annotations.Nullable;

/**
 * The one thread that runs a session and its sockets, and the pools for everything that could block that thread.
 *
 * <p>The loop shares no lock with the application, because a starved virtual thread could hold one for seconds. That
 * rules out the JDK's scheduled executors, whose queues have a lock. All threads are daemon platform threads. Those of
 * the pools end after an idle second.
 *
 * <p>An Error, usually for lack of memory, can strike any step of the loop, and Netty's own. The loop then pauses, and
 * does nothing else until its recovery has run to the end.
 */
public final class EventLoop implements Executor {
    private static final long ORIGIN = System.nanoTime();
    private static final int POOL_THREADS = 16;
    private static final int QUEUED_WARNINGS = 1_000;
    private static final long ERROR_PAUSE_MS = 250;

    static {
        // Netty's listener at the Flight Recorder would keep this class loader alive. Netty reads the property at its
        // first use, which is in this class. The build renames it, so the application's own Netty is not affected.
        System.setProperty("io.netty.jfr.enabled", "false");
    }

    /** Runs DNS, file reads, token suppliers and TLS handshakes. */
    public final Executor connectors = newPool("holdfast-connect", POOL_THREADS, POOL_THREADS);

    final SingleThreadIoEventLoop netty =
            new SingleThreadIoEventLoop(
                    null, new DefaultThreadFactory("holdfast-session", true), NioIoHandler.newFactory()) {
                @Override
                protected void run() {
                    do {
                        try {
                            super.run();
                        } catch (Error error) {
                            recover(error);
                        }
                    } while (!isShuttingDown());
                }
            };

    /** No notice may be dropped. Each registered listener is queued at most once, which bounds the queue. */
    private final Executor listeners = newPool("holdfast-listener", POOL_THREADS, Integer.MAX_VALUE);

    private final ThreadPoolExecutor logger = newPool("holdfast-log", 1, QUEUED_WARNINGS);
    private volatile Consumer<Throwable> recovery = error -> {};

    public EventLoop() {
        logger.setRejectedExecutionHandler(new ThreadPoolExecutor.DiscardPolicy());
    }

    private static ThreadPoolExecutor newPool(String name, int threads, int queued) {
        var pool = new ThreadPoolExecutor(
                threads,
                threads,
                1,
                TimeUnit.SECONDS,
                new LinkedBlockingQueue<>(queued),
                new DefaultThreadFactory(name, true));
        pool.allowCoreThreadTimeOut(true);
        return pool;
    }

    public static Moment now() {
        return new Moment(System.nanoTime() - ORIGIN, System.currentTimeMillis() * MILLISECOND);
    }

    /** Sets what the loop runs after an Error. It is run again if it fails too. */
    public void setRecovery(Consumer<Throwable> recovery) {
        this.recovery = recovery;
    }

    /** Keeps a lasting error from causing a busy loop. This needs no memory. */
    public static void pauseAfterError() {
        try {
            Thread.sleep(ERROR_PAUSE_MS);
        } catch (InterruptedException | OutOfMemoryError shortened) {
            // The next pause is whole, because the flag is now clear.
        }
    }

    /** Queues a task, or drops it if the loop has stopped. */
    @Override
    public void execute(Runnable task) {
        offer(task);
    }

    /** Queues a task, and returns false if the loop has stopped. */
    public boolean offer(Runnable task) {
        try {
            netty.execute(() -> runTask(task));
            return true;
        } catch (RejectedExecutionException stopped) {
            return false;
        }
    }

    /** Plans a task, and returns what cancels it. Call both on the loop. */
    public Runnable schedule(long delay, Runnable task) {
        Future<?> planned = netty.schedule(() -> runTask(task), delay, TimeUnit.NANOSECONDS);
        return () -> planned.cancel(false);
    }

    /** Runs a listener on another thread, as soon as one can be started. Call this on the loop. */
    public void callListener(Runnable listener) {
        try {
            listeners.execute(() -> {
                try {
                    listener.run();
                } catch (RuntimeException | Error failure) {
                    warnUncaught(failure);
                }
            });
        } catch (OutOfMemoryError noThread) {
            // A recovery would end the stream, and a new stream needs a thread too.
            schedule(ERROR_PAUSE_MS * MILLISECOND, () -> callListener(listener));
        }
    }

    /** Logs on another thread, and drops the message if the log is far behind. */
    public void warn(String message, @Nullable Throwable cause) {
        try {
            logger.execute(() -> Log.sink.write(Level.WARNING, message, cause));
        } catch (OutOfMemoryError noThread) {
            // A process that can start no thread can still extend its leases.
        }
    }

    /** Stops the thread after the queued tasks, and waits up to a second for that. */
    public void stop() {
        netty.shutdownGracefully(0, 1, TimeUnit.SECONDS).awaitUninterruptibly(1, TimeUnit.SECONDS);
    }

    private void runTask(Runnable task) {
        try {
            task.run();
        } catch (RuntimeException failure) {
            warnUncaught(failure);
        } catch (Error error) {
            recover(error);
        }
    }

    private void recover(Error error) {
        boolean isRecovered = false;
        while (!isRecovered && !netty.isShuttingDown()) {
            try {
                pauseAfterError();
                recovery.accept(error);
                warnUncaught(error);
                isRecovered = true;
            } catch (RuntimeException | Error again) {
                // Logging would need memory too. Callers fail at their own limits meanwhile.
            }
        }
    }

    private void warnUncaught(Throwable failure) {
        warn("uncaught exception on " + Thread.currentThread().getName(), failure);
    }
}
