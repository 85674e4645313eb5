package holdfast.spring;

import static java.util.Objects.requireNonNull;

import holdfast.client.Holdfast;
import holdfast.client.HoldfastBuilder;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Optional;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationUnit;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.util.StringUtils;

/**
 * The {@code holdfast.*} properties. Their names match the variables of the {@code holdfast} command. An unknown
 * property is an error, and so is an empty server or namespace, because falling back to a default would split the locks.
 *
 * @param enabled Whether to create a client.
 * @param server Addresses (host:port) of a balancer, or of servers that share a store.
 * @param namespace Namespace of all lock names.
 * @param clientName Name of this client in listings and errors. Defaults to the process id and the host.
 * @param accessToken Access token for the servers.
 * @param accessTokenFile Path of a file with the access token, which is read for each connection.
 * @param tls Whether to use TLS. Every other TLS property implies it.
 * @param ca Path of a PEM file with the trusted authorities.
 * @param clientCert Path of a PEM file with the certificate for mutual TLS.
 * @param clientKey Path of a PEM file with the key for mutual TLS.
 * @param tlsServerName Name to verify in the server's certificate.
 * @param sslBundle Name of an SSL bundle to use instead of PEM files.
 * @param shutdownGrace How long a shutdown waits for open leases. A plain number is in seconds.
 * @param jobs Settings of the scheduled jobs.
 */
@ConfigurationProperties(prefix = "holdfast", ignoreUnknownFields = false)
public record HoldfastProperties(
        @DefaultValue("true") boolean enabled,
        @DefaultValue("localhost:7420") List<String> server,
        @Nullable String namespace,
        @Nullable String clientName,
        @Nullable String accessToken,
        @Nullable String accessTokenFile,
        @Nullable Boolean tls,
        @Nullable String ca,
        @Nullable String clientCert,
        @Nullable String clientKey,
        @Nullable String tlsServerName,
        @Nullable String sslBundle,

        @DefaultValue("20s") @DurationUnit(ChronoUnit.SECONDS)
        Duration shutdownGrace,

        @DefaultValue Jobs jobs) {

    /**
     * The {@code holdfast.jobs.*} properties.
     *
     * @param enabled Whether to schedule the ScheduledJob beans.
     */
    public record Jobs(@DefaultValue("true") boolean enabled) {}

    @ConstructorBinding
    public HoldfastProperties {
        require(!shutdownGrace.isNegative(), "shutdown-grace: it is negative");
        require(
                given(accessToken).isEmpty() || given(accessTokenFile).isEmpty(),
                "access-token: access-token-file is set too");
        require(
                given(clientCert).isEmpty() == given(clientKey).isEmpty(),
                "client-cert: set it together with client-key");
        // An empty variable hides the value in the application's file.
        require(!server.isEmpty(), "server: it is empty");
        require(namespace == null || !namespace.isEmpty(), "namespace: it is empty");
        // Boot keeps a placeholder that it cannot resolve, which would become a namespace of its own.
        require(namespace == null || !namespace.contains("${"), "namespace: it has an unresolved placeholder");
    }

    /** Creates properties with which jobs are scheduled. */
    public HoldfastProperties(
            boolean enabled,
            List<String> server,
            @Nullable String namespace,
            @Nullable String clientName,
            @Nullable String accessToken,
            @Nullable String accessTokenFile,
            @Nullable Boolean tls,
            @Nullable String ca,
            @Nullable String clientCert,
            @Nullable String clientKey,
            @Nullable String tlsServerName,
            @Nullable String sslBundle,
            Duration shutdownGrace) {
        this(
                enabled,
                server,
                namespace,
                clientName,
                accessToken,
                accessTokenFile,
                tls,
                ca,
                clientCert,
                clientKey,
                tlsServerName,
                sslBundle,
                shutdownGrace,
                new Jobs(true));
    }

    HoldfastBuilder toBuilder(Supplier<SslBundles> bundles) {
        HoldfastBuilder builder = Holdfast.builder().servers(server.toArray(String[]::new));
        given(namespace).ifPresent(builder::namespace);
        given(clientName).ifPresent(builder::clientName);
        given(accessToken).ifPresent(builder::accessToken);
        given(accessTokenFile).map(Path::of).ifPresent(builder::accessTokenFile);
        Optional.ofNullable(tls).ifPresent(builder::tls);
        given(ca).map(Path::of).ifPresent(builder::ca);
        given(clientCert)
                .ifPresent(path -> builder.clientCertificate(Path.of(path), Path.of(requireNonNull(clientKey))));
        given(tlsServerName).ifPresent(builder::tlsServerName);
        given(sslBundle).ifPresent(name -> {
            SslBundles registry = bundles.get();
            // An unknown bundle fails the start. Asking again for each connection finds a reloaded one.
            registry.getBundle(name).createSslContext();
            builder.sslContext(() -> registry.getBundle(name).createSslContext());
        });
        return builder;
    }

    /** Omits the credentials. */
    @Override
    public String toString() {
        return "HoldfastProperties[server=" + server + ", namespace=" + namespace + "]";
    }

    private static Optional<String> given(@Nullable String text) {
        return Optional.ofNullable(text).filter(StringUtils::hasLength);
    }

    private static void require(boolean isValid, String problem) {
        if (!isValid) {
            throw new IllegalArgumentException("invalid holdfast." + problem);
        }
    }
}
