package holdfast.client.internal.transport;

import holdfast.client.internal.session.Moment;
import holdfast.client.internal.session.Ports;
import holdfast.client.internal.session.SessionStream;
import org.jspecify.annotations.Nullable;

/** Gives a session real clocks and connections. */
public record NetworkPorts(Dialer dialer) implements Ports {
    @Override
    public Moment now() {
        return EventLoop.now();
    }

    @Override
    public Runnable schedule(long delay, Runnable task) {
        return dialer.loop.schedule(delay, task);
    }

    @Override
    public Carrier dial(SessionStream stream, @Nullable Carrier previous) {
        var carrier = new GrpcCarrier(dialer, stream, (GrpcCarrier) previous);
        dialer.loop.execute(carrier::start);
        return carrier;
    }

    @Override
    public void warn(String message) {
        dialer.loop.warn(message, null);
    }
}
