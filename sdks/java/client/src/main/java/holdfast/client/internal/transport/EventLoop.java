package holdfast.client.internal.transport;

import static holdfast.client.internal.session.Moment.MILLISECOND;

import holdfast.client.internal.session.Moment;
import io.netty.channel.SingleThreadIoEventLoop;
import io.netty.channel.nio.NioIoHandler;
import io.netty.util.concurrent.DefaultThreadFactory;
import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import org.jspecify.annotations.Nullable;

/**
 * The one thread that runs a session and its sockets, and the pools for everything that could block that thread.
 *
 * <p>The loop shares no lock with the application, because a starved virtual thread could hold one for seconds. All
 * threads are daemon platform threads. Those of the pools end after an idle second.
 */
public final class EventLoop implements Executor {
    public static final Logger LOG = System.getLogger("holdfast.client");

    private static final long ORIGIN = System.nanoTime();
    private static final int POOL_THREADS = 16;
    private static final int QUEUED_WARNINGS = 1_000;

    final SingleThreadIoEventLoop netty = new SingleThreadIoEventLoop(
            null, new DefaultThreadFactory("holdfast-session", true), NioIoHandler.newFactory());
    /** Runs DNS, file reads, token suppliers and TLS handshakes. */
    final Executor connectors = newPool("holdfast-connect", POOL_THREADS, POOL_THREADS);

    /** No notice may be dropped. Each registered listener is queued at most once, which bounds the queue. */
    private final Executor listeners = newPool("holdfast-listener", POOL_THREADS, Integer.MAX_VALUE);

    private final ThreadPoolExecutor logger = newPool("holdfast-log", 1, QUEUED_WARNINGS);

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

    /** Queues a task, or drops it if the loop has stopped. */
    @Override
    public void execute(Runnable task) {
        offer(task);
    }

    /** Queues a task, and returns false if the loop has stopped. */
    public boolean offer(Runnable task) {
        try {
            netty.execute(() -> runLogged(task));
            return true;
        } catch (RejectedExecutionException stopped) {
            return false;
        }
    }

    /** Plans a task, and returns what cancels it. Call both on the loop. */
    public Runnable schedule(long delay, Runnable task) {
        Future<?> planned = netty.schedule(() -> runLogged(task), delay, TimeUnit.NANOSECONDS);
        return () -> planned.cancel(false);
    }

    public void callListener(Runnable listener) {
        listeners.execute(() -> runLogged(listener));
    }

    /** Logs on another thread, and drops the message if the log is far behind. */
    public void warn(String message, @Nullable Throwable cause) {
        logger.execute(() -> LOG.log(Level.WARNING, message, cause));
    }

    /** Stops the thread after the queued tasks. The result completes when it has ended. */
    public Future<?> stop() {
        return netty.shutdownGracefully(0, 1, TimeUnit.SECONDS);
    }

    private void runLogged(Runnable task) {
        try {
            task.run();
        } catch (RuntimeException | Error failure) {
            warn("uncaught exception on " + Thread.currentThread().getName(), failure);
        }
    }
}
