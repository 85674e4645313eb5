package once;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.ToNumberPolicy;
import com.google.gson.reflect.TypeToken;
import holdfast.client.Answer;
import holdfast.client.Guard;
import holdfast.client.Once;
import holdfast.client.OnceOptions;
import holdfast.client.Protected;
import holdfast.spring.HoldfastOnce;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import javax.sql.DataSource;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** Runs the transactions that once-callers.ts describes, each on a thread of its own, with JDBC, Spring or JPA. */
public final class Caller {
    private static final Gson GSON = new GsonBuilder()
            .serializeNulls()
            .setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE)
            .create();
    private static final Map<Integer, CountDownLatch> PAUSED = new ConcurrentHashMap<>();
    private static final Map<Integer, Runnable> REQUESTED = new ConcurrentHashMap<>();
    private static String url;

    private final int id;
    private final String stack;
    private final List<Object> answers = new ArrayList<>();
    private final List<String> caught = new ArrayList<>();
    /** Null in Spring. */
    private Connection own;

    /** A Boot application without a client, which starts on first use. */
    @EnableAutoConfiguration
    @Import(Transactions.class)
    @RestController
    static class Application {
        @PostMapping("/{id}")
        void run(@PathVariable("id") int id) {
            REQUESTED.remove(id).run();
        }

        @Bean
        JdbcTransactionManager jdbc(DataSource source) {
            return new JdbcTransactionManager(source);
        }

        @Bean
        JpaTransactionManager jpa(EntityManagerFactory factory) {
            return new JpaTransactionManager(factory);
        }
    }

    private static final class Spring {
        static final ApplicationContext CONTEXT = new SpringApplicationBuilder(Application.class)
                .properties(
                        "server.address=127.0.0.1", "server.port=0", "spring.datasource.hikari.maximum-pool-size=15")
                .properties("holdfast.enabled=false", "spring.datasource.url=" + url, "logging.level.root=off")
                .run();
        static final HttpClient HTTP = HttpClient.newHttpClient();
    }

    interface Body {
        void run() throws Exception;
    }

    /** Spring commits the first two after a checked exception. */
    static class Transactions {
        @Transactional("jdbc")
        public void withJdbc(Body body) throws Exception {
            body.run();
        }

        @Transactional("jpa")
        public void withJpa(Body body) throws Exception {
            body.run();
        }

        @Transactional(value = "jdbc", propagation = Propagation.NESTED, rollbackFor = Exception.class)
        public void nested(Body body) throws Exception {
            body.run();
        }
    }

    @Entity(name = "payments")
    static class Payment {
        @Id
        String id = UUID.randomUUID().toString();

        String key;
    }

    private Caller(int id, String stack) {
        this.id = id;
        this.stack = stack;
    }

    public static void main(String[] arguments) throws IOException {
        // Older versions of PgBouncer cannot keep a prepared statement.
        url = arguments[0] + (System.getenv("IS_POOLED") == null ? "" : "&prepareThreshold=0");
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            JsonObject request = JsonParser.parseString(line).getAsJsonObject();
            int id = request.get("id").getAsInt();
            if (request.has("steps")) {
                new Thread(() -> new Caller(id, request.get("stack").getAsString()).start(request)).start();
            } else {
                PAUSED.remove(id).countDown();
            }
        }
    }

    private void start(JsonObject request) {
        if (stack.equals("SpringJpaInView")) {
            REQUESTED.put(id, () -> serve(request));
            String port = Spring.CONTEXT.getEnvironment().getProperty("local.server.port");
            var post = HttpRequest.newBuilder(URI.create("http://127.0.0.1:" + port + "/" + id))
                    .POST(BodyPublishers.noBody());
            Spring.HTTP.sendAsync(post.build(), BodyHandlers.discarding()).join();
        } else {
            serve(request);
        }
    }

    private void serve(JsonObject request) {
        var outcome = new HashMap<String, Object>(Map.of("id", id, "answers", answers, "caught", caught));
        try {
            transact(request.get("autocommit").getAsBoolean(), () -> run(request.get("steps")));
        } catch (Throwable failure) {
            outcome.put("error", describe(failure));
        }
        System.out.println(GSON.toJson(outcome));
    }

    private void transact(boolean isAutocommit, Body body) throws Exception {
        if (stack.startsWith("Jdbc")) {
            String autosave = stack.equals("JdbcAutosave") ? "&autosave=always" : "";
            try (Connection connection = DriverManager.getConnection(url + autosave)) {
                own = connection;
                connection.setAutoCommit(isAutocommit);
                body.run();
                connection.commit();
            }
        } else if (isAutocommit) {
            body.run();
        } else if (stack.startsWith("SpringJpa")) {
            bean(Transactions.class).withJpa(body);
        } else {
            bean(Transactions.class).withJdbc(body);
        }
    }

    private void run(JsonElement steps) throws Exception {
        for (JsonElement each : steps.getAsJsonArray()) {
            JsonArray step = each.getAsJsonArray();
            switch (step.get(0).getAsString()) {
                case "once" -> once(step.get(1).getAsJsonObject());
                case "pay" -> pay(step.get(1).getAsString());
                case "sql" -> sql(step.get(1).getAsString());
                case "fence" ->
                    Guard.fence(
                            connection(),
                            step.get(1).getAsString(),
                            Protected.lock(step.get(2).getAsString()));
                case "attempt" -> attempt(step.get(1));
                case "savepoint" -> savepoint(step.get(1));
                case "fail" -> throw new IOException("the work failed");
                case "cancel" -> throw new AssertionError("cancelled");
                case "commit" -> connection().commit();
                case "rollback" -> connection().rollback();
                case "clear" -> clear();
                case "pause" -> pause();
                default -> throw new IllegalArgumentException("unknown step: " + step);
            }
        }
    }

    private void once(JsonObject call) throws Exception {
        OnceOptions options = OnceOptions.DEFAULT;
        if (call.has("namespace")) {
            options = options.namespace(call.get("namespace").getAsString());
        }
        if (call.has("wait")) {
            options = options.waitUpTo(
                    Duration.ofMillis((long) (1_000 * call.get("wait").getAsDouble())));
        }
        if (call.has("keep")) {
            options = options.keep(Duration.ofSeconds(call.get("keep").getAsLong()));
        }
        String key = call.get("key").getAsString();
        Map<String, Object> fingerprint =
                GSON.fromJson(call.get("fingerprint"), new TypeToken<Map<String, Object>>() {});
        Once.Work<Exception> work = () -> {
            run(call.get("work"));
            return call.has("isInvalid") ? "paid" : call.get("result").toString();
        };
        Answer answer;
        if (own != null) {
            answer = Once.run(own, key, fingerprint, options, work);
        } else {
            HoldfastOnce once =
                    options.equals(OnceOptions.DEFAULT) ? bean(HoldfastOnce.class) : new HoldfastOnce(options);
            answer = once.run(key, fingerprint, work);
        }
        answers.add(Map.of("result", JsonParser.parseString(answer.json()), "replayed", answer.replayed()));
    }

    private void pay(String key) throws SQLException {
        if (stack.startsWith("SpringJpa")) {
            var payment = new Payment();
            payment.key = key;
            bean(EntityManager.class).persist(payment);
        } else {
            sql("insert into payments (key) values ('" + key + "')");
        }
    }

    private void clear() {
        if (stack.startsWith("SpringJpa")) {
            bean(EntityManager.class).clear();
        }
    }

    private void attempt(JsonElement steps) {
        try {
            run(steps);
        } catch (Throwable failure) {
            caught.add(describe(failure));
        }
    }

    private void savepoint(JsonElement steps) throws Exception {
        if (stack.equals("SpringJdbc")) {
            bean(Transactions.class).nested(() -> run(steps));
            return;
        }
        var savepoint = connection().setSavepoint();
        try {
            run(steps);
        } catch (Exception failure) {
            connection().rollback(savepoint);
            throw failure;
        }
    }

    private void pause() throws InterruptedException {
        var gate = new CountDownLatch(1);
        PAUSED.put(id, gate);
        System.out.println(GSON.toJson(Map.of("id", id, "isPaused", true)));
        gate.await();
    }

    private void sql(String text) throws SQLException {
        try (Statement statement = connection().createStatement()) {
            statement.execute(text);
        }
    }

    private Connection connection() {
        return own == null ? DataSourceUtils.getConnection(bean(DataSource.class)) : own;
    }

    private static <T> T bean(Class<T> type) {
        return Spring.CONTEXT.getBean(type);
    }

    private static String describe(Throwable failure) {
        return failure + (failure.getCause() == null ? "" : "; " + describe(failure.getCause()));
    }
}
