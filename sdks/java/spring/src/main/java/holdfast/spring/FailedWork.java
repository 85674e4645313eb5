package holdfast.spring;

import org.springframework.transaction.interceptor.RollbackRuleAttribute;
import org.springframework.transaction.support.TransactionSynchronization;

/** Notes in a transaction what the work of {@code once} has thrown. */
record FailedWork(Throwable failure) implements TransactionSynchronization {
    /**
     * Makes {@code @Transactional} roll back for that exception. After a checked one, Spring would try to commit, and
     * throw the barrier's error in its place. A rollback-only mark would hide the rollback from a caller that catches it.
     */
    static final class Rule extends RollbackRuleAttribute {
        private static final long serialVersionUID = 1;

        Rule() {
            super(FailedWork.class.getName());
        }

        @Override
        public int getDepth(Throwable thrown) {
            boolean isFromWork = TransactionWatch.find(FailedWork.class)
                    .anyMatch(work ->
                            work.failure().equals(thrown) || work.failure().equals(thrown.getCause()));
            return isFromWork ? 0 : -1;
        }
    }
}
