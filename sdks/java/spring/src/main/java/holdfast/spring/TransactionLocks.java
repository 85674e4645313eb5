package holdfast.spring;

import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.client.LeaseLostException;
import holdfast.client.Request;
import holdfast.client.internal.LeaseKeeper;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.jspecify.annotations.Nullable;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The leases that one transaction checks before its commit, and releases at its end. */
final class TransactionLocks implements TransactionSynchronization {
    /** Spring hides the synchronizations of a suspended transaction, whose leases the thread must still find. */
    private static final ThreadLocal<TransactionLocks> INNERMOST = new ThreadLocal<>();

    /** A lease of {@link HoldfastTransactions#lockUntilCompletion}. */
    record Held(Holdfast client, Request request, Lease lease) {}

    /** A semaphore is independent of the lock with its name. */
    private record Name(Keeper keeper, String name, boolean isSemaphore) {
        Name(Keeper keeper, String name, Request request) {
            this(keeper, name, !request.isExclusive() && !request.isShared());
        }
    }

    final List<Held> held = new ArrayList<>();

    private final @Nullable TransactionLocks outer = INNERMOST.get();
    private final Set<LeaseKeeper.Kept> kept = new LinkedHashSet<>();
    private final Map<Name, LeaseKeeper.Kept> keptByName = new HashMap<>();

    private TransactionLocks() {}

    static TransactionLocks ofCurrentTransaction() {
        return TransactionWatch.find(TransactionLocks.class).findFirst().orElseGet(() -> {
            var locks = new TransactionLocks();
            TransactionSynchronizationManager.registerSynchronization(locks);
            INNERMOST.set(locks);
            return locks;
        });
    }

    /** Puts the release before the application's callbacks, which may wait for another holder of the lock. */
    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE;
    }

    @Override
    public void beforeCommit(boolean isReadOnly) {
        if (!TransactionWatch.isWatching()) {
            check(isReadOnly);
        }
    }

    void check(boolean isReadOnly) {
        // JPA would write after this check, and a write can wait for a row until the lease has ended.
        if (HoldfastTransactions.HAS_JPA && !isReadOnly) {
            JpaWrites.flush();
        }
        kept.forEach(Lease::check);
        held.forEach(lock -> lock.lease().check());
    }

    @Override
    public void afterCommit() {
        keptByName.clear();
        List<Runnable> waits = kept.stream().map(LeaseKeeper.Kept::endUse).toList();
        kept.clear();
        waits.forEach(Runnable::run);
    }

    @Override
    public void afterCompletion(int status) {
        INNERMOST.set(outer);
        afterCommit();
        held.forEach(lock -> ignoreLoss(lock.lease()::close));
    }

    /** The client logs the loss. An exception would make the caller repeat work that has committed. */
    private static void ignoreLoss(Runnable release) {
        try {
            release.run();
        } catch (LeaseLostException afterTheCheck) {
            // The outcome of the transaction stands.
        }
    }

    /** Keeps the leases of one client. */
    static final class Keeper implements LeaseKeeper {
        @Override
        public boolean keep(Kept lease) {
            if (!TransactionSynchronizationManager.isActualTransactionActive()
                    || !TransactionSynchronizationManager.isSynchronizationActive()
                    || TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                    || TransactionWatch.hasEnded()) {
                return false;
            }
            TransactionLocks locks = ofCurrentTransaction();
            lease.request().names().forEach(name -> locks.keptByName.put(new Name(this, name, lease.request()), lease));
            if (!locks.kept.add(lease)) {
                // The transaction has a use already.
                lease.endUse().run();
            }
            return true;
        }

        @Override
        public void onGrant() {
            if (HoldfastTransactions.HAS_JPA) {
                OpenEntities.onGrant();
            }
        }

        @Override
        public @Nullable Kept find(Request request, String name) {
            Kept lease = null;
            for (TransactionLocks locks = INNERMOST.get(); locks != null && lease == null; locks = locks.outer) {
                lease = locks.keptByName.get(new Name(this, name, request));
            }
            return lease;
        }
    }
}
