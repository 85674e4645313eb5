package holdfast.spring;

import jakarta.persistence.EntityManager;
import java.util.stream.Stream;
import org.hibernate.Session;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** The entities that a thread keeps between transactions, as with open-in-view. Use this class only with JPA. */
final class OpenEntities {
    private static final boolean HAS_HIBERNATE =
            ClassUtils.isPresent("org.hibernate.Session", OpenEntities.class.getClassLoader());

    private OpenEntities() {}

    static boolean mayExist() {
        return !listContexts().allMatch(OpenEntities::isKnownEmpty);
    }

    static void onGrant() {
        if (HAS_HIBERNATE) {
            CachedEntities.onGrant(listContexts()
                    .filter(EntityManager::isOpen)
                    .map(EntityManager::getDelegate)
                    .toList());
        }
    }

    static void detach() {
        listContexts().forEach(EntityManager::clear);
    }

    /** JPA itself cannot list a context's entities. */
    private static boolean isKnownEmpty(EntityManager context) {
        return HAS_HIBERNATE
                && context.getDelegate() instanceof Session session
                && session.getStatistics().getEntityCount() == 0;
    }

    private static Stream<EntityManager> listContexts() {
        return TransactionSynchronizationManager.getResourceMap().values().stream()
                .filter(EntityManagerHolder.class::isInstance)
                .map(holder -> ((EntityManagerHolder) holder).getEntityManager());
    }
}
