package conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.annotations.SerializedName;
import holdfast.client.Campaign;
import holdfast.client.ClientClosedException;
import holdfast.client.Guard;
import holdfast.client.Holdfast;
import holdfast.client.HoldfastBuilder;
import holdfast.client.Internals;
import holdfast.client.Lease;
import holdfast.client.LeaseLostException;
import holdfast.client.LockHeldException;
import holdfast.client.OutcomeUnknownException;
import holdfast.client.Protected;
import holdfast.client.RefusedException;
import holdfast.client.Request;
import holdfast.client.UnavailableException;
import holdfast.client.WaitInterruptedException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import sun.misc.Signal;

/** The worker of the conformance suite for the Java SDK. test/e2e/sdks/README.md describes its protocol. */
public final class Worker {
    record Job(
            String command,
            List<String> servers,
            List<String> names,
            String name,
            String namespace,
            String ca,
            String cert,
            String key,
            String token,
            boolean fromEnv,
            boolean lingers,
            boolean shared,
            Integer permits,
            Integer weight,
            boolean resizable,
            String value,
            double ttl,
            @SerializedName("wait") double waitUpTo,
            Double keptTtl,
            Double maxHold,
            Double holdLeast,
            int tasks,
            int rounds,
            String file) {}

    record Step(
            String step,
            String name,
            String namespace,
            String database,
            String sequencer,
            boolean isSemaphore,
            Double grace,
            String server,
            String cron,
            String timeZone,
            Double every,
            long at,
            long since,
            Double within,
            Double ttl,
            Double maxHold,
            String ifUnknown,
            String work,
            double lasts,
            String act,
            boolean escapes) {}

    private static final Gson JSON = new Gson();
    private static final Map<Class<?>, String> OUTCOMES = Map.of(
            LockHeldException.class,
            "held",
            LeaseLostException.class,
            "lost",
            UnavailableException.class,
            "unavailable",
            RefusedException.class,
            "refused",
            IllegalArgumentException.class,
            "refused",
            WaitInterruptedException.class,
            "cancelled",
            OutcomeUnknownException.class,
            "unknown",
            JobRuns.WorkFailed.class,
            "failed",
            ClientClosedException.class,
            "closed");

    private final Job job;
    private final Holdfast client;
    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final BlockingQueue<Step> steps = new LinkedBlockingQueue<>();
    private final Map<String, JobRuns> jobs = new HashMap<>();
    private final CountDownLatch endOfInput = new CountDownLatch(1);

    private interface Work {
        void run() throws Exception;
    }

    private Worker(Job job, Holdfast client) {
        this.job = job;
        this.client = client;
    }

