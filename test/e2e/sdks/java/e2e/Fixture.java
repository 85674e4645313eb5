package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Holdfast;
import holdfast.client.LeaseLostException;
import holdfast.client.LossCause;
import holdfast.client.Request;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;

/** Clients of the servers that java.test.ts has started, and a lock name for each test. */
abstract class Fixture {
    static final String SERVER = System.getenv("TEST_SERVER");
    static final String DATABASE = System.getenv("TEST_DATABASE");
    static final Duration PATIENCE = Duration.ofMinutes(1);
    static final Duration TTL = Duration.ofSeconds(4);

    private final List<AutoCloseable> owned = new CopyOnWriteArrayList<>();

    final String name = UUID.randomUUID().toString();
    final Holdfast client = connect(SERVER);
    final Holdfast rival = connect(SERVER);

    <T extends AutoCloseable> T own(T resource) {
        owned.addFirst(resource);
        return resource;
    }

    Holdfast connect(String server) {
        return own(Holdfast.builder().servers(server).build());
    }

    @AfterEach
    void closeAll() throws Exception {
        Thread.interrupted();
        for (AutoCloseable resource : owned) {
            resource.close();
        }
    }

    /** A request whose lease is lost soon after its grant. */
    Request doomed() {
        return Request.exclusive(name).maxHold(Duration.ofSeconds(2));
    }

    boolean isFree(String lock) {
        return rival.holders(lock).isEmpty();
    }

    /** No public call can stall the session's thread, or make it fail. */
    static Executor loopOf(Holdfast client) throws ReflectiveOperationException {
        var loop = client.getClass().getDeclaredField("loop");
        loop.setAccessible(true);
        return (Executor) loop.get(client);
    }

    static Duration since(long nanoTime) {
        return Duration.ofNanos(System.nanoTime() - nanoTime);
    }

    static <T> Future<T> inThread(Callable<T> work) {
        var task = new FutureTask<>(work);
        new Thread(task).start();
        return task;
    }

    static void eventually(Callable<Boolean> condition) throws Exception {
        for (long start = System.nanoTime(); !condition.call(); Thread.sleep(10)) {
            assertThat(System.nanoTime() - start).as("the wait for a condition").isLessThan(PATIENCE.toNanos());
        }
    }

    static void sleep(Duration duration) {
        try {
            Thread.sleep(duration);
        } catch (InterruptedException interrupt) {
            throw new AssertionError(interrupt);
        }
    }

    static void assertLost(LossCause how, Runnable call) {
        assertThatThrownBy(call::run)
                .isInstanceOfSatisfying(
                        LeaseLostException.class, loss -> assertThat(loss.how()).isEqualTo(how));
    }
}
