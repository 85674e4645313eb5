package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Campaign;
import holdfast.client.ClientClosedException;
import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.client.LeaseLostException;
import holdfast.client.LossCause;
import holdfast.client.Request;
import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class LifetimeTest extends Fixture {
    @Test
    void aCampaignRejoinsAfterALossOnlyOnceItsLeaderHasReturned() throws Exception {
        var events = new LinkedBlockingQueue<String>();
        own(client.campaign(doomed(), term -> {
            events.add(Thread.currentThread().getName());
            term.awaitStop(PATIENCE);
            Thread.sleep(1_500);
            events.add("returned");
        }));
        String thread = "holdfast-campaign-" + name;
        assertThat(List.of(events.take(), events.take(), events.take())).containsExactly(thread, "returned", thread);
    }

    @Test
    void aCampaignOutlivesErrorsWithGrowingPauses() throws Exception {
        var starts = new LinkedBlockingQueue<Long>();
        own(client.campaign(name, term -> {
            starts.add(System.nanoTime());
            Thread.currentThread().interrupt();
            throw new AssertionError("from a leader");
        }));
        var times = List.of(starts.take(), starts.take(), starts.take());
        assertThat(times.get(1) - times.get(0)).isGreaterThan(1_000_000_000L);
        assertThat(times.get(2) - times.get(1)).isGreaterThan(2_000_000_000L);
    }

    @Test
    void aClosedCampaignKeepsItsTermUntilTheLeaderReturns() throws Exception {
        var held = new LinkedBlockingQueue<Boolean>();
        Campaign.Leader leader = term -> {
            held.add(term.isHeld());
            held.add(term.awaitStop(PATIENCE) && !isFree(name));
        };
        Campaign first = client.campaign(name, leader);
        assertThat(held.take()).isTrue();
        client.campaign(name, leader).close();
        first.close();
        assertThat(held.take()).isTrue();
        rival.acquire(name).close();
        eventually(() -> Thread.getAllStackTraces().keySet().stream()
                .noneMatch(thread -> thread.getName().endsWith(name)));
        assertThat(held).isEmpty();
    }

    @Test
    void aShutdownEndsWaitsAndServesOnlyHolders() throws Exception {
        Lease lease = client.acquire(Request.exclusive(name).ttl(TTL));
        var waiter = inThread(() -> client.acquire(name));
        assertThat(client.tryAcquire(name)).isEmpty();
        var shutdown = inThread(() -> client.shutdown(PATIENCE));
        assertThat(lease.awaitStop(PATIENCE)).isTrue();
        assertThatThrownBy(waiter::get).hasCauseInstanceOf(ClientClosedException.class);
        assertThatThrownBy(inThread(() -> client.acquire(name + "/other"))::get)
                .hasCauseInstanceOf(ClientClosedException.class);
        sleep(TTL);
        client.acquire(name + "/other").close();
        lease.close();
        assertThat(shutdown.get()).isTrue();
        assertThatThrownBy(() -> client.acquire(name)).isInstanceOf(ClientClosedException.class);
        assertThatThrownBy(() -> client.holders(name)).isInstanceOf(ClientClosedException.class);
    }

    @Test
    void anAnnouncedShutdownStopsHoldersAndCampaignsButStillGrantsLocks() throws Exception {
        Lease lease = client.acquire(name);
        var waiter = inThread(() -> client.acquire(name));
        var terms = new LinkedBlockingQueue<Lease>();
        Campaign.Leader leader = term -> {
            terms.add(term);
            term.awaitStop(Duration.ofDays(1));
        };
        client.campaign(name + "/led", leader);
        client.campaign(name, leader);
        terms.take();
        client.announceShutdown();
        assertThat(lease.awaitStop(PATIENCE)).isTrue();
        client.campaign(name + "/late", leader);
        eventually(() -> Thread.getAllStackTraces().keySet().stream()
                .noneMatch(thread -> thread.getName().contains(name)));
        lease.close();
        try (Lease next = waiter.get()) {
            assertThat(next.awaitStop(Duration.ZERO)).isTrue();
        }
        inThread(() -> client.acquire(name)).get().close();
        assertThat(terms).isEmpty();
    }

    @Test
    void aLeaseOfTheClosingThreadThatOutlastsTheGraceIsLostAndReleased() {
        Lease lease = client.acquire(name);
        assertThat(client.shutdown(Duration.ofMillis(100))).isFalse();
        assertThat(isFree(name)).isTrue();
        assertLost(LossCause.CLOSED, lease::close);
    }

    /** Takes a lock on a thread that keeps working until the test lets it go, and then closes the lease. */
    private Future<?> workUntil(CountDownLatch finish, Request request, BlockingQueue<Lease> granted) {
        own(finish::countDown);
        return inThread(() -> {
            try (Lease lease = client.acquire(request)) {
                granted.add(lease);
                finish.await();
            }
            return null;
        });
    }

    @ParameterizedTest
    @ValueSource(ints = {0, 100})
    void aCloseLeavesTheLockOfAnotherLiveThreadToItsHolder(int graceMs) throws Exception {
        var finish = new CountDownLatch(1);
        var granted = new LinkedBlockingQueue<Lease>();
        var holder = workUntil(finish, Request.exclusive(name), granted);
        Lease lease = granted.take();
        inThread(() -> client.acquire(name + "/orphan")).get();
        var closing = inThread(() -> {
            client.acquire(name + "/own");
            return client.shutdown(Duration.ofMillis(graceMs));
        });
        eventually(() -> !lease.isHeld() && isFree(name + "/orphan") && isFree(name + "/own"));
        assertThat(isFree(name)).isFalse();
        finish.countDown();
        assertThatThrownBy(holder::get).hasCauseInstanceOf(LeaseLostException.class);
        assertThat(closing.get()).isFalse();
        assertThat(isFree(name)).isTrue();
    }

    @Test
    void aLockWhoseWorkOutlastsTheCloseExpires() throws Exception {
        var finish = new CountDownLatch(1);
        var granted = new LinkedBlockingQueue<Lease>();
        var _ = workUntil(finish, Request.exclusive(name).ttl(Duration.ofSeconds(15)), granted);
        Lease lease = granted.take();
        client.close();
        assertThat(rival.tryAcquire(Request.exclusive(name).waitUpTo(Duration.ofSeconds(1))))
                .isEmpty();
        long start = System.nanoTime();
        assertLost(LossCause.CLOSED, lease::close);
        assertThat(since(start)).as("the wait for a confirmation").isLessThan(Duration.ofSeconds(4));
        rival.acquire(name).close();
    }

    @Test
    void aLeaderThatClosesItsOwnClientKeepsItsLock() throws Exception {
        var wasFree = new LinkedBlockingQueue<Boolean>();
        client.campaign(name, term -> {
            client.close();
            wasFree.add(isFree(name));
        });
        assertThat(wasFree.take()).isFalse();
    }

    @Test
    void slowClassLoadingFailsNoCallAndTheLoaderIsCollectedAfterwards() throws Exception {
        WeakReference<ClassLoader> loader = lockInSlowLoader();
        eventually(() -> {
            System.gc();
            Thread.sleep(200);
            return loader.refersTo(null);
        });
    }

    private WeakReference<ClassLoader> lockInSlowLoader() throws Exception {
        URL[] jar = {Holdfast.class.getProtectionDomain().getCodeSource().getLocation()};
        var wasSlow = new AtomicBoolean();
        try (var loader = new URLClassLoader(jar, ClassLoader.getPlatformClassLoader()) {
            @Override
            protected Class<?> findClass(String className) throws ClassNotFoundException {
                if (className.endsWith(".NettyClientHandler")) {
                    wasSlow.set(true);
                    sleep(Duration.ofMillis(5_100));
                }
                return super.findClass(className);
            }
        }) {
            Class<?> api = loader.loadClass(Holdfast.class.getName());
            Object builder = api.getMethod("builder").invoke(null);
            builder.getClass().getMethod("servers", String[].class).invoke(builder, (Object) new String[] {SERVER});
            try (var isolated =
                    (AutoCloseable) builder.getClass().getMethod("build").invoke(builder)) {
                assertThat((Optional<?>)
                                api.getMethod("tryAcquire", String.class).invoke(isolated, name))
                        .isPresent();
                assertThat((List<?>) api.getMethod("holders", String.class).invoke(isolated, name))
                        .hasSize(1);
            }
            assertThat(wasSlow).isTrue();
            return new WeakReference<>(loader);
        }
    }
}
