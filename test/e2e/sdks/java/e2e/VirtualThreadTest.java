package e2e;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.Lease;
import holdfast.client.Request;
import java.util.Collections;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.junit.jupiter.api.Test;

class VirtualThreadTest extends Fixture {
    @Test
    void aLeaseSurvivesWhileBusyVirtualThreadsOccupyEveryCarrier() throws Exception {
        var threads = Executors.newVirtualThreadPerTaskExecutor();
        try (Lease lease = threads.submit(
                        () -> connect(SERVER).acquire(Request.exclusive(name).ttl(TTL)))
                .get()) {
            long start = System.nanoTime();
            Callable<Boolean> spin = () -> {
                while (System.nanoTime() - start < 2 * TTL.toNanos()) {
                    lease.check();
                }
                return lease.isHeld();
            };
            for (var result : threads.invokeAll(
                    Collections.nCopies(2 * Runtime.getRuntime().availableProcessors(), spin))) {
                assertThat(result.get()).isTrue();
            }
        }
    }
}
