package bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * The load generator for Java's locks. It reads the jobs and writes the reports of generator/job.ts, as lines of JSON.
 * Its threads share one client, which stays connected.
 */
final class Generator {
    /** Connects a client, and returns what makes the locker of each thread. */
    interface Driver {
        Callable<Locker> connect(String target);
    }

    interface Locker {
        /** Takes a lock, and returns what releases it. */
        AutoCloseable lock(String name) throws Exception;
    }

    record Load(int inFlight, int sharedNames, int weighedLeases) {}

    record Window(int warmUpOperations, double warmUpMs, double measureMs, int measureOperations) {}

    record Job(String target, Load load, Window window) {}

    private static final Gson JSON = new Gson();

    private final ExecutorService threads = Executors.newCachedThreadPool();
    private final List<Locker> lockers = new ArrayList<>();
    private final Set<String> held = ConcurrentHashMap.newKeySet();

    private Generator() {}

    static void serve(Driver driver) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var generator = new Generator();
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        report("started", Map.of());
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            Job job = JSON.fromJson(line, Job.class);
            if (generator.lockers.isEmpty()) {
                Callable<Locker> client = driver.connect(job.target());
                for (int index = 0; index < job.load().inFlight(); index++) {
                    generator.lockers.add(client.call());
                }
            }
            var figures = new HashMap<>(generator.measure(job.load(), job.window()));
            if (job.load().weighedLeases() > 0) {
                figures.put("leaseBytes", generator.weigh(job.load().weighedLeases()));
            }
            report("measured", figures);
        }
    }

    private Map<String, Double> measure(Load load, Window window) throws Exception {
        repeat(load, window.warmUpMs(), window.warmUpOperations());
        report("window-opened", Map.of());
        double start = nowMs();
        List<Double> latencies = repeat(load, window.measureMs(), Math.max(1, window.measureOperations()));
        double elapsedMs = nowMs() - start;
        report("window-closed", Map.of());
        Collections.sort(latencies);
        int count = latencies.size();
        return Map.of(
                "perSecond", count / elapsedMs * 1_000, "p50Ms", latencies.get(count / 2), "p99Ms", latencies.get((int)
                        (count * 0.99)));
    }

    /** Takes at least this many locks, for at least this long. Returns the milliseconds that each took. */
    private List<Double> repeat(Load load, double durationMs, int count) throws Exception {
        double end = nowMs() + durationMs;
        var begun = new AtomicInteger();
        var results = new ArrayList<Future<List<Double>>>();
        for (Locker locker : lockers) {
            String name = "bench/" + (load.sharedNames() > 0 ? results.size() % load.sharedNames() : results.size());
            results.add(threads.submit(() -> {
                var own = new ArrayList<Double>();
                for (double start = nowMs(); begun.getAndIncrement() < count || start < end; start = nowMs()) {
                    AutoCloseable lock = locker.lock(name);
                    if (!held.add(name)) {
                        throw new IllegalStateException(name + " has two holders");
                    }
                    held.remove(name);
                    lock.close();
                    own.add(nowMs() - start);
                }
                return own;
            }));
        }
        var latencies = new ArrayList<Double>();
        for (var result : results) {
            latencies.addAll(result.get());
        }
        return latencies;
    }

    /** Holds this many locks, and returns the growth of the live heap for each. */
    private double weigh(int count) throws Exception {
        var locks = new ArrayList<AutoCloseable>();
        long before = usedHeap();
        while (locks.size() < count) {
            locks.add(lockers.getFirst().lock("bench/held/" + locks.size()));
        }
        long growth = usedHeap() - before;
        for (AutoCloseable lock : locks) {
            lock.close();
        }
        return (double) growth / count;
    }

    private static long usedHeap() {
        System.gc();
        return ManagementFactory.getMemoryPoolMXBeans().stream()
                .map(pool -> pool.getCollectionUsage())
                .filter(Objects::nonNull)
                .mapToLong(usage -> usage.getUsed())
                .sum();
    }

    private static double nowMs() {
        return System.nanoTime() / 1e6;
    }

    private static void report(String kind, Map<String, Double> measurement) {
        System.out.println(JSON.toJson(Map.of("kind", kind, "measurement", measurement)));
    }
}
