package holdfast.spring;

import holdfast.client.Holdfast;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;

/** Provides a client unless the application has its own, and drains every client. */
@AutoConfiguration
@ConditionalOnBooleanProperty(name = "holdfast.enabled", matchIfMissing = true)
@EnableConfigurationProperties(HoldfastProperties.class)
public final class HoldfastAutoConfiguration {
    @Bean
    @ConditionalOnMissingBean
    Holdfast holdfastClient(
            HoldfastProperties properties, ObjectProvider<SslBundles> bundles, Environment environment) {
        if (!environment.getProperty("HOLDFAST_HTTP_SERVER", "").isEmpty()
                && !Binder.get(environment)
                        .bind("holdfast.server", String[].class)
                        .isBound()) {
            throw new IllegalArgumentException("holdfast.server missing: this client cannot use HOLDFAST_HTTP_SERVER");
        }
        return properties.toBuilder(bundles::getObject).build();
    }

    @Bean
    ClientDrain holdfastClientDrain(ApplicationContext context, HoldfastProperties properties) {
        return new ClientDrain(context, properties.shutdownGrace());
    }
}
