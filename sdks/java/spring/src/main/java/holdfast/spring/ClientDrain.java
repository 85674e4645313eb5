package holdfast.spring;

import holdfast.client.Holdfast;
import java.time.Duration;
import java.util.List;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationListener;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.event.ContextClosedEvent;

/**
 * Shuts the clients down after web servers, schedulers and listeners have stopped, and before any bean is destroyed.
 * Work that Spring does not wait for, such as a job on a virtual thread, then keeps its lease and its connection pool.
 */
final class ClientDrain implements SmartLifecycle, ApplicationListener<ContextClosedEvent> {
    /** Lower phases stop later. A plain Lifecycle has 0, and Spring's servers and schedulers have more. */
    private static final int PHASE = -1_000;

    private final ApplicationContext context;
    private final Duration grace;
    private volatile List<Holdfast> clients = List.of();
    private volatile boolean isContextClosing;

    ClientDrain(ApplicationContext context, Duration grace) {
        this.context = context;
        this.grace = grace;
    }

    @Override
    public void start() {
        clients =
                List.copyOf(context.getBeansOfType(Holdfast.class, false, true).values());
    }

    @Override
    public void onApplicationEvent(ContextClosedEvent event) {
        if (event.getApplicationContext().equals(context)) {
            isContextClosing = true;
        }
    }

    @Override
    public boolean supportsAsyncExecution() {
        return false;
    }

    @Override
    public void stop() {
        // A context that is only paused, as between tests, starts again. A closed client could not.
        if (isContextClosing) {
            clients.forEach(client -> client.shutdown(grace));
            clients = List.of();
        }
    }

    @Override
    public boolean isRunning() {
        return !clients.isEmpty();
    }

    @Override
    public int getPhase() {
        return PHASE;
    }
}
