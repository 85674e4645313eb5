package e2e;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.Lease;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;

/** Takes locks in the asynchronous stages of CompletableFuture. */
class CommonPoolTest extends Fixture {
    private final AtomicInteger started = new AtomicInteger();

    @BeforeAll
    static void requireThePool() {
        assertThat(new CompletableFuture<>().defaultExecutor()).isSameAs(ForkJoinPool.commonPool());
    }

    private static CompletableFuture<Void> all(int count, Supplier<CompletableFuture<?>> task) {
        return CompletableFuture.allOf(Stream.generate(task).limit(count).toArray(CompletableFuture<?>[]::new));
    }

    private CompletableFuture<Void> lockAsync() {
        return CompletableFuture.runAsync(() -> {
            started.incrementAndGet();
            client.acquire(name).close();
        });
    }

    @Test
    void aWaitRunsNoOtherTaskOfItsThread() throws Exception {
        Lease gate = rival.acquire(name);
        var tasks = CompletableFuture.completedFuture(20).thenComposeAsync(count -> all(count, this::lockAsync));
        eventually(() -> started.get() == 20);
        gate.close();
        tasks.get();
    }

    @Test
    void aFullPoolFailsNoWait() throws Exception {
        Lease gate = rival.acquire(name);
        var tasks = all(300, this::lockAsync);
        // The pool adds at most 256 threads.
        eventually(() -> started.get() >= 256 + ForkJoinPool.getCommonPoolParallelism());
        gate.close();
        tasks.get();
        assertThat(isFree(name)).isTrue();
    }

    @Test
    void thePoolAddsAThreadForTheNextStageOfAHolder() throws Exception {
        Lease lease = client.acquire(name);
        var waiters = all(20, this::lockAsync);
        eventually(() -> started.get() == 20);
        CompletableFuture.runAsync(lease::close).thenCompose(none -> waiters).get();
    }
}
