package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import holdfast.client.Holdfast;
import holdfast.spring.FencedTransactions;
import holdfast.spring.HoldfastTransactions;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import java.lang.reflect.Method;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.Collections;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/**
 * A Boot application with JPA, HikariCP and Tomcat, which all tests of a run share, and a row for each test. Each test
 * runs inside a web request, with open-in-view unless a system property turns that off.
 */
@ExtendWith(JpaFixture.InRequest.class)
abstract class JpaFixture extends Fixture {
    static final ConfigurableApplicationContext context = new SpringApplicationBuilder(Application.class)
            .properties("server.address=127.0.0.1", "server.port=0")
            .properties("holdfast.server=" + SERVER, "spring.datasource.url=" + DATABASE, "logging.level.root=warn")
            .run();
    static final boolean HAS_OPEN_VIEW = !"false".equals(System.getProperty("spring.jpa.open-in-view"));

    private static final HttpClient HTTP = HttpClient.newHttpClient();
    private static final Map<String, FutureTask<?>> STEPS = new ConcurrentHashMap<>();

    final Holdfast bean = context.getBean(Holdfast.class);
    final FencedTransactions fenced = context.getBean(FencedTransactions.class);
    final HoldfastTransactions transactions = context.getBean(HoldfastTransactions.class);
    final TransactionTemplate template = context.getBean(TransactionTemplate.class);
    final EntityManager entities = context.getBean(EntityManager.class);
    final JdbcTemplate jdbc = context.getBean(JdbcTemplate.class);
    final Service service = context.getBean(Service.class);

    interface Step {
        void run() throws Exception;
    }

    record BeforeCommit(Runnable listener) {}

    record AfterCompletion(Runnable listener) {}

    @EnableAutoConfiguration
    @Import(Service.class)
    @RestController
    static class Application {
        @PostMapping("/{id}")
        void run(@PathVariable("id") String id) {
            STEPS.remove(id).run();
        }
    }

    static class Service {
        @Transactional
        public void write(Step step) throws Exception {
            step.run();
        }

        @Transactional(readOnly = true)
        public void read(Step step) throws Exception {
            step.run();
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        public void writeApart(Step step) throws Exception {
            step.run();
        }

        @TransactionalEventListener(phase = TransactionPhase.BEFORE_COMMIT)
        public void beforeCommit(BeforeCommit event) {
            event.listener().run();
        }

        @TransactionalEventListener(phase = TransactionPhase.AFTER_COMPLETION)
        public void afterCompletion(AfterCompletion event) {
            event.listener().run();
        }
    }

    static class InRequest implements InvocationInterceptor {
        @Override
        public void interceptTestMethod(
                Invocation<Void> test, ReflectiveInvocationContext<Method> call, ExtensionContext extension)
                throws Throwable {
            var failure = new AtomicReference<Throwable>();
            inRequest(() -> {
                var factory = context.getBean(EntityManagerFactory.class);
                assertThat(TransactionSynchronizationManager.hasResource(factory))
                        .isEqualTo(HAS_OPEN_VIEW);
                failure.set(catchThrowable(test::proceed));
            });
            if (failure.get() != null) {
                throw failure.get();
            }
        }

        @Override
        public void interceptTestTemplateMethod(
                Invocation<Void> test, ReflectiveInvocationContext<Method> call, ExtensionContext extension)
                throws Throwable {
            interceptTestMethod(test, call, extension);
        }
    }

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

    static void afterCommit(Runnable callback) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCommit() {
                callback.run();
            }
        });
    }

    /** Runs a step in a request of its own. With open-in-view, a request cannot replace a broken connection. */
    static Object inRequest(Runnable step) throws Exception {
        String id = UUID.randomUUID().toString();
        var task = new FutureTask<>(step, id);
        STEPS.put(id, task);
        var address = URI.create(
                "http://127.0.0.1:%s/%s".formatted(context.getEnvironment().getProperty("local.server.port"), id));
        var request =
                HttpRequest.newBuilder(address).POST(BodyPublishers.noBody()).build();
        assertThat(HTTP.send(request, BodyHandlers.discarding()).statusCode()).isEqualTo(200);
        return task.get();
    }

    /** Runs a step in many web requests, four at a time. */
    void repeat(int times, Runnable step) throws Exception {
        var threads = Executors.newFixedThreadPool(4);
        own(threads::shutdown);
        for (var result : threads.invokeAll(Collections.<Callable<Object>>nCopies(times, () -> inRequest(step)))) {
            result.get();
        }
    }
}
