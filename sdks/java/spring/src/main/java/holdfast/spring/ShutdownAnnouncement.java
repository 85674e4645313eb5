package holdfast.spring;

import org.springframework.context.SmartLifecycle;
import org.springframework.scheduling.concurrent.ExecutorConfigurationSupport;

/**
 * Tells holders of a shutdown and ends the campaigns, after the web server has finished its requests, and before Spring
 * waits for its executors. A job that runs until it hears of the shutdown would otherwise outlast that wait.
 */
final class ShutdownAnnouncement implements SmartLifecycle {
    /** Higher phases stop earlier. Those of web servers are close to the maximum. */
    static final int PHASE = ExecutorConfigurationSupport.DEFAULT_PHASE + 1;

    private final ClientDrain drain;

    ShutdownAnnouncement(ClientDrain drain) {
        this.drain = drain;
    }

    @Override
    public void start() {}

    @Override
    public void stop() {
        drain.announce();
    }

    @Override
    public boolean isRunning() {
        return drain.isRunning();
    }

    @Override
    public int getPhase() {
        return PHASE;
    }
}
