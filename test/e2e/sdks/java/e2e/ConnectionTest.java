package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Holdfast;
import holdfast.client.HoldfastBuilder;
import holdfast.client.Lease;
import holdfast.client.RefusedException;
import holdfast.client.UnavailableException;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import java.util.logging.Level;
import java.util.logging.Logger;
import java.util.logging.SimpleFormatter;
import java.util.logging.StreamHandler;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

class ConnectionTest extends Fixture {
    private static final String SECURE_SERVER = System.getenv("TEST_SECURE_SERVER");
    private static final Path FILES = Path.of(System.getenv("TEST_FILES"));

    private static HoldfastBuilder secure(String kindOfKey) {
        return Holdfast.builder()
                .servers(SECURE_SERVER)
                .ca(FILES.resolve("ca.pem"))
                .accessTokenFile(FILES.resolve("token"))
                .clientCertificate(FILES.resolve(kindOfKey + ".pem"), FILES.resolve(kindOfKey + ".key"));
    }

    @Test
    void connectsOnFirstUseAndResolvesItsNameForEachAttempt() throws Exception {
        Relay first = own(new Relay(SERVER, "127.0.0.2", 0));
        Relay second = own(new Relay(SERVER, "127.0.0.3", first.port()));
        Path hosts = Files.writeString(Path.of(System.getProperty("jdk.net.hosts.file")), "127.0.0.2 moving.test");
        Holdfast moving = connect("moving.test:" + first.port());
        client.acquire(name).close();
        assertThat(first.connections).hasValue(0);
        try (Lease lease = moving.acquire(name)) {
            assertThat(moving.holders(name)).hasSize(1);
            Files.writeString(hosts, "127.0.0.2 moving.test\n127.0.0.3 moving.test");
            first.cut();
            eventually(() -> second.connections.get() > 0);
            first.close();
            assertThat(moving.holders(name).getFirst().token()).isEqualTo(lease.token());
        }
    }

    @Test
    void reachesAHostWithAnUnderscoreAndNamesTheRemedyForTls() throws IOException {
        Files.writeString(Path.of(System.getProperty("jdk.net.hosts.file")), "127.0.0.1 lock_server");
        Holdfast plain = connect(SERVER.replaceFirst(".*:", "lock_server:"));
        plain.acquire(name);
        assertThat(plain.holders(name)).hasSize(1);
        HoldfastBuilder builder = secure("sec1").servers(SECURE_SERVER.replaceFirst(".*:", "lock_server:"));
        assertThatThrownBy(() -> own(builder.build()).acquire(name))
                .isInstanceOf(RefusedException.class)
                .hasMessageContaining("tlsServerName");
        own(builder.tlsServerName("holdfast").build()).acquire(name).close();
    }

    @Test
    void aCheckFindsAWrongTokenOrAuthority() {
        own(secure("sec1").build()).checkConnection(PATIENCE);
        assertThatThrownBy(
                        () -> own(secure("sec1").accessToken("wrong").build()).checkConnection(PATIENCE))
                .isInstanceOfSatisfying(
                        RefusedException.class,
                        refusal -> assertThat(refusal.reason()).isEqualTo("UNAUTHENTICATED"));
        assertThatThrownBy(
                        () -> own(secure("sec1").ca(FILES.resolve("pkcs1.pem")).build())
                                .checkConnection(PATIENCE))
                .isInstanceOf(RefusedException.class)
                .hasMessageContaining("not trusted");
    }

    @Test
    void aCheckPassesADeadServerAndEndsAtItsTimeout() throws IOException {
        Relay relay = own(new Relay(SERVER));
        relay.close();
        connect(relay.address() + "," + SERVER).checkConnection(PATIENCE);
        var token = new CompletableFuture<String>();
        own(() -> token.complete("late"));
        Holdfast stuck =
                own(Holdfast.builder().servers(SERVER).accessToken(token::join).build());
        long start = System.nanoTime();
        assertThatThrownBy(() -> stuck.checkConnection(Duration.ofMillis(200)))
                .isInstanceOf(UnavailableException.class);
        assertThat(since(start)).isBetween(Duration.ofMillis(200), Duration.ofSeconds(9));
    }

    @ParameterizedTest
    @ValueSource(strings = {"pkcs1", "sec1"})
    void acceptsTraditionalKeys(String kind) throws IOException {
        assertThat(Files.readString(FILES.resolve(kind + ".key"))).containsPattern("BEGIN (RSA|EC) PRIVATE");
        own(secure(kind).build()).acquire(name).close();
    }

    @Test
    void debugLogsShowNeitherTheTokenNorFrames() throws IOException {
        var text = new ByteArrayOutputStream();
        var handler = new StreamHandler(text, new SimpleFormatter());
        handler.setLevel(Level.ALL);
        Logger logger = Logger.getLogger("holdfast");
        logger.setLevel(Level.ALL);
        logger.addHandler(handler);
        try (Holdfast logged = secure("sec1").build()) {
            logged.acquire(name).close();
        } finally {
            logger.setLevel(null);
            logger.removeHandler(handler);
            handler.close();
        }
        assertThat(text.toString(StandardCharsets.UTF_8))
                .isNotEmpty()
                .doesNotContain(Files.readString(FILES.resolve("token")), "OUTBOUND");
    }

    @Test
    void verifiesTheServersName() {
        own(secure("sec1").tlsServerName("holdfast").build()).acquire(name).close();
        Holdfast misled = own(secure("sec1").tlsServerName("other.test").build());
        assertThatThrownBy(() -> misled.acquire(name))
                .isInstanceOf(RefusedException.class)
                .hasMessageContaining("not trusted");
    }

    @Test
    void rereadsItsTokenFile(@TempDir Path folder) throws IOException {
        Path file = Files.writeString(folder.resolve("token"), "outdated");
        Holdfast rotating = own(secure("sec1").accessTokenFile(file).build());
        assertThatThrownBy(() -> rotating.acquire(name)).isInstanceOf(RefusedException.class);
        Files.writeString(file, Files.readString(FILES.resolve("token")));
        rotating.acquire(name).close();
    }

    @Test
    void reloadsARefusedTokenOnceForEveryKindOfCall() throws IOException {
        String current = Files.readString(FILES.resolve("token"));
        var staleLoads = new AtomicInteger();
        Supplier<String> supplier = () -> staleLoads.getAndDecrement() > 0 ? "withdrawn" : current;
        Holdfast rotating = own(secure("sec1").accessToken(supplier).build());
        List<Runnable> calls = List.of(
                () -> rotating.checkConnection(PATIENCE), () -> rotating.holders(name), () -> rotating.acquire(name));
        for (Runnable call : calls) {
            staleLoads.set(2);
            assertThatThrownBy(call::run).isInstanceOf(RefusedException.class);
            staleLoads.set(1);
            call.run();
        }
    }

    @Test
    void asksAFailingTokenSupplierAgainAndOutsideTheSessionThread() throws IOException {
        String token = Files.readString(FILES.resolve("token"));
        var threads = new CopyOnWriteArrayList<String>();
        Supplier<String> supplier = () -> {
            threads.add(Thread.currentThread().getName());
            if (threads.size() == 1) {
                throw new IllegalStateException("no token yet");
            }
            return token;
        };
        own(secure("sec1").accessToken(supplier).build()).acquire(name).close();
        assertThat(threads).hasSizeGreaterThan(1).allMatch(thread -> thread.startsWith("holdfast-connect"));
    }
}
