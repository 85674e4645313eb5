package holdfast.spring;

import static java.util.Objects.requireNonNull;
import static java.util.Objects.requireNonNullElseGet;

import holdfast.client.Answer;
import holdfast.client.Once;
import holdfast.client.OnceOptions;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.support.SQLExceptionSubclassTranslator;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Runs {@link Once} in the current Spring transaction, with JDBC or JPA. It needs no client and no server.
 *
 * <p>Only the writes of that transaction happen once. Those of a {@code REQUIRES_NEW} transaction, of another data
 * source or of another thread can be repeated. JTA and reactive transactions are not supported.
 */
public class HoldfastOnce {
    private final OnceOptions options;
    private final @Nullable DataSource dataSource;

    /** Creates an instance for the thread's only transaction. */
    public HoldfastOnce(OnceOptions options) {
        this(options, null);
    }

    private HoldfastOnce(OnceOptions options, @Nullable DataSource dataSource) {
        this.options = requireNonNull(options, "options");
        this.dataSource = dataSource;
    }

    /** Returns an instance that uses only transactions on this data source. Use it if you have several. */
    public HoldfastOnce on(DataSource dataSource) {
        return new HoldfastOnce(options, requireNonNull(dataSource, "dataSource"));
    }

    /**
     * Runs the work, flushes JPA and records the result, or replays the key's result. An {@link SQLException} becomes
     * Spring's exception. If an SQL error is caught later in the transaction, the commit throws.
     *
     * <p>If the work throws, {@code @Transactional} rolls back, also for a checked exception. If you catch it, the commit
     * fails. With JDBC, you can carry on after a {@code NESTED} transaction around this call has rolled back.
     *
     * @throws IllegalTransactionStateException without a transaction, or in a read-only one
     * @throws IllegalStateException in a listener or callback that follows a commit or rollback, unless it has begun a
     *     new transaction
     */
    public <E extends Exception> Answer run(String key, Map<String, ?> fingerprint, Once.Work<E> work) throws E {
        requireNonNull(work, "work");
        if (TransactionConnections.haveEnded(dataSource)) {
            throw new IllegalStateException("transaction already ended: nothing would commit this work; in a commit"
                    + " listener, call once in a method with @Transactional(propagation = REQUIRES_NEW)");
        }
        HoldfastTransactions.requireTransaction();
        // Hibernate would ignore the changes to loaded entities.
        if (TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
            throw new IllegalTransactionStateException("read-only transaction: once must write its record");
        }
        Connection connection = TransactionConnections.find(dataSource);
        try {
            Answer answer = Once.run(connection, key, fingerprint, options, () -> runAndFlush(work));
            if (!answer.replayed()) {
                CommitCheck.register(connection);
            }
            return answer;
        } catch (SQLException failure) {
            throw requireNonNullElseGet(
                    new SQLExceptionSubclassTranslator().translate("once", null, failure),
                    () -> new UncategorizedSQLException("once", null, failure));
        }
    }

    private <E extends Exception> String runAndFlush(Once.Work<E> work) throws E {
        try {
            String json = work.run();
            // A change that is still pending could be discarded after the record is written.
            if (HoldfastTransactions.HAS_JPA) {
                JpaWrites.flush();
            }
            return json;
        } catch (Throwable failure) {
            TransactionSynchronizationManager.registerSynchronization(new FailedWork(failure));
            // A rollback to a savepoint would remove the barrier, but keep the work's pending changes.
            if (HoldfastTransactions.HAS_JPA) {
                TransactionConnections.list(dataSource).forEach(JpaWrites::setRollbackOnly);
            }
            throw failure;
        }
    }
}
