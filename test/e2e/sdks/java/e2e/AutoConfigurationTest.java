package e2e;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.spring.FencedTransactions;
import holdfast.spring.FencedTransactionsAutoConfiguration;
import holdfast.spring.HoldfastAutoConfiguration;
import holdfast.spring.HoldfastOnce;
import holdfast.spring.HoldfastOnceAutoConfiguration;
import holdfast.spring.HoldfastProperties;
import holdfast.spring.HoldfastTransactions;
import holdfast.spring.HoldfastTransactionsAutoConfiguration;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.ssl.SslAutoConfiguration;
import org.springframework.boot.context.annotation.Configurations;
import org.springframework.boot.context.annotation.ImportCandidates;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.ConfigurationPropertiesBindHandlerAdvisor;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.context.properties.bind.AbstractBindHandler;
import org.springframework.boot.context.properties.bind.BindContext;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.source.ConfigurationPropertyName;
import org.springframework.boot.test.context.FilteredClassLoader;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.transaction.support.TransactionOperations;
import org.springframework.util.ClassUtils;

class AutoConfigurationTest extends Fixture {
    private static final String FILES = System.getenv("TEST_FILES");

    private final ApplicationContextRunner bare = new ApplicationContextRunner()
            .withConfiguration(AutoConfigurations.of(
                    HoldfastAutoConfiguration.class,
                    HoldfastTransactionsAutoConfiguration.class,
                    FencedTransactionsAutoConfiguration.class,
                    SslAutoConfiguration.class));
    private final ApplicationContextRunner runner = bare.withPropertyValues("holdfast.server=" + SERVER);

    /** Puts variables before the runner's properties, which then stand for the application's file. */
    private static ApplicationContextRunner withVariables(
            ApplicationContextRunner runner, Map<String, Object> variables) {
        var source = new SystemEnvironmentPropertySource("systemEnvironment", variables);
        return runner.withInitializer(
                context -> context.getEnvironment().getPropertySources().addFirst(source));
    }

    @Test
    void leavesTheNameHoldfastOnceToTheApplication() {
        new ApplicationContextRunner()
                .withConfiguration(AutoConfigurations.of(HoldfastOnceAutoConfiguration.class))
                .withBean("holdfastOnce", String.class, () -> "own")
                .run(context -> assertThat(context).hasSingleBean(HoldfastOnce.class));
    }

    @Test
    void readsTheCommandsVariables() {
        Map<String, Object> variables = Map.of(
                "HOLDFAST_SERVER",
                System.getenv("TEST_SECURE_SERVER"),
                "HOLDFAST_NAMESPACE",
                "shop",
                "HOLDFAST_ACCESS_TOKEN",
                "",
                "HOLDFAST_ACCESS_TOKEN_FILE",
                FILES + "/token",
                "HOLDFAST_CA",
                FILES + "/ca.pem",
                "HOLDFAST_CLIENT_CERT",
                FILES + "/sec1.pem",
                "HOLDFAST_CLIENT_KEY",
                FILES + "/sec1.key",
                "HOLDFAST_TLS_SERVER_NAME",
                "holdfast",
                "HOLDFAST_SERVER_PORT",
                "set by Kubernetes");
        withVariables(bare, variables).run(context -> {
            try (Lease lease = context.getBean(Holdfast.class).acquire(name)) {
                assertThat(lease.namespace()).isEqualTo("shop");
            }
        });
    }

    @Test
    void usesAnSslBundleAndHidesItsToken() throws IOException {
        String token = Files.readString(Path.of(FILES, "token"));
        String bundle = "spring.ssl.bundle.pem.locks.";
        bare.withPropertyValues(
                        "holdfast.server=" + System.getenv("TEST_SECURE_SERVER"),
                        "holdfast.ssl-bundle=locks",
                        "holdfast.access-token=" + token,
                        bundle + "truststore.certificate=file:" + FILES + "/ca.pem",
                        bundle + "keystore.certificate=file:" + FILES + "/pkcs1.pem",
                        bundle + "keystore.private-key=file:" + FILES + "/pkcs1.key")
                .run(context -> {
                    context.getBean(Holdfast.class).acquire(name).close();
                    assertThat(context.getBean(HoldfastProperties.class).toString())
                            .doesNotContain(token);
                });
    }

    @ParameterizedTest
    @ValueSource(
            strings = {
                "servers=a:1",
                "tsl=",
                "tls=perhaps",
                "server=",
                "namespace=",
                "namespace=${MISSING}",
                "namespace[0]=shop",
                "ca[0]=a.pem",
                "jobs.enable=false",
                "jobs.enabled=",
                "client-cert=a.pem",
                "ssl-bundle=missing"
            })
    void aMistakeFailsTheStart(String property) {
        runner.withPropertyValues("holdfast." + property)
                .run(context -> assertThat(context).hasFailed());
    }

    @Test
    void quotesAroundTheNamespaceFailTheStartOnlyInTheVariable() {
        var quoted = runner.withPropertyValues("holdfast.namespace='billing'");
        quoted.run(context ->
                assertThat(context.getBean(Holdfast.class).toString()).endsWith("'billing'"));
        withVariables(quoted, Map.of("HOLDFAST_NAMESPACE", "'billing'"))
                .run(context -> assertThat(context).getFailure().hasMessageContaining("invalid HOLDFAST_NAMESPACE"));
    }

    @Test
    void anHttpAddressAloneFailsTheStart() {
        String http = "HOLDFAST_HTTP_SERVER=localhost:7422";
        bare.withPropertyValues(http).run(context -> assertThat(context).hasFailed());
        runner.withPropertyValues(http).run(context -> assertThat(context).hasNotFailed());
    }

