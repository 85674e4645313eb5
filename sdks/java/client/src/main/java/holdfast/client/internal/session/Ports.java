package holdfast.client.internal.session;

import org.jspecify.annotations.Nullable;

/** Connects a session to the world. No port calls the session before it has returned. */
public interface Ports {
    Moment now();

    /** Plans a task, and returns what cancels it. */
    Runnable schedule(long delay, Runnable task);

    /** Opens a connection that reports to the stream. The IP address of {@code previous} is tried last. */
    Carrier dial(SessionStream stream, @Nullable Carrier previous);

    void warn(String message);

    /** The connection of one stream. */
    interface Carrier {
        /** Announces that {@link SessionStream#nextMessage} has something to send. */
        void wake();

        void end();
    }
}
