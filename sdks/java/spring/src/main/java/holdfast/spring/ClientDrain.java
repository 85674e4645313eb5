package holdfast.spring;

import holdfast.client.Holdfast;
import java.time.Duration;
import java.util.List;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationListener;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.util.ClassUtils;

/**
 * Shuts the clients down after web servers, schedulers and listeners have stopped, and before any bean is destroyed.
 * Work that Spring does not wait for, such as a job on a virtual thread, then keeps its lease and its connection pool.
 */
final class ClientDrain implements SmartLifecycle, ApplicationListener<ContextClosedEvent> {
    /** Lower phases stop later. A plain Lifecycle has 0, and Spring's servers and schedulers have more. */
    private static final int PHASE = -1_000;

    private static final String REDIS_CONNECTIONS = "org.springframework.data.redis.connection.RedisConnectionFactory";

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
            context.getBeansOfType(SmartLifecycle.class, false, false).values().forEach(ClientDrain::postponeIfRedis);
        }
    }

    /**
     * Keeps Spring Data Redis connected until the drain has ended. It stops in phase 0, and draining before that phase
     * would refuse or delay the plain Lifecycle beans there.
     */
    private static void postponeIfRedis(SmartLifecycle bean) {
        boolean isRedis = ClassUtils.getAllInterfacesAsSet(bean).stream()
                .anyMatch(type -> type.getName().equals(REDIS_CONNECTIONS));
        var properties = new BeanWrapperImpl(bean);
        if (isRedis && bean.getPhase() == 0 && properties.isWritableProperty("phase")) {
            properties.setPropertyValue("phase", PHASE - 1);
        }
    }

    void announce() {
        if (isContextClosing) {
            clients.forEach(Holdfast::announceShutdown);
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
            for (Holdfast client : clients) {
                if (!client.shutdown(grace)) {
                    // After a signal, the JDK's own shutdown hook has silenced the client's logger.
                    LogFactory.getLog(ClientDrain.class)
                            .warn("lease lost: it was still held after holdfast.shutdown-grace (" + grace.toMillis()
                                    + " ms)");
                }
            }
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
