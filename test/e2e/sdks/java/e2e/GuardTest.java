package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Guard;
import holdfast.client.Lease;
import holdfast.client.LossCause;
import holdfast.client.Protected;
import holdfast.client.Request;
import holdfast.client.UnavailableException;
import java.net.URI;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;

class GuardTest extends Fixture {
    private Connection begin(String url) throws SQLException {
        Connection connection = own(DriverManager.getConnection(url));
        connection.setAutoCommit(false);
        return connection;
    }

    private static String query(Connection connection, String sql) throws SQLException {
        try (var statement = connection.createStatement();
                var rows = statement.executeQuery(sql)) {
            rows.next();
            return rows.getString(1);
        }
    }

    @Test
    void refusesAutocommitAndReaders() throws SQLException {
        Connection connection = begin(DATABASE);
        try (Lease reader = client.acquire(Request.shared(name))) {
            assertThatThrownBy(() -> Guard.fence(connection, reader)).hasMessageContaining("shared lease");
        }
        connection.setAutoCommit(true);
        try (Lease lease = client.acquire(name)) {
            assertThatThrownBy(() -> Guard.fence(connection, lease)).hasMessageContaining("autocommit");
        }
    }

    @Test
    void recordsAnyNameAndSetsItsLimitsInOneRoundTrip() throws Exception {
        String host = URI.create(DATABASE.substring("jdbc:".length())).getAuthority();
        Relay relay = own(new Relay(host));
        Connection connection = begin(DATABASE.replace(host, relay.address()));
        String awkward = name + "\\'; {fn now()} ? %s $1 é😀";
        try (Lease lease = client.acquire(awkward)) {
            relay.roundTrips.set(0);
            Guard.fence(connection, lease);
            assertThat(relay.roundTrips).hasValue(1);
            assertThat(query(connection, "select name from holdfast_guard.tokens where token = " + lease.token()))
                    .isEqualTo(awkward);
        }
        for (String limit : List.of("statement", "idle_in_transaction_session", "tcp_user")) {
            assertThat(query(connection, "show " + limit + "_timeout")).isIn("30s", "30000");
        }
    }

    @Test
    void outlastsAFrozenPredecessorAndThenRefusesItsToken() throws SQLException {
        Connection frozen = begin(DATABASE);
        Connection successor = begin(DATABASE);
        String stale;
        try (Lease lease = client.acquire(name)) {
            stale = lease.sequencer();
            Guard.fence(frozen, lease, Duration.ofSeconds(2));
        }
        try (Lease lease = client.acquire(name)) {
            Guard.fence(successor, lease);
            successor.commit();
        }
        assertThatThrownBy(frozen::commit).isInstanceOf(SQLException.class);
        assertLost(LossCause.DISPLACED, () -> Guard.fence(successor, stale, Protected.lock(name)));
    }

    @Test
    void givesUpAfterThreeTimesItsLimit() throws SQLException {
        try (Lease lease = client.acquire(name)) {
            Guard.fence(begin(DATABASE), lease);
            String brief = lease.sequencer().replace(".30000.", ".300.");
            Connection blocked = begin(DATABASE);
            long start = System.nanoTime();
            assertThatThrownBy(() -> Guard.fence(blocked, brief, Protected.lock(name)))
                    .isInstanceOf(UnavailableException.class);
            assertThat(System.nanoTime() - start).isGreaterThan(890_000_000L);
        }
    }
}
