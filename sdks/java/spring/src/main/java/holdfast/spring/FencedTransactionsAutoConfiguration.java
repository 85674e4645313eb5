package holdfast.spring;

import holdfast.client.Holdfast;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.context.annotation.Bean;
import org.springframework.core.Ordered;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionOperations;

/** Provides {@link FencedTransactions} if there is one client and one transaction template, or a primary of each. */
@AutoConfiguration(
        after = HoldfastAutoConfiguration.class,
        // Boot 3 and Boot 4 define their template in these classes.
        afterName = {
            "org.springframework.boot.autoconfigure.transaction.TransactionAutoConfiguration",
            "org.springframework.boot.transaction.autoconfigure.TransactionAutoConfiguration"
        })
// Otherwise Boot sorts this class by its name, and moves its transaction setup ahead of managers such as Kafka's.
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@ConditionalOnClass(ConnectionHolder.class)
@ConditionalOnSingleCandidate(Holdfast.class)
public final class FencedTransactionsAutoConfiguration {
    @Bean
    @ConditionalOnMissingBean
    @ConditionalOnSingleCandidate(TransactionOperations.class)
    FencedTransactions holdfastFencedTransactions(Holdfast client, TransactionOperations template) {
        return new FencedTransactions(client, template);
    }
}
