package holdfast.spring;

import holdfast.client.Holdfast;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnSingleCandidate;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.datasource.ConnectionHolder;

/** Provides {@link HoldfastTransactions} to an application with Spring JDBC and one client, or a primary one. */
@AutoConfiguration(after = HoldfastAutoConfiguration.class)
@ConditionalOnClass(ConnectionHolder.class)
@ConditionalOnSingleCandidate(Holdfast.class)
public final class HoldfastTransactionsAutoConfiguration {
    @Bean
    @ConditionalOnMissingBean
    HoldfastTransactions holdfastTransactions(Holdfast client) {
        return new HoldfastTransactions(client);
    }
}