    public static void main(String[] arguments) throws Exception {
        Thread main = Thread.currentThread();
        main.setUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            System.exit(1);
        });
        Signal.handle(new Signal("INT"), signal -> main.interrupt());
        Job job = JSON.fromJson(arguments[0], Job.class);
        useTestAddresses(job);
        report("ended", () -> {
            try (Holdfast client = connect(job, job.servers())) {
                new Worker(job, client).run();
            }
        });
        System.exit(0);
    }

    /** Gives the server's name the addresses in TEST_ADDRESSES. The suite removes the folder of the hosts file. */
    private static void useTestAddresses(Job job) throws IOException {
        String addresses = System.getenv("TEST_ADDRESSES");
        if (addresses != null) {
            String host = job.servers().getFirst().replaceFirst(":.*", "");
            Path hosts = Files.createTempFile(Path.of(job.ca()).getParent(), "hosts", "");
            Files.writeString(hosts, (addresses + ",").replace(",", " " + host + "\n"));
            System.setProperty("jdk.net.hosts.file", hosts.toString());
        }
    }

    private static Holdfast connect(Job job, List<String> servers) {
        HoldfastBuilder builder = Holdfast.builder().clientName(job.name());
        if (job.fromEnv()) {
            return builder.fromEnv().build();
        }
        Optional.ofNullable(job.namespace()).ifPresent(builder::namespace);
        Optional.ofNullable(job.token()).ifPresent(builder::accessToken);
        Optional.ofNullable(job.ca()).map(Path::of).ifPresent(builder::ca);
        if (job.cert() != null) {
            builder.clientCertificate(Path.of(job.cert()), Path.of(job.key()));
        }
        return builder.servers(servers.toArray(String[]::new)).build();
    }

    private Request request() {
        String[] names = job.names().toArray(String[]::new);
        Request request = job.shared() ? Request.shared(names) : Request.exclusive(names);
        request = job.permits() == null ? request : Request.permits(names[0], job.permits());
        request = job.weight() == null ? request : request.weight(job.weight());
        request = job.resizable() ? request.resizable() : request;
        request = job.value() == null ? request : request.value(job.value());
        request = job.maxHold() == null ? request : request.maxHold(seconds(job.maxHold()));
        request = job.holdLeast() == null ? request : request.holdLeast(seconds(job.holdLeast()));
        return request.ttl(seconds(job.ttl())).waitUpTo(seconds(job.waitUpTo()));
    }

    private void run() throws Exception {
        threads.execute(() -> {
            new BufferedReader(new InputStreamReader(System.in, UTF_8))
                    .lines()
                    .forEach(line -> steps.add(JSON.fromJson(line, Step.class)));
            endOfInput.countDown();
        });
        switch (job.command()) {
            case "hold" -> {
                try (Lease lease = client.acquire(request())) {
                    hold(lease);
                }
            }
            case "outstay" -> outstay(client.acquire(request()));
            case "campaign" -> {
                Campaign campaign = client.campaign(request(), this::hold);
                endOfInput.await();
                campaign.close();
            }
            case "steps" -> {
                emit("started", Map.of());
                while (hasInput()) {
                    takeStep(null);
                }
            }
            case "holders" -> emit("holders", Map.of("holders", holders()));
            case "contend" -> contend();
            default -> throw new UnsupportedOperationException(job.command());
        }
    }

    private List<?> holders() {
        return client.holders(job.names().getFirst()).stream()
                .map(holder -> Arrays.<Object>asList(
                        holder.clientName(),
                        holder.value(),
                        Long.toString(holder.token()),
                        holder.leaseId(),
                        holder.isShared(),
                        holder.slot().isPresent() ? holder.slot().getAsInt() : null,
                        !holder.remaining().isZero()))
                .toList();
    }

    private boolean hasInput() {
        return endOfInput.getCount() > 0 || !steps.isEmpty();
    }

    private void hold(Lease lease) throws Exception {
        String token = Long.toString(lease.token());
        emit(
                "held",
                Map.of("token", token, "leaseId", lease.id(), "slots", lease.slots(), "sequencer", lease.sequencer()));
        lease.onStop(() -> {
            if (lease.isRevoked()) {
                emit("revoked", Map.of());
            }
        });
        long trustedAt = 0;
        try {
            for (long now = System.currentTimeMillis();
                    lease.isHeld() && hasInput();
                    now = System.currentTimeMillis()) {
                trustedAt = now;
                takeStep(lease);
            }
        } finally {
            emit("stopped", Map.of("trustedAt", trustedAt));
        }
        if (job.lingers()) {
            endOfInput.await();
        }
    }

    private void outstay(Lease lease) throws Exception {
        emit("held", Map.of());
        long validUntil = 0;
        for (; lease.isHeld(); Thread.sleep(20)) {
            validUntil = Math.max(validUntil, System.currentTimeMillis() + Internals.remainingNanos(lease) / 1_000_000);
        }
        emit("lost", Map.of("validUntil", validUntil));
        while (hasInput()) {
            takeStep(lease);
        }
    }

    private void takeStep(Lease lease) throws Exception {
        Step step = steps.poll(20, TimeUnit.MILLISECONDS);
        if (step == null || takeJobStep(step)) {
            return;
        }
        Work work = switch (step.step()) {
            case "write" -> () -> write(step, lease);
            case "lock" -> () -> client.acquire(step.name()).close();
            case "release" -> lease::close;
            case "close" ->
                () -> {
                    threads.execute(() -> client.shutdown(seconds(step.grace())));
                    threads.submit(() -> client.acquire(job.names().getFirst()).close())
                            .get();
                };
            default -> throw new UnsupportedOperationException(step.step());
        };
        if (!step.escapes()) {
            report("done", work);
            return;
        }
        try {
            work.run();
        } catch (RuntimeException failure) {
            throw new ExecutionException("step failed", failure);
        }
    }

    private boolean takeJobStep(Step step) {
        switch (step.step()) {
            case "tick" -> JobRuns.tick(client, step);
            case "run" ->
                jobs.computeIfAbsent(step.name(), name -> newJob(step)).run(step);
            case "schedule" -> {
                jobs.put(step.name(), newJob(step));
                JobRuns.inBackground(jobs.get(step.name())::schedule);
            }
            case "act" -> jobs.get(step.name()).acts.add(step.act());
            case "end" -> JobRuns.inBackground(jobs.get(step.name())::end);
            default -> {
                return false;
            }
        }
        return true;
    }

    private JobRuns newJob(Step step) {
        return new JobRuns(step, connect(job, step.server() == null ? job.servers() : List.of(step.server())));
    }

    private void write(Step step, Lease lease) throws SQLException {
        URI url = URI.create(step.database());
        String[] user = (url.getUserInfo() + ":").split(":", -1);
        String jdbcUrl = "jdbc:postgresql://" + url.getHost() + ":" + url.getPort() + url.getPath();
        try (Connection connection = DriverManager.getConnection(jdbcUrl, user[0], user[1]);
                var insert = connection.prepareStatement("insert into writes (writer) values (?)")) {
            connection.setAutoCommit(false);
            if (step.sequencer() == null) {
                Guard.fence(connection, lease);
            } else {
                var resource = step.isSemaphore() ? Protected.semaphore(step.name()) : Protected.lock(step.name());
                Guard.fence(connection, step.sequencer(), resource.namespace(step.namespace()));
            }
            insert.setString(1, job.name());
            insert.execute();
            connection.commit();
        }
    }

    private void contend() throws Exception {
        Request own = Request.exclusive(job.names().getFirst() + "/" + job.name());
        try (Lease kept = client.acquire(job.keptTtl() == null ? own : own.ttl(seconds(job.keptTtl())))) {
            var tasks = IntStream.range(0, job.tasks())
                    .mapToObj(task -> threads.submit(this::takeTurns))
                    .toList();
            emit("started", Map.of());
            for (Future<?> task : tasks) {
                task.get();
            }
            kept.check();
        }
    }

    private Void takeTurns() throws Exception {
        for (int round = 0; round < job.rounds(); round++) {
            try (Lease lease = client.acquire(request())) {
                String turn = lease.token() + " " + job.name() + "\n";
                Files.writeString(Path.of(job.file()), "enter " + turn, StandardOpenOption.APPEND);
                Thread.sleep(1);
                Files.writeString(Path.of(job.file()), "leave " + turn, StandardOpenOption.APPEND);
            }
        }
        return null;
    }

    private static void report(String event, Work work) throws Exception {
        try {
            work.run();
            emit(event, Map.of("outcome", "ok"));
        } catch (RuntimeException | ExecutionException thrown) {
            Throwable failure = thrown instanceof ExecutionException ? thrown.getCause() : thrown;
            if (!OUTCOMES.containsKey(failure.getClass())) {
                throw thrown;
            }
            emit(event, describe(failure));
        }
    }

    static Map<String, String> describe(Throwable failure) {
        String outcome = OUTCOMES.getOrDefault(failure.getClass(), failure.toString());
        String how = failure instanceof LeaseLostException loss ? loss.how().name() : "";
        return Map.of("outcome", outcome, "message", failure.getMessage(), "how", how.toLowerCase(Locale.ROOT));
    }

    static void emit(String event, Map<String, ?> fields) {
        var line = new HashMap<String, Object>(fields);
        line.put("event", event);
        System.out.println(JSON.toJson(line));
    }

    static Duration seconds(double seconds) {
        return Duration.ofMillis(Math.round(seconds * 1_000));
    }
}
