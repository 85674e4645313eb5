package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Guard;
import holdfast.client.Lease;
import holdfast.client.LossCause;
import holdfast.spring.HoldfastTransactions;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionTemplate;

/** Counts concurrent increments with JPA and HikariCP. The wrong orders show that the right ones matter. */
class IncrementsTest extends Fixture {
    private static final int INCREMENTS = 200;
    private static ConfigurableApplicationContext context;

    private final HoldfastTransactions transactions = context.getBean(HoldfastTransactions.class);
    private final EntityManager entities = context.getBean(EntityManager.class);

    @EnableAutoConfiguration
    static class Application {}

    @Entity(name = "tally")
    static class Tally {
        @Id
        String id;

        int total;
    }

    @BeforeAll
    static void startApplication() {
        context = new SpringApplicationBuilder(Application.class)
                .web(WebApplicationType.NONE)
                .properties("holdfast.server=" + SERVER, "spring.datasource.url=" + DATABASE, "logging.level.root=warn")
                .run();
    }

    @AfterAll
    static void stopApplication() {
        context.close();
    }

    private void increment() {
        entities.find(Tally.class, name).total++;
    }

    private void incrementInBlock(Consumer<Lease> first) {
        try (Lease lease = client.acquire(name)) {
            first.accept(lease);
            increment();
        }
    }

    private int countKept(String label, Runnable work) throws Exception {
        var jdbc = context.getBean(JdbcTemplate.class);
        jdbc.update("insert into tally values (?, 0)", name);
        Runnable transaction = () -> context.getBean(TransactionTemplate.class).executeWithoutResult(status -> {
            work.run();
            sleep(Duration.ofMillis(5));
        });
        var threads = Executors.newFixedThreadPool(4);
        own(threads::shutdown);
        for (var result : threads.invokeAll(Collections.nCopies(INCREMENTS, Executors.callable(transaction)))) {
            result.get();
        }
        int kept = jdbc.queryForObject("select total from tally where id = ?", Integer.class, name);
        System.out.println("increments kept with " + label + ": " + kept);
        return kept;
    }

    @Test
    void theGuardKeepsAll() throws Exception {
        assertThat(countKept("the guard", () -> incrementInBlock(transactions::fence)))
                .isEqualTo(INCREMENTS);
    }

    @Test
    void aLockUntilCompletionKeepsAll() throws Exception {
        Runnable work = () -> {
            transactions.lockUntilCompletion(name);
            increment();
        };
        assertThat(countKept("lockUntilCompletion", work)).isEqualTo(INCREMENTS);
    }

    @Test
    void aLockThatEndsDuringTheDeferredWritesPreventsTheCommit() throws Exception {
        var jdbc = context.getBean(JdbcTemplate.class);
        jdbc.update("insert into tally values (?, 0)", name);
        Connection blocker = own(context.getBean(DataSource.class).getConnection());
        blocker.setAutoCommit(false);
        own(blocker.createStatement()).execute("update tally set total = 100 where id = '" + name + "'");
        assertLost(
                LossCause.DEADLINE,
                () -> context.getBean(TransactionTemplate.class).executeWithoutResult(status -> {
                    Lease lease = transactions.lockUntilCompletion(doomed());
                    increment();
                    var unused = inThread(() -> {
                        lease.awaitStop(PATIENCE);
                        blocker.commit();
                        return null;
                    });
                }));
        assertThat(jdbc.queryForObject("select total from tally where id = ?", Integer.class, name))
                .isEqualTo(100);
    }

    @Test
    void aDeferredWriteFailsWithSpringsException() {
        context.getBean(JdbcTemplate.class).update("insert into tally values (?, 0)", name);
        var duplicate = new Tally();
        duplicate.id = name;
        assertThatThrownBy(() -> context.getBean(TransactionTemplate.class).executeWithoutResult(status -> {
                    transactions.lockUntilCompletion(name);
                    entities.persist(duplicate);
                }))
                .isInstanceOf(DataIntegrityViolationException.class);
    }

    @Test
    void aCaughtFenceRollsBackAnOuterJpaOrJdbcTransaction() {
        var source = context.getBean(DataSource.class);
        var jdbc = new JdbcTemplate(source);
        var plain = new TransactionTemplate(new DataSourceTransactionManager(source));
        var inner = new TransactionTemplate(new DataSourceTransactionManager(new DriverManagerDataSource(DATABASE)));
        Lease lease = client.acquire(name);
        lease.close();
        Runnable fence = () ->
                inner.executeWithoutResult(status -> transactions.on(source).fence(lease));
        for (var outer : List.of(context.getBean(TransactionTemplate.class), plain)) {
            assertThatThrownBy(() -> outer.executeWithoutResult(status -> {
                        assertLost(LossCause.RELEASED, fence);
                        jdbc.update("insert into tally values (?, 0)", name);
                    }))
                    .isInstanceOf(UnexpectedRollbackException.class);
            assertThat(jdbc.queryForList("select id from tally where id = ?", name))
                    .isEmpty();
        }
    }

    @Test
    void aBlockAloneLosesSome() throws Exception {
        assertThat(countKept("a block alone", () -> incrementInBlock(Lease::check)))
                .isLessThan(INCREMENTS);
    }

    @Test
    void aGuardOnAnotherConnectionLosesSome() throws Exception {
        Consumer<Lease> fenceElsewhere = lease -> {
            try (Connection other = context.getBean(DataSource.class).getConnection()) {
                other.setAutoCommit(false);
                Guard.fence(other, lease);
            } catch (SQLException failure) {
                throw new AssertionError(failure);
            }
        };
        assertThat(countKept("another connection", () -> incrementInBlock(fenceElsewhere)))
                .isLessThan(INCREMENTS);
    }

    @Test
    void anEntityThatWasLoadedFirstLosesSome() throws Exception {
        Runnable work = () -> {
            entities.find(Tally.class, name);
            incrementInBlock(transactions::fence);
        };
        assertThat(countKept("an early entity", work)).isLessThan(INCREMENTS);
    }
}
