package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Lease;
import holdfast.client.LeaseLostException;
import holdfast.client.LossCause;
import holdfast.client.Request;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Leases of the client's bean that are closed inside a transaction. */
class KeptLeasesTest extends JpaFixture {
    private Lease incrementUnder(Request request) {
        try (Lease lease = bean.acquire(request)) {
            jdbc.update("update tally set total = total + 1 where id = ?", name);
            return lease;
        }
    }

    private void awaitLoss(Lease lease) {
        while (lease.isHeld()) {
            sleep(Duration.ofMillis(20));
        }
    }

    @Test
    void aLockLastsUntilTheCommitAndEndsBeforeItsCallbacks() throws Exception {
        var wasFree = new ArrayList<Boolean>();
        service.write(() -> {
            afterCommit(() -> {
                wasFree.add(isFree(name));
                bean.acquire(name).close();
                wasFree.add(isFree(name));
            });
            Lease lease = incrementUnder(Request.exclusive(name));
            assertThat(lease.awaitStop(Duration.ZERO)).isTrue();
            context.publishEvent(new BeforeCommit(() -> wasFree.add(isFree(name))));
        });
        assertThat(wasFree).containsExactly(false, true, true);
        assertThat(total()).isEqualTo(1);
    }

    @Test
    void aRollbackReleasesTheLockBeforeItsListeners() {
        var wasFree = new ArrayList<Boolean>();
        assertThatThrownBy(() -> service.write(() -> {
                    context.publishEvent(new AfterCompletion(() -> wasFree.add(isFree(name))));
                    incrementUnder(Request.exclusive(name));
                    throw new IllegalStateException("declined");
                }))
                .hasMessage("declined");
        assertThat(wasFree).containsExactly(true);
    }

    @Test
    void theEndOfATransactionBeginsAllReleasesBeforeItWaitsForOne() throws Exception {
        Thread holder = Thread.currentThread();
        var leases = List.of(bean.acquire(name), bean.acquire(name + "/second"));
        var thaw = new CompletableFuture<Boolean>();
        loopOf(bean).execute(thaw::join);
        var wasSecondHeld = inThread(() -> {
            try {
                eventually(() -> !leases.getFirst().isHeld() && holder.getState() == Thread.State.TIMED_WAITING);
                return leases.get(1).isHeld();
            } finally {
                thaw.complete(true);
            }
        });
        service.write(() -> leases.forEach(Lease::close));
        assertThat(wasSecondHeld.get()).isFalse();
    }

    @Test
    void otherLeasesAreReleasedAtTheirClose() throws Exception {
        Request lock = Request.exclusive(name);
        service.write(() -> {
            for (Request request : List.of(
                    lock.releaseAtClose().ttl(TTL),
                    Request.shared(name).releaseAtClose(),
                    Request.permits(name, 1).releaseAtClose(),
                    Request.permits(name, 2))) {
                bean.acquire(request).close();
                assertThat(isFree(name)).isTrue();
            }
            Request rateLimit = Request.permits(name + "/mail", 1).holdLeast(Duration.ofMillis(50));
            assertThat(incrementUnder(rateLimit).isHeld()).isFalse();
            client.acquire(lock).close();
            assertThat(isFree(name)).isTrue();
        });
        service.read(() -> {
            bean.acquire(lock).close();
            assertThat(isFree(name)).isTrue();
        });
    }

    @Test
    void aReadLockAndAnOnlyPermitLastUntilTheCommit() throws Exception {
        for (Request request : List.of(Request.shared(name), Request.permits(name, 1))) {
            service.write(() -> {
                assertThat(incrementUnder(request)).isSameAs(incrementUnder(request));
                assertThat(isFree(name)).isFalse();
            });
            assertThat(isFree(name)).isTrue();
        }
    }

    @Test
    void aWriteLockAfterAKeptReadLockFailsAtOnce() throws Exception {
        service.write(() -> {
            incrementUnder(Request.shared(name));
            assertThatThrownBy(() -> bean.acquire(name))
                    .hasMessageContainingAll("overlapping", "write lock with the first request");
        });
    }

    @Test
    void aRequestThatAKeptLeaseDoesNotExcludeGetsItsOwn() throws Exception {
        service.write(() -> {
            var requests = List.of(Request.shared(name), Request.permits(name, 1), Request.shared(name, name + "/2"));
            assertThat(requests.stream().map(this::incrementUnder)).doesNotHaveDuplicates();
        });
    }

    @Test
    void theThreadGetsTheLeaseAgainAlsoInANewTransaction() throws Exception {
        service.write(() -> {
            Lease first = bean.acquire(Request.exclusive(name, name + "/second"));
            first.close();
            assertThat(inThread(() -> bean.tryAcquire(name)).get()).isEmpty();
            try (Lease again = bean.tryAcquire(Request.shared(name)).orElseThrow()) {
                assertThat(again.token()).isEqualTo(first.token());
                assertThat(again.awaitStop(Duration.ZERO)).isFalse();
                assertThat(bean.tryAcquire(name)).as("an open lease").isEmpty();
            }
            service.writeApart(() -> incrementUnder(Request.exclusive(name)));
            service.writeApart(() -> transactions.lockUntilCompletion(name));
            assertThat(isFree(name)).isFalse();
        });
        assertThat(total()).isEqualTo(1);
        assertThat(isFree(name)).isTrue();
    }

    @Test
    void aLeaseThatIsOpenAgainOutlastsTheTransaction() {
        Lease lease = template.execute(status -> {
            incrementUnder(Request.exclusive(name));
            return bean.acquire(name);
        });
        assertThat(isFree(name)).isFalse();
        lease.close();
        assertThat(isFree(name)).isTrue();
    }

    @Test
    void aRequestThatTheLeaseCannotServeFailsAtOnce() throws Exception {
        Request throttle = Request.exclusive(name + "/mail").holdLeast(TTL);
        service.write(() -> {
            incrementUnder(Request.exclusive(name));
            incrementUnder(throttle);
            assertThat(bean.tryAcquire(throttle)).isEmpty();
            for (Request request : List.of(Request.exclusive(name, name + "/second"), throttle)) {
                assertThatThrownBy(() -> bean.acquire(request))
                        .hasMessageContainingAll("overlapping", "releaseAtClose");
            }
        });
    }

    @ParameterizedTest
    @ValueSource(strings = {"in the method", "caught at the close", "in a listener", "taken by a listener"})
    void aLossPreventsTheCommit(String when) {
        Step work = switch (when) {
            case "in the method" -> () -> awaitLoss(incrementUnder(doomed()));
            case "caught at the close" ->
                () -> {
                    Lease lease = bean.acquire(doomed());
                    increment();
                    awaitLoss(lease);
                    assertLost(LossCause.DEADLINE, lease::close);
                };
            case "in a listener" ->
                () -> {
                    Lease lease = incrementUnder(doomed());
                    context.publishEvent(new BeforeCommit(() -> awaitLoss(lease)));
                };
            default -> () -> context.publishEvent(new BeforeCommit(() -> awaitLoss(incrementUnder(doomed()))));
        };
        assertThatThrownBy(() -> service.write(work)).isInstanceOf(LeaseLostException.class);
        assertThat(total()).isZero();
    }

    @Test
    void aManagerThatIsNoBeanKeepsAndChecksTheLeaseToo() {
        var plain = new TransactionTemplate(new DataSourceTransactionManager(context.getBean(DataSource.class)));
        assertLost(LossCause.DEADLINE, () -> plain.executeWithoutResult(status -> awaitLoss(incrementUnder(doomed()))));
        assertThat(total()).isZero();
    }
}
