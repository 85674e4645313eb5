package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.client.Request;
import holdfast.client.UnavailableException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

class OutOfMemoryTest extends Fixture {
    private static void runOutOfMemory() {
        throw new OutOfMemoryError("from a test");
    }

    @Test
    void anErrorOnTheLoopFailsWaitsAndKeepsLeases() throws Exception {
        try (Lease lease = client.acquire(name)) {
            var waiter = inThread(() -> client.acquire(Request.exclusive(name).waitUpTo(Duration.ofDays(1))));
            Executor loop = loopOf(client);
            eventually(() -> {
                loop.execute(OutOfMemoryTest::runOutOfMemory);
                sleep(Duration.ofMillis(500));
                return waiter.isDone();
            });
            assertThatThrownBy(waiter::get)
                    .hasCauseInstanceOf(UnavailableException.class)
                    .hasMessageContaining("OutOfMemoryError");
            client.acquire(name + "/later").close();
            lease.check();
        }
        assertThat(isFree(name)).isTrue();
    }

    @Test
    void aLastingErrorEndsWaitsAtTheirLimitAndCausesNoBusyLoop() throws Exception {
        client.acquire(name).close();
        Executor loop = loopOf(client);
        var setRecovery = loop.getClass().getMethod("setRecovery", Consumer.class);
        var tries = new AtomicInteger();
        setRecovery.invoke(loop, (Consumer<Throwable>) error -> {
            tries.incrementAndGet();
            runOutOfMemory();
        });
        own(() -> setRecovery.invoke(loop, (Consumer<Throwable>) error -> {}));
        long start = System.nanoTime();
        loop.execute(OutOfMemoryTest::runOutOfMemory);
        assertThatThrownBy(() -> client.tryAcquire(name)).isInstanceOf(UnavailableException.class);
        assertThat(tries.get()).isBetween(2, (int) since(start).toMillis() / 200);
    }

    /** Lets none of the client's pools start a thread, until the result is run. */
    private Runnable reachThreadLimit() throws ReflectiveOperationException {
        Executor loop = loopOf(client);
        var isLimited = new AtomicBoolean(true);
        for (String poolName : List.of("connectors", "listeners")) {
            var field = loop.getClass().getDeclaredField(poolName);
            field.setAccessible(true);
            var pool = (ThreadPoolExecutor) field.get(loop);
            var factory = pool.getThreadFactory();
            pool.setThreadFactory(task -> {
                if (isLimited.get()) {
                    runOutOfMemory();
                }
                return factory.newThread(task);
            });
        }
        return () -> isLimited.set(false);
    }

    @Test
    void aListenerWaitsForAThreadWhileOtherLeasesAreExtended() throws Exception {
        try (Lease other = client.acquire(Request.exclusive(name).ttl(Duration.ofSeconds(3)))) {
            Runnable liftLimit = reachThreadLimit();
            own(liftLimit::run);
            var calls = new AtomicInteger();
            client.acquire(Request.exclusive(name + "/report").maxHold(Duration.ofSeconds(1)))
                    .onStop(calls::incrementAndGet);
            assertThat(other.awaitStop(Duration.ofSeconds(5))).isFalse();
            liftLimit.run();
            eventually(() -> calls.get() == 1);
        }
    }

    @Test
    void aClientWorksAgainAfterItsHeapWasFull() throws Exception {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        Lease leader = rival.acquire(name);
        Process application = new ProcessBuilder(
                        java,
                        "-Xmx16m",
                        "-XX:+UseG1GC",
                        "-XX:TieredStopAtLevel=1",
                        "-cp",
                        System.getProperty("java.class.path"),
                        Application.class.getName(),
                        SERVER,
                        name)
                .redirectError(ProcessBuilder.Redirect.INHERIT)
                .start();
        own(application::destroyForcibly);
        var lines = application.inputReader();
        assertThat(lines.readLine()).isEqualTo("heard of the loss");
        assertThat(lines.readLine()).isEqualTo("locked again");
        leader.close();
        assertThat(lines.readLine()).isEqualTo("leads");
    }

    /** Fills its heap for longer than the TTL of its lease. */
    static final class Application {
        static Object[] report;

        private Application() {}

        public static void main(String[] arguments) throws InterruptedException {
            Holdfast client = Holdfast.builder().servers(arguments[0]).build();
            client.campaign(arguments[1], term -> System.out.println("leads"));
            var notice = new CountDownLatch(1);
            client.acquire(Request.exclusive(arguments[1] + "/report")
                            .ttl(Duration.ofSeconds(2))
                            .maxHold(Duration.ofSeconds(2)))
                    .onStop(notice::countDown);
            for (int page = 0; page < 10; page++) {
                try {
                    Thread.sleep(250);
                    while (true) {
                        report = new Object[] {report};
                    }
                } catch (OutOfMemoryError full) {
                    // The next page takes what the collector has freed.
                }
            }
            report = null;
            notice.await();
            System.out.println("heard of the loss");
            client.acquire(arguments[1] + "/report").close();
            System.out.println("locked again");
        }
    }
}
