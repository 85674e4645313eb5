package holdfast.spring;

import jakarta.persistence.EntityManager;
import java.util.Map;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.orm.jpa.EntityManagerFactoryInfo;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.EntityManagerProxy;
import org.springframework.orm.jpa.JpaDialect;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Sends or discards the writes of JPA transactions. Use this class only if the application has JPA. */
final class JpaWrites {
    private JpaWrites() {}

    /** Marks the JPA transaction of a connection, because its manager ignores a mark on the connection. */
    static void setRollbackOnly(ConnectionHolder connection) {
        Map.copyOf(TransactionSynchronizationManager.getResourceMap()).forEach((factory, resource) -> {
            if (factory instanceof EntityManagerFactoryInfo info
                    && TransactionConnections.list(info.getDataSource()).contains(connection)
                    && resource instanceof EntityManagerHolder holder
                    && isJoined(holder)) {
                holder.getEntityManager().getTransaction().setRollbackOnly();
            }
        });
    }

    /** Open-in-view binds Spring's proxy, which does not know that a transaction manager has begun a transaction. */
    private static boolean isJoined(EntityManagerHolder holder) {
        EntityManager manager = holder.getEntityManager();
        return (manager instanceof EntityManagerProxy proxy ? proxy.getTargetEntityManager() : manager)
                .isJoinedToTransaction();
    }

    static void flush() {
        Map.copyOf(TransactionSynchronizationManager.getResourceMap()).forEach(JpaWrites::flush);
    }

    private static void flush(Object factory, Object resource) {
        if (resource instanceof EntityManagerHolder holder && isJoined(holder)) {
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
