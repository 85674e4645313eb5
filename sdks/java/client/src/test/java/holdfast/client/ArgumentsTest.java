package holdfast.client;

import static holdfast.client.internal.session.Moment.NEVER;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.time.Duration;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class ArgumentsTest {
    private static void assertInvalid(String argument, Runnable call) {
        assertThatThrownBy(call::run)
                .isInstanceOf(IllegalArgumentException.class)
                .hasMessageContaining(argument)
                .hasMessageNotContaining("secret")
                .hasNoCause();
    }

    @ParameterizedTest
    @ValueSource(strings = {"a\ud83d", "\ude00a", "\ude00\ud83d", "a\nb"})
    void refusesTextThatEncodingOrServersWouldNotKeep(String text) {
        assertInvalid("name", () -> Request.exclusive("a", text));
        assertInvalid("name", () -> Protected.lock(text));
        assertInvalid("value", () -> Request.exclusive("😀").value(text));
        assertInvalid("namespace", () -> Holdfast.builder().namespace(text));
    }

    @Test
    void namesABadTerm() {
        Request lock = Request.exclusive("a");
        assertInvalid("names", Request::exclusive);
        assertInvalid("ttl", () -> lock.ttl(Duration.ofNanos(30)));
        assertInvalid("waitUpTo", () -> lock.waitUpTo(Duration.ofSeconds(-1)));
        assertInvalid("weight", () -> lock.weight(2));
        assertInvalid("weight", () -> Request.permits("a", 2).weight(3));
        assertThat(lock.waitUpTo(Duration.ofSeconds(Long.MAX_VALUE)).waitNanosOr(0))
                .isEqualTo(NEVER);
    }

    @ParameterizedTest
    @CsvSource({
        "HOLDFAST_SERVER, https://user:secret@host:7420",
        "HOLDFAST_SERVER, host:70000",
        "HOLDFAST_HTTP_SERVER, host:7422",
        "HOLDFAST_ACCESS_TOKEN, a secret",
        "HOLDFAST_ACCESS_TOKEN_FILE, secret",
        "HOLDFAST_CA, pom.xml",
        "HOLDFAST_CLIENT_KEY, secret",
        "HOLDFAST_TLS, perhaps"
    })
    void namesABadVariableButNotItsValue(String variable, String value) {
        assertInvalid(
                variable,
                () -> Holdfast.builder().fromEnv(Map.of(variable, value)).build());
    }

    @ParameterizedTest
    @ValueSource(strings = {"billing ", "\"billing\"", "\ufeffbilling"})
    void refusesStrayCharactersOnlyInTheVariableOfTheNamespace(String name) {
        var variables = Map.of("HOLDFAST_NAMESPACE", name);
        assertInvalid("no locks with \"billing\"", Holdfast.builder().fromEnv(variables)::build);
        try (Holdfast client =
                Holdfast.builder().fromEnv(variables).namespace(name).build()) {
            assertThat(client.toString()).endsWith(name);
        }
    }

    @Test
    void refusesACronExpressionOfAnotherDialectWithoutAServer() {
        var job = ScheduledJob.cron("billing", "0 3 ? * 2-6 *", "UTC")
                .startingAfter("2027-01-01T00:00Z")
                .within(Duration.ofHours(1))
                .runs((lease, tick) -> {});
        try (Holdfast client = Holdfast.builder().build()) {
            assertInvalid("\"0 3 * * MON-FRI\" for the other meaning", () -> client.schedule(job));
        }
    }

    @Test
    void sendsATokenInPlainTextOnlyIfTold() {
        var builder = Holdfast.builder()
                .servers("remote.test:7420")
                .accessToken("secret")
                .namespace("own");
        assertInvalid("plain text", builder::build);
        try (Holdfast client = builder.fromEnv(Map.of("HOLDFAST_TLS", "false", "HOLDFAST_NAMESPACE", "other"))
                .build()) {
            assertThat(client.toString()).endsWith("own").doesNotContain("secret");
        }
    }
}
