package holdfast.client;

import static holdfast.client.internal.session.Moment.SECOND;
import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.internal.session.Deadline;
import holdfast.client.internal.transport.EventLoop;
import holdfast.client.internal.wire.Granted;
import org.junit.jupiter.api.Test;

class SessionLeaseTest {
    /** The lease's loop has stopped, so it gets no other events than those of the test. */
    private static SessionLease leaseFor(long duration) {
        var loop = new EventLoop();
        loop.stop();
        var acquisition = new Acquisition(new Lifetime(loop, null, null), "default", Request.exclusive("a"), 0);
        return new SessionLease(acquisition, Granted.getDefaultInstance(), new Deadline(EventLoop.now(), duration), 0);
    }

    @Test
    void noExtensionRevivesALeaseThatHasRunOutOrEnded() {
        SessionLease expired = leaseFor(0);
        SessionLease revoked = leaseFor(60 * SECOND);
        revoked.end(LossCause.REVOKED);
        for (SessionLease lease : new SessionLease[] {expired, revoked}) {
            lease.extend(new Deadline(EventLoop.now(), 60 * SECOND));
            assertThat(lease.isHeld()).isFalse();
        }
    }
}
