package holdfast.client;

import java.time.Duration;

/**
 * A scheduled job in one client. Its thread, which keeps the JVM alive, handles one tick after the other until the
 * schedule or its client is closed. No error ends it: each goes to the job's handler, or else to the log.
 */
public interface Schedule extends AutoCloseable {
    /**
     * Waits until a server has checked the job. A job starts without this call, but an invalid one is then only
     * reported, every minute. A missing permission is reported too, and does not keep the job from starting.
     *
     * @return false if no server has answered in time, or the schedule was closed first
     * @throws RefusedException if the job is invalid, or the server keeps no records. The schedule is then closed.
     */
    boolean awaitStart(Duration timeout);

    /** Starts no further tick, asks a running one to {@link Lease#awaitStop stop}, and returns at once. */
    @Override
    void close();
}
