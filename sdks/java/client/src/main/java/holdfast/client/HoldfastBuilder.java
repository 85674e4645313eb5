package holdfast.client;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;

import holdfast.client.internal.NamespaceVariable;
import holdfast.client.internal.transport.Address;
import holdfast.client.internal.transport.Credentials;
import holdfast.client.internal.transport.Credentials.Source;
import holdfast.client.internal.transport.PemFiles;
import java.lang.management.ManagementFactory;
import java.nio.file.Path;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Supplier;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/**
 * The settings of a client. Files and suppliers are read again for each connection, so credentials can be rotated. A
 * bad setting throws an {@link IllegalArgumentException} that names it.
 */
public final class HoldfastBuilder {
    private static final int MAX_LABEL_BYTES = 256;

    private @Nullable List<Address> servers;
    private @Nullable String clientName;
    private @Nullable String namespace;
    private @Nullable Supplier<String> token;
    private @Nullable Boolean tls;
    private @Nullable Source ca;
    private @Nullable Source certificate;
    private @Nullable Source key;
    private @Nullable String tlsServerName;
    private @Nullable Supplier<SSLContext> sslContext;
    private Map<String, String> environment = Map.of();

    HoldfastBuilder() {}

    /** Sets the {@code host:port} of a balancer, or of servers that share a store. The default is localhost:7420. */
    public HoldfastBuilder servers(String... addresses) {
        servers = Address.parseList("servers", String.join(",", requireNonNull(addresses, "servers")));
        return this;
    }

    /** Sets the name by which listings and errors show this client. The default has the process id and the host. */
    public HoldfastBuilder clientName(String name) {
        clientName = label("clientName", name);
        return this;
    }

    /** Sets the namespace of all names. Clients in different namespaces share no locks. */
    public HoldfastBuilder namespace(String name) {
        namespace = label("namespace", name);
        return this;
    }

    /** Sets a fixed access token. */
    public HoldfastBuilder accessToken(String accessToken) {
        return useToken("accessToken", accessToken);
    }

    /** Sets the source of a changing access token. It must be thread-safe, and should answer within a second. */
    public HoldfastBuilder accessToken(Supplier<String> supplier) {
        token = requireNonNull(supplier, "accessToken");
        return this;
    }

    /** Reads the access token from a file. */
    public HoldfastBuilder accessTokenFile(Path file) {
        return useTokenFile(source("accessTokenFile", file));
    }

    /** Turns TLS on or off. Every other TLS setting implies it. Off also permits a token to travel in plain text. */
    public HoldfastBuilder tls(boolean isOn) {
        tls = isOn;
        return this;
    }

    /** Trusts the authorities in a PEM file instead of those of the JVM. */
    public HoldfastBuilder ca(Path file) {
        ca = source("ca", file);
        return this;
    }

    /** Sets the PEM files for mutual TLS. The key is unencrypted PKCS#8, PKCS#1 or SEC1. */
    public HoldfastBuilder clientCertificate(Path certificateFile, Path keyFile) {
        certificate = source("certificateFile", certificateFile);
        key = source("keyFile", keyFile);
        return this;
    }

    /** Sets the name to verify in the server's certificate, if that is not the host of its address. */
    public HoldfastBuilder tlsServerName(String name) {
        return useServerName("tlsServerName", name);
    }

    /** Takes keys and trusted authorities from a context instead of PEM files. */
    public HoldfastBuilder sslContext(Supplier<SSLContext> supplier) {
        sslContext = requireNonNull(supplier, "sslContext");
        return this;
    }

    /**
     * Takes what this builder leaves unset from the variables of the {@code holdfast} command: HOLDFAST_SERVER,
     * HOLDFAST_NAMESPACE, HOLDFAST_ACCESS_TOKEN, HOLDFAST_ACCESS_TOKEN_FILE, HOLDFAST_TLS, HOLDFAST_CA,
     * HOLDFAST_CLIENT_CERT, HOLDFAST_CLIENT_KEY and HOLDFAST_TLS_SERVER_NAME. An empty variable counts as unset.
     */
    public HoldfastBuilder fromEnv() {
        return fromEnv(System.getenv());
    }

    HoldfastBuilder fromEnv(Map<String, String> variables) {
        environment = variables;
        return this;
    }

    /** Checks the settings, and returns a client that connects on first use. */
    public Holdfast build() {
        readIdentityVariables();
        readTlsVariables();
        List<Address> addresses = servers != null ? servers : readServerVariable();
        Supplier<SSLContext> context = tlsContext();
        Arguments.require(
                token == null
                        || context != null
                        || tls != null
                        || addresses.stream().allMatch(Address::isLocal),
                "accessToken",
                "it would travel in plain text; set tls or HOLDFAST_TLS to true, or to false to allow that");
        String space = Objects.requireNonNullElse(namespace, "default");
        String name = clientName != null
                ? clientName
                : ManagementFactory.getRuntimeMXBean().getName();
        return new SessionClient(addresses, new Credentials(context, tlsServerName, token), name, space);
    }

