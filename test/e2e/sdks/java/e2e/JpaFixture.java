package e2e;

import holdfast.spring.FencedTransactions;
import holdfast.spring.HoldfastTransactions;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import java.util.Collections;
import java.util.concurrent.Executors;
import org.junit.jupiter.api.BeforeEach;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A Boot application with JPA and HikariCP, which all tests of a run share, and a row for each test. */
abstract class JpaFixture extends Fixture {
    static final ConfigurableApplicationContext context = new SpringApplicationBuilder(Application.class)
            .web(WebApplicationType.NONE)
            .properties("holdfast.server=" + SERVER, "spring.datasource.url=" + DATABASE, "logging.level.root=warn")
            .run();

    final FencedTransactions fenced = context.getBean(FencedTransactions.class);
    final HoldfastTransactions transactions = context.getBean(HoldfastTransactions.class);
    final TransactionTemplate template = context.getBean(TransactionTemplate.class);
    final EntityManager entities = context.getBean(EntityManager.class);
    final JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);

    @EnableAutoConfiguration
    static class Application {}

    @Entity(name = "tally")
    static class Tally {
        @Id
        String id;

        int total;
    }

    @BeforeEach
    void insertRow() {
        jdbc.update("insert into tally values (?, 0)", name);
    }

    int increment() {
        return ++entities.find(Tally.class, name).total;
    }

    int total() {
        return jdbc.queryForObject("select total from tally where id = ?", Integer.class, name);
    }

    /** Runs a step as Boot's open-in-view runs a web request. */
    static void inOpenView(Runnable step) {
        var factory = context.getBean(EntityManagerFactory.class);
        try (EntityManager open = factory.createEntityManager()) {
            TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(open));
            step.run();
        } finally {
            TransactionSynchronizationManager.unbindResource(factory);
        }
    }

    /** Runs a step on four threads. */
    void repeat(int times, Runnable step) throws Exception {
        var threads = Executors.newFixedThreadPool(4);
        own(threads::shutdown);
        for (var result : threads.invokeAll(Collections.nCopies(times, Executors.callable(step)))) {
            result.get();
        }
    }
}
