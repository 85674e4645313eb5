package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Guard;
import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.client.LeaseLostException;
import holdfast.client.LossCause;
import holdfast.client.Protected;
import holdfast.client.Request;
import holdfast.client.UnavailableException;
import java.net.URI;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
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
    void everyOverloadRecordsEachNameInTheLeasesNamespace() throws SQLException {
        Lease lease = own(Holdfast.builder().servers(SERVER).namespace("shop").build())
                .acquire(Request.exclusive(name + "/a", name + "/b"));
        Protected resource = Protected.lock(name + "/a", name + "/b").namespace("shop");
        Duration limit = Duration.ofSeconds(45);
        Connection connection = begin(DATABASE);
        String rows = "select count(*) || ' ' || current_setting('statement_timeout') from holdfast_guard.tokens"
                + " where namespace = 'shop' and name like '" + name + "/_' and token = " + lease.token();
        var recorded = new ArrayList<String>();
        for (Runnable fence : List.<Runnable>of(
                () -> Guard.fence(connection, lease),
                () -> Guard.fence(connection, lease, limit),
                () -> Guard.fence(connection, lease.sequencer(), resource),
                () -> Guard.fence(connection, lease.sequencer(), resource, limit))) {
            fence.run();
            recorded.add(query(connection, rows));
            connection.rollback();
        }
        assertThat(recorded).containsExactly("2 30s", "2 45s", "2 30s", "2 45s");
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
            long start = System.nanoTime();
            Guard.fence(successor, lease);
            assertThat(since(start)).as("far less than the predecessor's TTL").isLessThan(Duration.ofSeconds(15));
            successor.commit();
        }
        assertThatThrownBy(frozen::commit).isInstanceOf(SQLException.class);
        assertLost(LossCause.DISPLACED, () -> Guard.fence(successor, stale, Protected.lock(name)));
    }

    @Test
    void commitsNothingAfterRefusingAnEndedLease() throws SQLException {
        Lease lease = client.acquire(name);
        lease.close();
        Connection connection = begin(DATABASE);
        for (Runnable fence : List.<Runnable>of(
                () -> Guard.fence(connection, lease), () -> Guard.fence(connection, lease, Duration.ofSeconds(1)))) {
            String transaction = query(connection, "select txid_current()");
            assertThatThrownBy(fence::run).isInstanceOf(LeaseLostException.class);
            connection.commit();
            assertThat(query(connection, "select txid_status(" + transaction + ")"))
                    .isEqualTo("aborted");
            assertThat(connection.getNetworkTimeout()).isZero();
        }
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
            assertThat(since(start)).isBetween(Duration.ofMillis(890), Duration.ofSeconds(8));
        }
    }
}
