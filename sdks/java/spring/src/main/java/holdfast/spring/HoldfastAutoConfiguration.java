package holdfast.spring;

import holdfast.client.Holdfast;
import holdfast.client.internal.CronDialects;
import holdfast.client.internal.Log;
import holdfast.client.internal.NamespaceVariable;
import java.lang.System.Logger.Level;
import org.apache.commons.logging.LogFactory;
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
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.core.env.SystemEnvironmentPropertySource;

/** Provides a client unless the application has its own, schedules the jobs, and drains every client. */
@AutoConfiguration
@ConditionalOnBooleanProperty(name = "holdfast.enabled", matchIfMissing = true)
@EnableConfigurationProperties(HoldfastProperties.class)
public final class HoldfastAutoConfiguration {
    static {
        CronDialects.isSpring = true;
        var log = LogFactory.getLog(Log.NAME);
        Log.sink = (level, message, cause) -> {
            if (level == Level.ERROR) {
                log.error(message, cause);
            } else {
                log.warn(message, cause);
            }
        };
    }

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
        HiddenTls.refuse(properties, environment);
        checkNamespaceVariable(environment);
        return properties.toBuilder(bundles::getObject).build();
    }

    /** A namespace from any other source is used as given. */
    private static void checkNamespaceVariable(Environment environment) {
        for (var source : ConfigurationPropertySources.get(environment)) {
            var property = source.getConfigurationProperty(ConfigurationPropertyName.of("holdfast.namespace"));
            if (property != null) {
                if (source.getUnderlyingSource() instanceof SystemEnvironmentPropertySource) {
                    NamespaceVariable.check(
                            property.getValue().toString(), "the property holdfast.namespace, and unset the variable");
                }
                return;
            }
        }
    }

    @Bean
    ClientDrain holdfastClientDrain(ApplicationContext context, HoldfastProperties properties) {
        return new ClientDrain(context, properties.shutdownGrace());
    }

    @Bean
    ShutdownStep holdfastShutdownAnnouncement(ClientDrain drain) {
        return new ShutdownStep(drain, ShutdownStep.ANNOUNCE, drain::announce);
    }

    @Bean
    JobBeans holdfastJobBeans(ApplicationContext context, HoldfastProperties properties) {
        return new JobBeans(context, properties.jobs().enabled());
    }

    @Bean
    ShutdownStep holdfastJobDrain(ClientDrain drain) {
        return new ShutdownStep(drain, ShutdownStep.AWAIT_JOBS, drain::awaitJobs);
    }

    @Bean
    static ConfigurationPropertiesBindHandlerAdvisor holdfastEmptyProperties() {
        return EmptyProperties::new;
    }

    /** Lets an empty switch or duration count as unset. Boot binds no value for it, and would call it unknown. */
    private static final class EmptyProperties extends AbstractBindHandler {
        private static final ConfigurationPropertyName PREFIX = ConfigurationPropertyName.of("holdfast");

        private final BindHandler parent;

        EmptyProperties(BindHandler parent) {
            super(parent);
            this.parent = parent;
        }

        /** Boot's base class passes on every call but this one. */
        @Override
        public Object onCreate(ConfigurationPropertyName name, Bindable<?> target, BindContext context, Object result) {
            return parent.onCreate(name, target, context, result);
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
