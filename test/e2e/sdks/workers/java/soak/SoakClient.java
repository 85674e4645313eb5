package soak;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import holdfast.client.Holdfast;
import holdfast.client.HoldfastException;
import holdfast.client.LeaseLostException;
import holdfast.client.LockHeldException;
import holdfast.client.Request;
import holdfast.client.UnavailableException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Socket;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;
import java.util.logging.Level;
import java.util.logging.Logger;

/** The soak's Java client. It reads the commands of test/support/client-process.ts and writes its events as JSON. */
public final class SoakClient {
    record Address(String host, int port) {}

    record Command(
            String kind,
            String name,
            String operation,
            List<String> targets,
            long ttlMs,
            long waitMs,
            long stallMs,
            long ms,
            Address resource) {}

    private static final Gson JSON = new Gson();
    /** How long a call may outlast its wait while no server decides it, according to {@link Request#waitUpTo}. */
    private static final long ANSWER_MS = 5_000;
    /** The names that these errors have in TypeScript. The checker refuses any other code. */
    private static final Map<Class<?>, String> CODES = Map.of(
            UnavailableException.class, "UnavailableError",
            LockHeldException.class, "WaitTimeoutError",
            LeaseLostException.class, "LeaseLostError");

    private Holdfast client;
    private String clientName;
    private ObservedLease held;

    public static void main(String[] arguments) throws IOException {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> crash(failure));
        // Losses and outages are expected.
        Logger.getLogger("").setLevel(Level.SEVERE);
        var worker = new SoakClient();
        Executor inOrder = Executors.newSingleThreadExecutor();
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        emit("ready", Map.of());
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            Command command = JSON.fromJson(line, Command.class);
            // The first two take effect even while an acquire waits.
            switch (command.kind()) {
                case "leave" -> Runtime.getRuntime().halt(0);
                case "allocate" -> new Thread(() -> collectGarbage(command.ms())).start();
                default -> inOrder.execute(() -> worker.handle(command));
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private void handle(Command command) {
        try {
            switch (command.kind()) {
                case "connect" -> connect(command);
                case "acquire" -> acquire(command);
                case "write" -> write(command);
                case "release" -> held.release();
                default -> throw new UnsupportedOperationException(command.kind());
            }
        } catch (IOException | InterruptedException failure) {
            crash(failure);
        }
    }

    private void connect(Command command) {
        clientName = command.name();
        client = Holdfast.builder()
                .clientName(clientName)
                .servers(command.targets().toArray(String[]::new))
                .build();
        try {
            // A client's first call loads gRPC, and that time does not count towards a wait.
            client.checkConnection(Duration.ofSeconds(1));
        } catch (UnavailableException outage) {
            // A client may start during a fault.
        }
        emit("connected", Map.of());
    }

    private void acquire(Command command) {
        String name = command.name();
        Request request = Request.exclusive(name)
                .ttl(Duration.ofMillis(command.ttlMs()))
                .waitUpTo(Duration.ofMillis(command.waitMs()));
        emit("acquiring", Map.of("name", name, "waitMs", command.waitMs() + ANSWER_MS, "atUs", nowUs()));
        try {
            held = new ObservedLease(client.acquire(request), name);
            new Thread(held::watch).start();
        } catch (HoldfastException failure) {
            String message = failure.toString();
            String code = CODES.getOrDefault(failure.getClass(), message);
            emit(
                    "failed",
                    Map.of("order", "acquire", "name", name, "error", code, "message", message, "atUs", nowUs()));
        }
    }

    private void write(Command command) throws IOException, InterruptedException {
        if (command.stallMs() > 0) {
            // A sleep would not stop the heartbeats.
            String stall = "kill -STOP $PPID; sleep " + command.stallMs() / 1_000.0 + "; kill -CONT $PPID";
            new ProcessBuilder("sh", "-c", stall).start().waitFor();
        }
        String name = command.name();
        boolean mayWrite = held.check();
        if (mayWrite) {
            var write = Map.of(
                    "resource", name, "token", held.token, "writer", clientName, "operation", command.operation());
            try (var resource =
                    new Socket(command.resource().host(), command.resource().port())) {
                resource.getOutputStream().write((JSON.toJson(write) + "\n").getBytes(UTF_8));
            }
        }
        emit("wrote", Map.of("name", name, "mayWrite", mayWrite));
    }

    private static void collectGarbage(long ms) {
        long endUs = nowUs() + ms * 1_000;
        while (nowUs() < endUs) {
            System.gc();
        }
    }

    private static void crash(Throwable failure) {
        failure.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    /** On Linux, this is the monotonic clock that all processes of a history share. */
    static long nowUs() {
        return System.nanoTime() / 1_000;
    }

    static void emit(String kind, Map<String, ?> fields) {
        var line = new HashMap<String, Object>(fields);
        line.put("kind", kind);
        System.out.println(JSON.toJson(line));
    }
}
