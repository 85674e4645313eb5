package holdfast.spring;

import holdfast.client.internal.LeaseKeeper;
import java.util.ArrayList;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.context.annotation.Bean;
import org.springframework.core.PriorityOrdered;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;

/** Connects the beans of clients, of transaction managers and of {@code @Transactional}, whoever has defined them. */
@AutoConfiguration
@ConditionalOnClass(ConfigurableTransactionManager.class)
public final class TransactionHooksAutoConfiguration {
    @Bean
    static Hooks holdfastTransactionHooks() {
        return new Hooks();
    }

    /** Has priority, because Spring creates the source of attributes while it sets up the ordinary post-processors. */
    static final class Hooks implements BeanPostProcessor, PriorityOrdered {
        @Override
        public Object postProcessBeforeInitialization(Object bean, String name) {
            if (bean instanceof LeaseKeeper.Owner client) {
                client.setKeeper(new TransactionLocks.Keeper());
            } else if (bean instanceof ConfigurableTransactionManager manager) {
                // The manager's own collection may be immutable.
                var listeners = new ArrayList<>(manager.getTransactionExecutionListeners());
                listeners.add(new TransactionWatch());
                manager.setTransactionExecutionListeners(listeners);
            } else if (bean instanceof AnnotationTransactionAttributeSource attributes) {
                attributes.addDefaultRollbackRule(new FailedWork.Rule());
            }
            return bean;
        }

        @Override
        public int getOrder() {
            return LOWEST_PRECEDENCE;
        }
    }
}
