package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Lease;
import holdfast.client.LockHeldException;
import holdfast.client.LossCause;
import holdfast.client.Request;
import holdfast.client.UnavailableException;
import holdfast.client.WaitInterruptedException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;

class LeaseTest extends Fixture {
    @Test
    void belongsToNoThreadAndIsNotReentrant() throws Exception {
        Lease lease = client.acquire(name);
        assertThat(client.tryAcquire(name)).isEmpty();
        inThread(Executors.callable(lease::close)).get();
        Lease next = client.tryAcquire(name).orElseThrow();
        lease.close();
        assertLost(LossCause.RELEASED, lease::token);
        assertThat(isFree(name)).isFalse();
        next.close();
    }

    @Test
    void anUnconfirmedCloseWaitsFiveSecondsAndKeepsTheInterruptFlag() throws Exception {
        Relay relay = own(new Relay(SERVER));
        Lease lease = connect(relay.address()).acquire(Request.exclusive(name).ttl(PATIENCE));
        relay.isSilent = true;
        long start = System.nanoTime();
        Thread.currentThread().interrupt();
        lease.close();
        assertThat(Thread.interrupted()).isTrue();
        assertThat(Duration.ofNanos(System.nanoTime() - start).toMillis()).isBetween(4_900L, 15_000L);
        relay.cut();
        relay.isSilent = false;
        rival.acquire(name).close();
    }

    @Test
    void aLossIsReportedWithoutAnInterrupt() throws Exception {
        Lease lease = client.acquire(doomed());
        var notice = new CompletableFuture<String>();
        lease.onStop(() -> notice.complete(Thread.currentThread().getName()));
        assertThat(notice.get()).startsWith("holdfast-listener");
        assertThat(lease.awaitStop(Duration.ZERO)).isTrue();
        var isToldLate = new AtomicBoolean();
        lease.onStop(() -> isToldLate.set(true));
        assertThat(isToldLate).isTrue();
        assertLost(LossCause.DEADLINE, lease::check);
        assertThatThrownBy(lease::check).hasMessageContaining(lease.id());
        assertLost(LossCause.DEADLINE, lease::close);
        lease.close();
        assertThat(Thread.interrupted()).isFalse();
    }

    @Test
    void readsTheClockWhileItsSessionThreadIsStalled() throws Exception {
        Lease lease = client.acquire(doomed());
        var stall = new CompletableFuture<Boolean>();
        own(() -> stall.complete(true));
        loopOf(client).execute(stall::join);
        var notice = inThread(() -> lease.awaitStop(Duration.ofDays(1)));
        rival.acquire(name).close();
        assertThat(lease.isHeld()).isFalse();
        assertThat(notice.get()).isTrue();
    }

    @Test
    void aWaitBehindTheThreadsOwnLeaseSaysSo() {
        Request brief = Request.exclusive(name, name + "/second").waitUpTo(Duration.ofMillis(50));
        try (Lease lease = client.acquire(name)) {
            assertThatThrownBy(() -> client.acquire(brief))
                    .isInstanceOf(LockHeldException.class)
                    .hasMessageContaining("not reentrant");
            assertThatThrownBy(inThread(() -> client.acquire(brief))::get)
                    .hasCauseInstanceOf(LockHeldException.class)
                    .hasMessageNotContaining("reentrant");
            assertThat(lease.awaitStop(Duration.ofSeconds(-1))).isFalse();
        }
    }

    @Test
    void aLostLeaseKeepsItsLockForTheMarginInWhichItsHolderStops() throws Exception {
        // The close releases only a lease whose thread has finished.
        inThread(() -> client.acquire(name)).get();
        assertThat(rival.tryAcquire(name)).isEmpty();
        var successor = inThread(() -> rival.acquire(name));
        long start = System.nanoTime();
        var closing = inThread(Executors.callable(client::close));
        successor.get();
        assertThat(since(start)).isGreaterThanOrEqualTo(Duration.ofMillis(500));
        closing.get();
    }

    @Test
    void anOutageThrowsWithTheCallersStack() throws Exception {
        Relay relay = own(new Relay(SERVER));
        relay.isSilent = true;
        assertThatThrownBy(() -> connect(relay.address()).tryAcquire(name))
                .isInstanceOf(UnavailableException.class)
                .hasStackTraceContaining("anOutageThrowsWithTheCallersStack");
    }

    @Test
    void anInterruptedWaitKeepsTheFlagAndLeaksNoGrant() throws Exception {
        for (int round = 0; round < 200; round++) {
            Lease gate = rival.acquire(name);
            var wait = new FutureTask<>(() -> {
                try {
                    client.acquire(name).close();
                    return "granted";
                } catch (WaitInterruptedException interrupt) {
                    return "flag " + Thread.interrupted();
                }
            });
            var waiter = new Thread(wait);
            boolean racesWithGrant = round % 4 > 0;
            if (racesWithGrant) {
                gate.close();
            }
            waiter.start();
            LockSupport.parkNanos(round * 20_000L);
            waiter.interrupt();
            assertThat(wait.get()).isIn("flag true", racesWithGrant ? "granted" : "flag true");
            gate.close();
        }
        rival.acquire(name).close();
    }

    @Test
    void blockedOrFailingListenersAndLogsStopNoHeartbeat() throws Exception {
        var blockade = new CompletableFuture<Boolean>();
        Logger log = Logger.getLogger("holdfast.client");
        log.setFilter(entry -> blockade.join());
        own(() -> {
            log.setFilter(null);
            blockade.complete(false);
        });
        try (Lease kept = client.acquire(Request.exclusive(name + "/kept").ttl(TTL))) {
            Lease lost = client.acquire(doomed());
            var lastNotice = new CountDownLatch(1);
            lost.onStop(blockade::join);
            lost.onStop(() -> {
                throw new AssertionError("from a listener");
            });
            lost.onStop(lastNotice::countDown);
            lastNotice.await();
            assertThat(kept.awaitStop(TTL)).isFalse();
        }
        assertThat(Thread.getAllStackTraces().keySet())
                .filteredOn(thread -> thread.getName().startsWith("holdfast-session"))
                .isNotEmpty()
                .allMatch(Thread::isDaemon);
    }
}
