package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.ClientClosedException;
import holdfast.client.Guard;
import holdfast.client.Lease;
import holdfast.client.Schedule;
import java.net.URL;
import java.net.URLClassLoader;
import java.sql.Connection;
import java.sql.DriverManager;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;

/** What the conformance suite and the tests on virtual time leave out. */
class ScheduleTest extends JobFixture {
    @Test
    void aJobHasANamedThreadThatKeepsTheJvmAliveAndHasTheCallersClassLoader() throws Exception {
        var loader = own(new URLClassLoader(new URL[0]));
        var running = new CompletableFuture<Thread>();
        var caller = new Thread(
                () -> client.schedule(owed().runs((lease, tick) -> running.complete(Thread.currentThread()))));
        caller.setDaemon(true);
        caller.setContextClassLoader(loader);
        caller.start();
        Thread thread = running.get();
        assertThat(thread.getName()).isEqualTo("holdfast-job-" + name);
        assertThat(thread.isDaemon()).isFalse();
        assertThat(thread.getContextClassLoader()).isSameAs(loader);
        assertThat(client.shutdown(PATIENCE)).isTrue();
        thread.join();
        assertThatThrownBy(() -> client.schedule(owed().runs((lease, tick) -> {})))
                .isInstanceOf(ClientClosedException.class);
    }

    @Test
    void anInterruptCostsNeitherTheTickNorItsRecord() throws Exception {
        Lease earlierRun = rival.acquire(name);
        client.schedule(owed().runs((lease, tick) -> {
            Thread.currentThread().interrupt();
            events.add("ran");
        }));
        eventually(() -> post("AdminService/ExplainResource", "{\"name\":\"" + name + "\"}")
                .contains("waiterCount"));
        Thread.getAllStackTraces().keySet().stream()
                .filter(thread -> thread.getName().endsWith(name))
                .forEach(Thread::interrupt);
        earlierRun.close();
        assertThat(events.take()).isEqualTo("ran");
        assertThat(latestState()).isEqualTo("STATE_DONE");
        assertThat(events).isEmpty();
    }

    @Test
    void aCloseEndsTheWaitForAnotherReplica() throws Exception {
        own(rival.acquire(name));
        Schedule schedule = client.schedule(owed().runs((lease, tick) -> events.add("ran")));
        eventually(() -> post("AdminService/ExplainResource", "{\"name\":\"" + name + "\"}")
                .contains("waiterCount"));
        schedule.close();
        eventually(() -> !hasThread());
        assertThat(events).isEmpty();
    }

    @Test
    void aRunWhoseListenerHasHeardOfTheCloseIsUnknown() throws Exception {
        Schedule schedule = client.schedule(owed().runs((lease, tick) -> {
            var told = new CountDownLatch(1);
            lease.onStop(told::countDown);
            events.add("started");
            told.await();
        }));
        assertThat(events.take()).isEqualTo("started");
        schedule.close();
        assertThat(events.take()).isEqualTo("OutcomeUnknownException");
        assertThat(latestState()).isEqualTo("STATE_UNKNOWN");
    }

    @Test
    void aRunThatTheGuardRefusesIsUnknown() throws Exception {
        client.schedule(owed().runs((lease, tick) -> {
            try (Connection connection = DriverManager.getConnection(DATABASE);
                    var statement = connection.createStatement()) {
                connection.setAutoCommit(false);
                Guard.fence(connection, lease);
                statement.execute("update holdfast_guard.tokens set token = token + 1 where name = '" + name + "'");
                connection.commit();
                Guard.fence(connection, lease);
            }
        }));
        assertThat(events.take()).isEqualTo("LeaseLostException");
        assertThat(latestState()).isEqualTo("STATE_UNKNOWN");
    }

    @Test
    void aShutdownWaitsForARunThatHasOutlastedItsLease() throws Exception {
        client.schedule(owed().maxHold(Duration.ofSeconds(1)).runs((lease, tick) -> {
            eventually(() -> !lease.isHeld() && isFree(name));
            events.add("lost");
            Thread.sleep(1_000);
            events.add("returned");
        }));
        assertThat(events.take()).isEqualTo("lost");
        client.shutdown(PATIENCE);
        assertThat(events).containsExactly("returned", "LeaseLostException");
    }
}
