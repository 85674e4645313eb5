package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import holdfast.client.Lease;
import holdfast.client.LossCause;
import holdfast.client.Request;
import holdfast.spring.FencedTransactions;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.core.NestedRuntimeException;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

class FencedTransactionsTest extends JpaFixture {
    private static void beforeCommit(Runnable callback) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void beforeCommit(boolean isReadOnly) {
                callback.run();
            }
        });
    }

    private static void beforeCompletion(Runnable callback) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void beforeCompletion() {
                callback.run();
            }
        });
    }

    private void assertRefused(String message, Runnable call) {
        assertThatThrownBy(call::run).isInstanceOf(IllegalStateException.class).hasMessageStartingWith(message);
    }

    @Test
    void keepsEveryIncrementOfRequestsWithTwoSteps() throws Exception {
        repeat(20, () -> {
            fenced.execute(name, lease -> increment());
            fenced.execute(name, lease -> template.execute(joined -> increment()));
        });
        assertThat(total()).isEqualTo(40);
        assertThat(isFree(name)).isTrue();
    }

    @Test
    void aFailureRollsBackAndReleasesTheLock() {
        var declined = new IllegalArgumentException("declined");
        assertThatThrownBy(() -> fenced.execute(name, lease -> {
                    increment();
                    entities.flush();
                    throw declined;
                }))
                .isSameAs(declined);
        assertThat(total()).isZero();
        assertThat(isFree(name)).isTrue();
    }

    private void insertDuplicate() {
        jdbc.update("insert into tally values (?, 0)", name);
    }

    @Test
    void aCaughtSqlErrorIsNotReportedAsACommit() {
        assertThatThrownBy(() -> fenced.execute(name, lease -> {
                    jdbc.update("update tally set total = 1 where id = ?", name);
                    return catchThrowable(this::insertDuplicate);
                }))
                .hasMessageStartingWith("transaction not committed");
        assertThat(total()).isZero();
        assertThat(isFree(name)).isTrue();
    }

    @Test
    void anSqlErrorThatACommitCallbackHasCaughtIsNotReportedAsACommit() {
        var plain = new FencedTransactions(
                client, new TransactionTemplate(new DataSourceTransactionManager(context.getBean(DataSource.class))));
        Runnable ignoreDuplicate =
                () -> assertThatThrownBy(this::insertDuplicate).isInstanceOf(DuplicateKeyException.class);
        var receipts = new AtomicInteger();
        Runnable early = () -> {
            beforeCommit(ignoreDuplicate);
            afterCommit(receipts::incrementAndGet);
        };
        Runnable late = () -> beforeCommit(() -> beforeCompletion(ignoreDuplicate));
        for (FencedTransactions each : List.of(fenced, plain)) {
            for (Runnable register : List.of(early, late)) {
                assertThatThrownBy(() -> each.execute(name, lease -> {
                            register.run();
                            return jdbc.update("update tally set total = 1 where id = ?", name);
                        }))
                        .hasMessageStartingWith("transaction not committed");
            }
        }
        assertThat(receipts).hasValue(0);
        assertThat(total()).isZero();
        assertThat(isFree(name)).isTrue();
    }

    @Test
    void aRollbackOnlyMarkIsNotReportedAsACommit() {
        assertThatThrownBy(() -> fenced.execute(name, lease -> {
                    template.executeWithoutResult(TransactionStatus::setRollbackOnly);
                    return increment();
                }))
                .isInstanceOf(UnexpectedRollbackException.class);
        assertThat(total()).isZero();
    }

    @Test
    void commitsAfterAnSqlErrorThatASavepointHasUndone() {
        fenced.execute(name, lease -> {
            jdbc.execute("savepoint attempt");
            assertThatThrownBy(this::insertDuplicate).isInstanceOf(DuplicateKeyException.class);
            jdbc.execute("rollback to savepoint attempt");
            return increment();
        });
        assertThat(total()).isEqualTo(1);
    }

    @Test
    void leavesAGivenLeaseOpenAndFencesWithIt() {
        Lease lease = own(client.acquire(name));
        int first = fenced.execute(lease, held -> increment());
        assertThat(first).isEqualTo(1);
        jdbc.update("update holdfast_guard.tokens set token = ? where name = ?", lease.token() + 1, name);
        assertLost(LossCause.DISPLACED, () -> fenced.execute(lease, held -> increment()));
        assertThat(total()).isEqualTo(1);
    }

    @Test
    void refusesEveryTransactionBeforeItLocks() {
        Lease lease = own(rival.acquire(name));
        Runnable call = () -> fenced.execute(name, held -> increment());
        var elsewhere =
                new TransactionTemplate(new DataSourceTransactionManager(new DriverManagerDataSource(DATABASE)));
        for (Runnable misuse : List.<Runnable>of(
                () -> template.executeWithoutResult(status -> call.run()),
                () -> elsewhere.executeWithoutResult(status -> call.run()),
                () -> template.executeWithoutResult(status -> beforeCommit(call)),
                () -> template.executeWithoutResult(status -> afterCommit(call)),
                () -> fenced.execute(lease, outer -> fenced.execute(lease, inner -> increment())))) {
            assertRefused("already in a transaction", misuse);
        }
        assertThat(total()).isZero();
    }

    @Test
    void refusesAnEntityThatOpenInViewHasKept() {
        entities.find(Tally.class, name);
        if (HAS_OPEN_VIEW) {
            own(rival.acquire(name));
            assertRefused("entities loaded before the lock", () -> fenced.execute(name, lease -> increment()));
        } else {
            fenced.execute(name, lease -> increment());
            assertThat(total()).isEqualTo(1);
        }
    }

    @Test
    void aRollbackOnTheConnectionIsNotReportedAsACommit() {
        assertRefused(
                "transaction ended",
                () -> fenced.execute(name, lease -> {
                    jdbc.execute("rollback");
                    return increment();
                }));
        assertThat(total()).isZero();
    }

    @Test
    void aLossDuringTheWorkRollsBack() {
        assertLost(
                LossCause.DEADLINE,
                () -> fenced.execute(doomed(), lease -> {
                    increment();
                    return lease.awaitStop(PATIENCE);
                }));
        assertThat(total()).isZero();
    }

    @Test
    void aLossAfterTheCheckCommitsBeforeTheSuccessor() throws Exception {
        // The first transaction of a JVM loads classes, which can take longer than the doomed lease lasts.
        fenced.execute(name, lease -> increment());
        var successor = new FutureTask<>(() -> fenced.execute(name, lease -> increment()));
        fenced.execute(doomed(), lease -> {
            new Thread(successor).start();
            beforeCommit(() -> lease.awaitStop(PATIENCE));
            return increment();
        });
        assertThat(successor.get()).isEqualTo(3);
    }

    /** Ends the lease and the connection, as a freeze beyond the TTL does. */
    private void freeze(Lease lease) {
        int backend = jdbc.queryForObject("select pg_backend_pid()", Integer.class);
        new JdbcTemplate(new DriverManagerDataSource(DATABASE))
                .queryForList("select pg_terminate_backend(?, 60000)", backend);
        lease.close();
    }

    @Test
    void aFrozenHolderLearnsOfItsLossAlthoughTheRollbackFails() {
        var plain = new FencedTransactions(
                client, new TransactionTemplate(new DataSourceTransactionManager(context.getBean(DataSource.class))));
        for (FencedTransactions each : List.of(fenced, plain)) {
            assertLost(
                    LossCause.RELEASED,
                    () -> each.execute(Request.exclusive(name).releaseAtClose(), lease -> {
                        freeze(lease);
                        return jdbc.update("update tally set total = 1 where id = ?", name);
                    }));
        }
        assertThat(total()).isZero();
    }

    @Test
    void aCommitThatMayHaveTakenEffectIsNeverReportedAsALoss() throws Exception {
        inRequest(() -> assertThatThrownBy(() ->
                        fenced.execute(Request.exclusive(name).releaseAtClose(), lease -> {
                            beforeCommit(() -> freeze(lease));
                            return increment();
                        }))
                .isInstanceOf(NestedRuntimeException.class));
        assertRefused(
                "commit callback failed",
                () -> fenced.execute(name, lease -> {
                    afterCommit(lease::close);
                    afterCommit(lease::check);
                    return increment();
                }));
        assertThat(total()).isEqualTo(1);
    }

    @Test
    void aPauseBeyondTheLimitIsExplainedAlthoughTheRollbackFails() throws Exception {
        var outside = new JdbcTemplate(new DriverManagerDataSource(DATABASE));
        for (Runnable rest : List.<Runnable>of(() -> {}, this::increment, () -> entities.find(Tally.class, name))) {
            Runnable call = () -> fenced.execute(name, lease -> {
                int backend = jdbc.queryForObject(
                        "update tally set total = 1 where id = ? returning pg_backend_pid()", Integer.class, name);
                transactions.fence(lease, Duration.ofSeconds(1));
                while (!outside.queryForList("select from pg_stat_activity where pid = ?", backend)
                        .isEmpty()) {
                    sleep(Duration.ofMillis(100));
                }
                rest.run();
                return null;
            });
            inRequest(() -> assertThatThrownBy(call::run)
                    .hasMessageContainingAll("transaction not committed", "pause beyond the lease's TTL"));
        }
        assertThat(total()).isZero();
    }
}