    private boolean impliesTls() {
        return ca != null || certificate != null || tlsServerName != null || sslContext != null;
    }

    private @Nullable Supplier<SSLContext> tlsContext() {
        if (!Objects.requireNonNullElse(tls, impliesTls())) {
            return null;
        }
        if (sslContext != null) {
            Arguments.require(ca == null && certificate == null, "sslContext", "set either a context or PEM files");
            return sslContext;
        }
        return checkedPem(ca, certificate, key);
    }

    private static Supplier<SSLContext> checkedPem(
            @Nullable Source ca, @Nullable Source certificate, @Nullable Source key) {
        PemFiles.load(ca, certificate, key);
        return () -> PemFiles.load(ca, certificate, key);
    }

    private List<Address> readServerVariable() {
        var list = variable("HOLDFAST_SERVER");
        Arguments.require(
                list.isPresent() || variable("HOLDFAST_HTTP_SERVER").isEmpty(),
                "environment",
                "this client uses gRPC, so set HOLDFAST_SERVER beside HOLDFAST_HTTP_SERVER");
        return Address.parseList("HOLDFAST_SERVER", list.orElse("localhost:7420"));
    }

    private void readIdentityVariables() {
        if (namespace == null) {
            variable("HOLDFAST_NAMESPACE").ifPresent(name -> {
                NamespaceVariable.check(name, "the builder's namespace(...)");
                namespace = label("HOLDFAST_NAMESPACE", name);
            });
        }
        if (token == null) {
            variable("HOLDFAST_ACCESS_TOKEN").ifPresent(text -> useToken("HOLDFAST_ACCESS_TOKEN", text));
            Source file = fileVariable("HOLDFAST_ACCESS_TOKEN_FILE");
            if (file != null) {
                Arguments.require(token == null, file.setting(), "HOLDFAST_ACCESS_TOKEN is set too");
                useTokenFile(file);
            }
        }
    }

    private void readTlsVariables() {
        if (tls == null && !impliesTls()) {
            variable("HOLDFAST_TLS").ifPresent(text -> tls = parseTlsSwitch(text));
        }
        if (tlsServerName == null) {
            variable("HOLDFAST_TLS_SERVER_NAME").ifPresent(name -> useServerName("HOLDFAST_TLS_SERVER_NAME", name));
        }
        if (sslContext == null && ca == null) {
            ca = fileVariable("HOLDFAST_CA");
        }
        if (sslContext == null && certificate == null) {
            certificate = fileVariable("HOLDFAST_CLIENT_CERT");
            key = fileVariable("HOLDFAST_CLIENT_KEY");
            Arguments.require(
                    (certificate == null) == (key == null),
                    "environment",
                    "set both HOLDFAST_CLIENT_CERT and HOLDFAST_CLIENT_KEY, or neither");
        }
    }

    private static boolean parseTlsSwitch(String text) {
        return switch (text.toLowerCase(Locale.ROOT)) {
            case "true", "1", "yes", "on" -> true;
            case "false", "0", "no", "off" -> false;
            default -> throw new IllegalArgumentException("invalid HOLDFAST_TLS: it is neither true nor false");
        };
    }

    private Optional<String> variable(String name) {
        return Optional.ofNullable(environment.get(name)).filter(text -> !text.isEmpty());
    }

    private @Nullable Source fileVariable(String name) {
        return variable(name).map(path -> source(name, Path.of(path))).orElse(null);
    }

    private HoldfastBuilder useServerName(String setting, String name) {
        Arguments.require(requireNonNull(name, setting).matches("[\\w.-]+"), setting, "give a host name");
        tlsServerName = name;
        return this;
    }

    private HoldfastBuilder useToken(String setting, String text) {
        String checked = Credentials.checkToken(setting, text);
        return accessToken(() -> checked);
    }

    private HoldfastBuilder useTokenFile(Source file) {
        Credentials.checkToken(file.setting(), file.read());
        return accessToken(file::read);
    }

    private static Source source(String setting, Path file) {
        return new Source(setting, requireNonNull(file, setting));
    }

    private static String label(String setting, String text) {
        int bytes = Arguments.name(setting, text).getBytes(UTF_8).length;
        Arguments.require(bytes <= MAX_LABEL_BYTES, setting, "give at most " + MAX_LABEL_BYTES + " bytes");
        return text;
    }
}
