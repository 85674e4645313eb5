package holdfast.spring;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import org.jspecify.annotations.Nullable;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Finds a failed transaction. PostgreSQL answers its commit with a rollback, which the driver reports as success. */
final class CommitCheck implements TransactionSynchronization {
    private final Connection connection;
    /** A commit or rollback on the connection itself has ended the guard, and shows in the guard's mark. */
    private final boolean needsGuard;

    private boolean hasBegunCommit;
    private @Nullable RuntimeException lateFailure;

    private CommitCheck(Connection connection, boolean needsGuard) {
        this.connection = connection;
        this.needsGuard = needsGuard;
    }

    /** Checks a fenced transaction now, and again after the commit callbacks, if there are any. */
    static void run(Connection connection) {
        var check = new CommitCheck(connection, true);
        check.probe();
        if (!TransactionSynchronizationManager.getSynchronizations().stream()
                .allMatch(each ->
                        each instanceof HoldfastTransactions.SavepointWatch || each instanceof TransactionWatch.End)) {
            TransactionSynchronizationManager.registerSynchronization(check);
        }
    }

    /** Checks before the commit, and again after the commit callbacks. */
    static void register(Connection connection) {
        if (TransactionWatch.find(CommitCheck.class).noneMatch(check -> check.connection.equals(connection))) {
            TransactionSynchronizationManager.registerSynchronization(new CommitCheck(connection, false));
        }
    }

    @Override
    public void beforeCommit(boolean isReadOnly) {
        hasBegunCommit = true;
        probe();
        // This one also follows the callbacks that other callbacks have just registered.
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void beforeCompletion() {
                probeLate();
            }
        });
    }

    /** Spring skips {@link #beforeCommit} for a check that a {@code BEFORE_COMMIT} listener has registered. */
    @Override
    public void beforeCompletion() {
        if (!hasBegunCommit) {
            probeLate();
        }
    }

    private void probeLate() {
        try {
            probe();
        } catch (RuntimeException failure) {
            // Spring would only log it here.
            lateFailure = failure;
        }
    }

    @Override
    public void afterCommit() {
        if (lateFailure != null) {
            throw lateFailure;
        }
    }

    private void probe() {
        try (Statement statement = connection.createStatement();
                ResultSet mark = statement.executeQuery("select current_setting('holdfast.guard', true) = 'on'")) {
            if (needsGuard && !(mark.next() && mark.getBoolean(1))) {
                throw new IllegalStateException(
                        "transaction ended: the work of execute must not commit or roll back on the connection");
            }
        } catch (SQLException failure) {
            throw new UncategorizedSQLException(
                    "transaction not committed: one of its statements or its connection has failed", null, failure);
        }
    }
}
