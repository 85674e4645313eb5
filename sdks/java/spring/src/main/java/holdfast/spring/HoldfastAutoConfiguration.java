package holdfast.spring;

import holdfast.client.Holdfast;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.ConfigurationPropertiesBindHandlerAdvisor;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.AbstractBindHandler;
import org.springframework.boot.context.properties.bind.BindContext;
import org.springframework.boot.context.properties.bind.BindHandler;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;

/** Provides a client unless the application has its own, schedules the jobs, and drains every client. */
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

    @Bean
    ShutdownAnnouncement holdfastShutdownAnnouncement(ClientDrain drain) {
        return new ShutdownAnnouncement(drain);
    }

    @Bean
    JobBeans holdfastJobBeans(ApplicationContext context, HoldfastProperties properties) {
        return new JobBeans(context, properties.jobs().enabled());
    }

    @Bean
    static ConfigurationPropertiesBindHandlerAdvisor holdfastEmptyProperties() {
        return EmptyProperties::new;
    }

    /** Lets an empty switch or duration count as unset. Boot binds no value for it, and would call it unknown. */
    private static final class EmptyProperties extends AbstractBindHandler {
        private static final ConfigurationPropertyName PREFIX = ConfigurationPropertyName.of("holdfast");

        EmptyProperties(BindHandler parent) {
            super(parent);
        }

        @Override
        public void onFinish(
                ConfigurationPropertyName name, Bindable<?> target, BindContext context, @Nullable Object result)
                throws Exception {
            if (result == null && context.getConfigurationProperty() != null && PREFIX.isParentOf(name)) {
                super.onSuccess(name, target, context, "");
            }
            super.onFinish(name, target, context, result);
        }
    }
}
