package holdfast.spring;

import static java.util.Objects.requireNonNull;

import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.client.LeaseLostException;
import holdfast.client.Request;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;
import org.springframework.dao.DataAccessResourceFailureException;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionOperations;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Runs work in a PostgreSQL transaction of its own, under a lock and behind the {@link holdfast.client.Guard guard}.
 *
 * <pre>{@code
 * long total = fenced.execute("counters/" + name, lease -> counters.findById(name).orElseThrow().increment());
 * }</pre>
 *
 * <p><b>Load what you change inside the work.</b> Saving an entity that was loaded earlier overwrites newer state.
 * {@code @Transactional} methods that the work calls join its transaction. Further transactions that it begins are not
 * fenced. Entities that it returns are detached.
 *
 * <p>A {@link LeaseLostException} means that the transaction was not committed. A commit that fails throws Spring's own
 * exception, and may have taken effect. If the work or a commit callback catches an SQL error, PostgreSQL cannot
 * commit, so the call throws. It also throws if they commit or roll back on the connection itself.
 */
public class FencedTransactions {
    private final Holdfast client;
    private final TransactionOperations template;
    private final HoldfastTransactions transactions;

    /** The template chooses the database, the isolation level and the timeout. */
    public FencedTransactions(Holdfast client, TransactionOperations template) {
        this.client = requireNonNull(client, "client");
        this.template = requireNonNull(template, "template");
        transactions = new HoldfastTransactions(client);
    }

    /** Runs the work under an exclusive lock, as {@link #execute(Request, Function)} does. */
    public <T extends @Nullable Object> T execute(String name, Function<Lease, T> work) {
        return execute(Request.exclusive(name), work);
    }

    /**
     * Takes a lock, begins a transaction, fences it, runs the work, checks the lease, commits, and releases the lock.
     *
     * @throws IllegalStateException before locking, if the thread is in a transaction or one of its callbacks, or if
     *     open-in-view has kept an entity. Without Hibernate, open-in-view is always refused.
     */
    public <T extends @Nullable Object> T execute(Request request, Function<Lease, T> work) {
        requireNoEarlierState();
        Lease lease = client.acquire(request);
        try {
            return execute(lease, work);
        } finally {
            try {
                lease.close();
            } catch (LeaseLostException afterTheCheck) {
                // A successor waits at the guard until this transaction has ended, and the client logs the loss.
            }
        }
    }

    /** Runs the work under a lease that you hold, such as a leader's term, and leaves that lease open. */
    public <T extends @Nullable Object> T execute(Lease lease, Function<Lease, T> work) {
        requireNonNull(lease, "lease");
        requireNoEarlierState();
        var mayCommit = new AtomicBoolean();
        var cause = new AtomicReference<@Nullable RuntimeException>();
        try {
            return template.execute(status -> {
                try {
                    transactions.fence(lease);
                    T result = work.apply(lease);
                    prepareCommit(status);
                    lease.check();
                    mayCommit.set(true);
                    return result;
                } catch (RuntimeException failure) {
                    cause.set(failure);
                    throw failure;
                }
            });
        } catch (RuntimeException failure) {
            throw mayCommit.get() ? hideLoss(failure) : revealLoss(revealCause(failure, cause.get()), lease);
        } finally {
            if (HoldfastTransactions.HAS_JPA) {
                OpenEntities.detach();
            }
        }
    }

    private static void prepareCommit(TransactionStatus status) {
        if (status.isRollbackOnly()) {
            throw new UnexpectedRollbackException("transaction not committed: it has been marked as rollback-only");
        }
        // JPA would write during the commit, where a failure has an unknown outcome.
        if (HoldfastTransactions.HAS_JPA) {
            JpaWrites.flush();
        }
        CommitCheck.run(TransactionConnections.find(null));
    }

    /**
     * If the connection is gone, Spring throws only that the rollback has failed. The work's exception alone could
     * mislead too, because Hibernate's {@code find} then returns null.
     */
    private static RuntimeException revealCause(RuntimeException failure, @Nullable RuntimeException cause) {
        if (cause == null || cause.equals(failure) || cause.equals(failure.getCause())) {
            return failure;
        }
        var ended = new DataAccessResourceFailureException(
                "transaction not committed: its connection has ended, perhaps after a pause beyond the lease's TTL;"
                        + " for longer work, call HoldfastTransactions.fence with a limit",
                cause);
        ended.addSuppressed(failure);
        return ended;
    }

    /** A frozen holder first finds its connection closed, and then fails to roll back. */
    private static RuntimeException revealLoss(RuntimeException failure, Lease lease) {
        try {
            lease.check();
            return failure;
        } catch (LeaseLostException loss) {
            return failure instanceof LeaseLostException
                    ? failure
                    : new LeaseLostException(String.valueOf(loss.getMessage()), loss.how(), failure);
        }
    }

    private static RuntimeException hideLoss(RuntimeException failure) {
        return failure instanceof LeaseLostException
                ? new IllegalStateException("commit callback failed: the transaction may have committed", failure)
                : failure;
    }

    /** Throws no TransactionException: if a commit callback throws one, Spring skips the rollback. */
    private static void requireNoEarlierState() {
        if (TransactionSynchronizationManager.isActualTransactionActive()) {
            throw new IllegalStateException(
                    "already in a transaction: it may have read before the lock, so call execute"
                            + " outside @Transactional methods, other calls of execute and commit callbacks");
        }
        if (HoldfastTransactions.HAS_JPA && OpenEntities.mayExist()) {
            throw new IllegalStateException(
                    "entities loaded before the lock: load them inside execute, or set spring.jpa.open-in-view=false");
        }
    }
}
