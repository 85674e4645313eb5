package holdfast.spring;

import static java.util.Objects.requireNonNull;

import holdfast.client.Guard;
import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.client.LeaseLostException;
import holdfast.client.Protected;
import holdfast.client.Request;
import java.sql.Connection;
import java.time.Duration;
import java.util.Collections;
import java.util.HashSet;
import java.util.Set;
import java.util.function.Consumer;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.TransactionException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/**
 * Ties leases to the current Spring transaction. <b>Load entities only after these calls</b>, because an entity that
 * was loaded earlier keeps its old state.
 *
 * <p>Without a transaction, they throw an {@link IllegalTransactionStateException}. A failed fence forces a
 * rollback, even if its exception is caught. Fence a transaction before you begin one on another data source.
 * Otherwise it can commit after a failed or undone fence.
 */
public class HoldfastTransactions {
    private static final boolean HAS_JPA = Stream.of(
                    "jakarta.persistence.EntityManager", "org.springframework.orm.jpa.EntityManagerHolder")
            .allMatch(name -> ClassUtils.isPresent(name, HoldfastTransactions.class.getClassLoader()));

    private final Holdfast client;
    private final @Nullable DataSource dataSource;

    /** Creates an instance that fences the thread's only transaction. */
    public HoldfastTransactions(Holdfast client) {
        this(client, null);
    }

    private HoldfastTransactions(Holdfast client, @Nullable DataSource dataSource) {
        this.client = requireNonNull(client, "client");
        this.dataSource = dataSource;
    }

    /** Returns an instance that fences only transactions on this data source. Use it if you have several. */
    public HoldfastTransactions on(DataSource dataSource) {
        return new HoldfastTransactions(client, requireNonNull(dataSource, "dataSource"));
    }

    /** Passes the {@link Guard} on the transaction's connection. */
    public void fence(Lease lease) {
        guard(connection -> Guard.fence(connection, lease));
    }

    /** Passes the {@link Guard} with another limit than the lease's TTL. */
    public void fence(Lease lease, Duration limit) {
        guard(connection -> Guard.fence(connection, lease, limit));
    }

    /** Passes the {@link Guard} for the sender of a sequencer. */
    public void fence(@Nullable String sequencer, Protected resource) {
        guard(connection -> Guard.fence(connection, sequencer, resource));
    }

    /** Passes the {@link Guard} for the sender of a sequencer, with another limit than its TTL. */
    public void fence(@Nullable String sequencer, Protected resource, Duration limit) {
        guard(connection -> Guard.fence(connection, sequencer, resource, limit));
    }

    /** Takes an exclusive lock, as {@link #lockUntilCompletion(Request)} does. */
    public Lease lockUntilCompletion(String name) {
        return lockUntilCompletion(Request.exclusive(name));
    }

    /**
     * Takes a lock, checks it before the commit, and releases it after the commit or rollback. Do not close the lease.
     *
     * <p>This works on any database, but does not fence: a pause after the check permits a stale commit. The wait also
     * occupies the transaction's connection, so prefer taking a busy lock before the transaction.
     *
     * @return the transaction's earlier lease, with its terms, if that has the same request or these exclusive names
     * @throws IllegalTransactionStateException if the request overlaps an earlier lease in another way
     */
    public Lease lockUntilCompletion(Request request) {
        requireNonNull(request, "request");
        requireTransaction();
        if (TransactionConnections.list(null).size() > 1) {
            throw new IllegalTransactionStateException(
                    "several transactions: the lock would end with the innermost, so acquire it before them");
        }
        for (var each : TransactionSynchronizationManager.getSynchronizations()) {
            if (each instanceof HeldLock held && held.client().equals(client) && held.overlaps(request)) {
                return held.reuseFor(request);
            }
        }
        Lease lease = client.acquire(request);
        TransactionSynchronizationManager.registerSynchronization(new HeldLock(client, request, lease));
        return lease;
    }

    private void guard(Consumer<Connection> fence) {
        requireTransaction();
        try {
            fence.accept(TransactionConnections.find(dataSource));
            TransactionSynchronizationManager.registerSynchronization(new SavepointWatch());
        } catch (RuntimeException failure) {
            // The transaction is intact if no SQL was sent, or if the driver has autosave=always.
            TransactionSynchronizationManager.registerSynchronization(new Veto(failure));
            // The veto reaches only the innermost transaction, which may belong to another data source.
            if (dataSource != null && TransactionConnections.list(null).size() > 1) {
                TransactionConnections.list(dataSource).forEach(HoldfastTransactions::setRollbackOnly);
            }
            throw failure;
        }
    }

    private static void setRollbackOnly(ConnectionHolder connection) {
        connection.setRollbackOnly();
        if (HAS_JPA) {
            JpaWrites.setRollbackOnly(connection);
        }
    }

    private static void requireTransaction() {
        if (!TransactionSynchronizationManager.isActualTransactionActive()
                || !TransactionSynchronizationManager.isSynchronizationActive()) {
            throw new IllegalTransactionStateException(
                    "no transaction: call this in a @Transactional method, and call that method from another bean");
        }
    }

    private record Veto(RuntimeException failure) implements TransactionSynchronization {
        @Override
        public void beforeCommit(boolean isReadOnly) {
            // Spring takes a TransactionException for a failed commit. It skips the rollback, and its cleanup commits.
            throw failure instanceof TransactionException
                    ? new IllegalStateException(failure.getMessage(), failure)
                    : failure;
        }
    }

    /** Prevents the commit after a rollback to a savepoint from before the fence, which has undone the fence. */
    private static final class SavepointWatch implements TransactionSynchronization {
        private final Set<Object> later = new HashSet<>();

        @Override
        public void savepoint(Object savepoint) {
            later.add(savepoint);
        }

        @Override
        public void savepointRollback(Object savepoint) {
            if (!later.contains(savepoint)) {
                var failure = new IllegalTransactionStateException(
                        "fence rolled back: call it before any nested transaction");
                TransactionSynchronizationManager.registerSynchronization(new Veto(failure));
            }
        }
    }

    private record HeldLock(Holdfast client, Request request, Lease lease) implements TransactionSynchronization {
        boolean overlaps(Request other) {
            return !Collections.disjoint(request.names(), other.names());
        }

        Lease reuseFor(Request other) {
            boolean isCovered = request.isExclusive()
                    && other.isExclusive()
                    && request.names().containsAll(other.names());
            if (!isCovered && !request.equals(other)) {
                throw new IllegalTransactionStateException(
                        "overlapping locks: this transaction could wait for its own " + lease + "; make one request");
            }
            lease.check();
            return lease;
        }

        @Override
        public void beforeCommit(boolean isReadOnly) {
            // JPA would write after this check, and a write can wait for a row until the lease has ended.
            if (HAS_JPA && !isReadOnly) {
                JpaWrites.flush();
            }
            lease.check();
        }

        @Override
        public void afterCompletion(int status) {
            try {
                lease.close();
            } catch (LeaseLostException loss) {
                // Spring logs this. After a rollback, the loss has done no harm.
                if (status != STATUS_ROLLED_BACK) {
                    throw loss;
                }
            }
        }
    }
}