    @Test
    void yieldsToTheApplication() {
        runner.withPropertyValues("holdfast.enabled=false")
                .run(context -> assertThat(context).doesNotHaveBean(Holdfast.class));
        runner.withClassLoader(new FilteredClassLoader(ConnectionHolder.class))
                .run(context ->
                        assertThat(context).hasSingleBean(Holdfast.class).doesNotHaveBean(HoldfastTransactions.class));
        runner.withBean(Holdfast.class, () -> client)
                .run(context ->
                        assertThat(context).hasSingleBean(Holdfast.class).hasSingleBean(HoldfastTransactions.class));
        runner.withBean("own", HoldfastTransactions.class, () -> new HoldfastTransactions(client))
                .run(context -> assertThat(context).hasSingleBean(HoldfastTransactions.class));
    }

    @Test
    void anEmptySwitchOrDurationCountsAsUnset() {
        runner.withPropertyValues("holdfast.tls=", "holdfast.shutdown-grace=").run(context -> {
            context.getBean(Holdfast.class).acquire(name).close();
            assertThat(context.getBean(HoldfastProperties.class).shutdownGrace())
                    .hasSeconds(20);
        });
    }

    @ParameterizedTest
    @CsvSource({
        "tls=true, HOLDFAST_TLS",
        "tls=${USE_TLS:true}, USE_TLS",
        "ca=ca.pem, HOLDFAST_CA",
        "client-cert=a.pem, HOLDFAST_CLIENT_CERT",
        "tls-server-name=holdfast, HOLDFAST_TLS_SERVER_NAME",
        "ssl-bundle=locks, HOLDFAST_SSL_BUNDLE"
    })
    void anEmptyVariableThatWouldTurnOffTlsFailsTheStart(String property, String variable) {
        var file = runner.withPropertyValues("holdfast." + property);
        withVariables(file, Map.of(variable, ""))
                .run(context -> assertThat(context)
                        .getFailure()
                        .rootCause()
                        .hasMessageStartingWith("invalid holdfast." + property.substring(0, property.indexOf('='))));
        var explicit = new HashMap<String, Object>(Map.of(variable, ""));
        explicit.put("HOLDFAST_TLS", "false");
        withVariables(file, explicit)
                .run(context -> context.getBean(Holdfast.class).acquire(name).close());
    }

    @ParameterizedTest
    @CsvSource({
        "tls=false, HOLDFAST_TLS",
        "tls=${HOLDFAST_TLS:}, HOLDFAST_TLS",
        "ca=${CA_FILE}, CA_FILE",
        "tls=true, HOLDFAST_CA",
        "tls-server-name=holdfast, HOLDFAST_TLS"
    })
    void anyOtherEmptyTlsVariableCountsAsUnset(String property, String variable) {
        withVariables(runner.withPropertyValues("holdfast." + property), Map.of(variable, ""))
                .run(context -> assertThat(context).hasNotFailed());
    }

    @ConfigurationProperties("shop")
    record Shop(String owner) {}

    @EnableConfigurationProperties(Shop.class)
    static class ShopConfiguration {}

    @Test
    void theApplicationsBindHandlerSeesCreatedObjects() {
        ConfigurationPropertiesBindHandlerAdvisor advisor = parent -> new AbstractBindHandler(parent) {
            @Override
            public Object onCreate(
                    ConfigurationPropertyName name, Bindable<?> target, BindContext context, Object result) {
                return result instanceof Shop ? new Shop("ada") : result;
            }
        };
        runner.withUserConfiguration(ShopConfiguration.class)
                .withBean(ConfigurationPropertiesBindHandlerAdvisor.class, () -> advisor)
                .run(context -> assertThat(context.getBean(Shop.class).owner()).isEqualTo("ada"));
    }

    @Test
    void providesFencedTransactionsOnlyForOneClientAndOneTemplate() {
        var single = runner.withBean("first", TransactionOperations.class, TransactionOperations::withoutTransaction);
        single.run(context -> assertThat(context).hasSingleBean(FencedTransactions.class));
        for (var other : List.of(
                runner,
                single.withBean("second", TransactionOperations.class, TransactionOperations::withoutTransaction),
                single.withBean("a", Holdfast.class, () -> client).withBean("b", Holdfast.class, () -> rival))) {
            other.run(context -> assertThat(context).hasNotFailed().doesNotHaveBean(FencedTransactions.class));
        }
    }

    @Test
    void leavesTheOrderOfBootsOwnConfigurationsAlone() {
        Class<?>[] boot = ImportCandidates.load(AutoConfiguration.class, null).getCandidates().stream()
                .filter(each -> each.matches("org.springframework.*\\.(Aop|Transaction)AutoConfiguration"))
                .map(each -> ClassUtils.resolveClassName(each, null))
                .toArray(Class<?>[]::new);
        var ours = AutoConfigurations.of(
                HoldfastTransactionsAutoConfiguration.class, FencedTransactionsAutoConfiguration.class);
        assertThat(Configurations.getClasses(AutoConfigurations.of(boot), ours))
                .hasSize(4)
                .startsWith(HoldfastTransactionsAutoConfiguration.class)
                .containsSubsequence(Configurations.getClasses(AutoConfigurations.of(boot)));
    }

    @Test
    void anAspectCanProxyTheClientsClass() {
        var factory = new ProxyFactory(client);
        factory.setProxyTargetClass(true);
        ((Holdfast) factory.getProxy()).acquire(name).close();
    }
}
