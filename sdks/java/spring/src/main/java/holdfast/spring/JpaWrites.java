package holdfast.spring;

import java.util.Map;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaDialect;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Sends the writes that JPA defers until the commit. Use this class only if the application has JPA. */
final class JpaWrites {
    private JpaWrites() {}

    static void flush() {
        Map.copyOf(TransactionSynchronizationManager.getResourceMap()).forEach(JpaWrites::flush);
    }

    private static void flush(Object factory, Object resource) {
        if (resource instanceof EntityManagerHolder holder
                && holder.getEntityManager().isJoinedToTransaction()) {
            try {
                holder.getEntityManager().flush();
            } catch (RuntimeException failure) {
                // The commit would have thrown Spring's exception.
                JpaDialect dialect = factory instanceof EntityManagerFactoryInfo info ? info.getJpaDialect() : null;
                throw dialect == null ? failure : DataAccessUtils.translateIfNecessary(failure, dialect);
            }
        }
    }
}
