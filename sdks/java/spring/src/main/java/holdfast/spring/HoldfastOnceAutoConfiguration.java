package holdfast.spring;

import holdfast.client.OnceOptions;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.datasource.ConnectionHolder;

/** Provides {@link HoldfastOnce} to an application with Spring JDBC, whether or not that has a client. */
@AutoConfiguration
@ConditionalOnClass(ConnectionHolder.class)
public final class HoldfastOnceAutoConfiguration {
    // The default name would collide with an application's own class of this name.
    @Bean("holdfast.spring.HoldfastOnce")
    @ConditionalOnMissingBean
    HoldfastOnce holdfastOnce() {
        return new HoldfastOnce(OnceOptions.DEFAULT);
    }
}
