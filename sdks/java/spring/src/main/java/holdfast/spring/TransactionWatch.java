package holdfast.spring;

import java.util.Collections;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Listens to a transaction manager, for two moments that a synchronization which is registered later cannot see: the
 * last one at which an exception prevents the commit, and the end of a transaction that Spring still calls active.
 */
final class TransactionWatch implements TransactionExecutionListener {
    /** The managers' objects for the transactions whose last callbacks are running. Spring can skip their removal. */
    static final ThreadLocal<Set<Object>> ENDED =
            ThreadLocal.withInitial(() -> Collections.newSetFromMap(new WeakHashMap<>()));

    /** Lists the current transaction's synchronizations of a type. */
    static <T> Stream<T> find(Class<T> type) {
        return TransactionSynchronizationManager.isSynchronizationActive()
                ? TransactionSynchronizationManager.getSynchronizations().stream()
                        .filter(type::isInstance)
                        .map(type::cast)
                : Stream.empty();
    }

    /** Returns false for the transaction of a manager that is no bean. */
    static boolean isWatching() {
        return find(End.class).findAny().isPresent();
    }

    static boolean hasEnded() {
        return find(End.class).anyMatch(end -> ENDED.get().contains(end.transaction()));
    }

    /** Returns the manager's object, unless this is a savepoint or has no synchronizations of its own. */
    private static @Nullable Object transactionOf(TransactionExecution execution) {
        return execution instanceof DefaultTransactionStatus status
                        && status.isNewTransaction()
                        && status.isNewSynchronization()
                ? status.getTransaction()
                : null;
    }

    @Override
    public void afterBegin(TransactionExecution execution, @Nullable Throwable failure) {
        Object transaction = transactionOf(execution);
        if (transaction != null && failure == null) {
            TransactionSynchronizationManager.registerSynchronization(new End(transaction));
        }
    }

    /** Follows every {@code BEFORE_COMMIT} listener. */
    @Override
    public void beforeCommit(TransactionExecution execution) {
        if (transactionOf(execution) != null) {
            find(TransactionLocks.class).forEach(locks -> locks.check(execution.isReadOnly()));
        }
    }

    @Override
    public void afterCommit(TransactionExecution execution, @Nullable Throwable failure) {
        ENDED.get().remove(transactionOf(execution));
    }

    @Override
    public void afterRollback(TransactionExecution execution, @Nullable Throwable failure) {
        afterCommit(execution, failure);
    }

    /** Comes first, because it is the first synchronization of its transaction and has the first order. */
    record End(Object transaction) implements TransactionSynchronization {
        @Override
        public int getOrder() {
            return HIGHEST_PRECEDENCE;
        }

        @Override
        public void afterCommit() {
            ENDED.get().add(transaction);
        }

        @Override
        public void afterCompletion(int status) {
            afterCommit();
        }
    }
}
