package e2e;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.client.ScheduledJob;
import holdfast.spring.HoldfastAutoConfiguration;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.logging.LogManager;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.SmartLifecycle;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/** What a closing context does with ticks and runs. */
@ExtendWith(OutputCaptureExtension.class)
class JobShutdownTest extends JobFixture {
    /** The phase in which a web server finishes its requests. */
    private static final int WEB_PHASE = SmartLifecycle.DEFAULT_PHASE - 1_024;

    private final ApplicationContextRunner bare =
            new ApplicationContextRunner().withConfiguration(AutoConfigurations.of(HoldfastAutoConfiguration.class));
    private final ApplicationContextRunner runner = bare.withBean(Holdfast.class, () -> client);

    private interface Step {
        void run() throws Exception;
    }

    private record Stoppable(int phase, Step onStop) implements SmartLifecycle {
        @Override
        public void start() {}

        @Override
        public void stop() {
            try {
                onStop.run();
            } catch (Exception failure) {
                throw new IllegalStateException(failure);
            }
        }

        @Override
        public boolean isRunning() {
            return true;
        }

        @Override
        public int getPhase() {
            return phase;
        }
    }

    /** Starts a context with a job and a bean, and closes it once the job has added its first event. */
    private void closeDuringRun(ApplicationContextRunner base, ScheduledJob job, Stoppable bean) {
        base.withBean(ScheduledJob.class, () -> job)
                .withBean(Stoppable.class, () -> bean)
                .run(context -> assertThat(events.take()).isEqualTo("started"));
    }

    /** Returns a latch for the announcement. Unlike awaitStop, a wait for it leaves the outcome of a run alone. */
    private CountDownLatch watchAnnouncement() {
        var announced = new CountDownLatch(1);
        Lease witness = client.acquire(name + "/witness");
        witness.onStop(() -> {
            witness.close();
            announced.countDown();
        });
        return announced;
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void noTickBeginsWhileTheWebServerFinishesItsRequests(boolean isBean) throws Exception {
        Lease obstacle = own(rival.acquire(name));
        var job = owed().runs((lease, tick) -> events.add("ran"));
        var web = new Stoppable(WEB_PHASE, () -> {
            obstacle.close();
            eventually(() -> !hasThread() || events.contains("ran"));
        });
        (isBean ? runner.withBean(ScheduledJob.class, () -> job) : runner)
                .withBean(Stoppable.class, () -> web)
                .run(context -> assertThat(isBean || client.schedule(job).awaitStart(PATIENCE))
                        .isTrue());
        assertThat(events).isEmpty();
        assertThat(latestState()).doesNotContain("STATE_");
    }

    @Test
    void aRunHearsOfTheStopOnlyAfterTheWebRequests() {
        var job = owed().runs((lease, tick) -> {
            events.add("started");
            events.add("told: " + lease.awaitStop(PATIENCE));
        });
        closeDuringRun(runner, job, new Stoppable(WEB_PHASE, () -> {
            sleep(Duration.ofMillis(500));
            events.add("requests finished");
        }));
        assertThat(events).containsExactly("requests finished", "told: true", "OutcomeUnknownException");
    }

    @Test
    void aClosingChildLeavesItsParentsTicksAlone() throws Exception {
        Lease obstacle = own(rival.acquire(name));
        runner.withBean(ScheduledJob.class, () -> owed().runs((lease, tick) -> events.add("ran")))
                .run(context -> {
                    bare.withParent(context).run(child -> assertThat(child).hasNotFailed());
                    obstacle.close();
                    assertThat(events.poll(1, TimeUnit.MINUTES)).isEqualTo("ran");
                });
    }

    @Test
    void aChildAwaitsItsOwnRunOnItsParentsClient() {
        var job = owed().runs((lease, tick) -> {
            events.add("started");
            lease.awaitStop(PATIENCE);
            sleep(Duration.ofMillis(500));
        });
        runner.run(parent ->
                closeDuringRun(bare.withParent(parent), job, new Stoppable(0, () -> events.add("bean stopped"))));
        assertThat(events).containsExactly("OutcomeUnknownException", "bean stopped");
    }

    @Test
    void aRunEndsBeforeLifecycleBeansStopAlsoAfterAWaitForAnotherProcess() throws Exception {
        Lease foreign = own(rival.acquire(name + "/foreign"));
        var announced = watchAnnouncement();
        var job = owed().runs((lease, tick) -> {
            events.add("started");
            announced.await();
            var _ = inThread(() -> {
                sleep(Duration.ofSeconds(2));
                foreign.close();
                return true;
            });
            client.acquire(name + "/foreign").close();
            events.add("finished");
        });
        closeDuringRun(runner, job, new Stoppable(0, () -> events.add("bean stopped")));
        assertThat(events).containsExactly("finished", "bean stopped");
        assertThat(latestState()).isEqualTo("STATE_DONE");
    }

    @Test
    void aRunThatWaitsForTheLockOfALifecycleBeanFinishesAfterThatHasStopped() throws Exception {
        Lease ofBean = client.acquire(name + "/bean");
        var job = owed().runs((lease, tick) -> {
            events.add("started");
            client.acquire(name + "/bean").close();
            sleep(Duration.ofMillis(500));
            events.add("finished");
        });
        closeDuringRun(runner, job, new Stoppable(0, ofBean::close));
        assertThat(events).containsExactly("finished");
        assertThat(latestState()).isEqualTo("STATE_DONE");
    }

    @Test
    void aRunThatHangsGetsOneGraceAndIsLogged(CapturedOutput output) {
        var end = new CountDownLatch(1);
        own(end::countDown);
        var job = owed().runs((lease, tick) -> {
            events.add("started");
            end.await();
        });
        // A second grace would let this holder close its lease.
        Lease late = client.acquire(name + "/late");
        var bean = new Stoppable(
                0,
                () -> CompletableFuture.delayedExecutor(2, TimeUnit.SECONDS)
                        .execute(() -> events.add("held: " + late.isHeld())));
        closeDuringRun(runner.withPropertyValues("holdfast.shutdown-grace=3s"), job, bean);
        assertThat(output).contains("jobs still running near the end of holdfast.shutdown-grace: [schedule of " + name);
        assertThat(inThread(events::take)).succeedsWithin(PATIENCE).isEqualTo("held: false");
    }

    @Test
    void aRunThatHangsLeavesOtherHoldersAPartOfTheGrace() {
        var end = new CountDownLatch(1);
        own(end::countDown);
        var job = owed().runs((lease, tick) -> {
            events.add("started");
            end.await();
        });
        Lease other = client.acquire(name + "/other");
        var bean = new Stoppable(
                0,
                () -> CompletableFuture.delayedExecutor(100, TimeUnit.MILLISECONDS)
                        .execute(() -> events.add("held: " + other.isHeld())));
        closeDuringRun(runner.withPropertyValues("holdfast.shutdown-grace=10s"), job, bean);
        assertThat(inThread(events::take)).succeedsWithin(PATIENCE).isEqualTo("held: true");
    }

    @EnableScheduling
    static class Scheduling {}

    record SlowMethod(Step step) {
        @Scheduled(fixedDelay = 3_600_000)
        void run() throws Exception {
            step.run();
        }
    }

    @Test
    void springsWaitForASlowMethodCostsALeaderNoGrace() {
        var grace = Duration.ofSeconds(3);
        var announced = watchAnnouncement();
        var started = new CountDownLatch(3);
        var methodEnded = new CountDownLatch(1);
        var method = new SlowMethod(() -> {
            started.countDown();
            announced.await();
            sleep(grace.plusMillis(200));
            methodEnded.countDown();
        });
        var job = owed().runs((lease, tick) -> {
            started.countDown();
            methodEnded.await();
        });
        client.campaign(name + "/leader", term -> {
            started.countDown();
            methodEnded.await();
            sleep(Duration.ofMillis(700));
            events.add("leader is held: " + term.isHeld());
        });
        runner.withPropertyValues("holdfast.shutdown-grace=" + grace)
                .withUserConfiguration(Scheduling.class)
                .withBean(ThreadPoolTaskScheduler.class)
                .withBean(SlowMethod.class, () -> method)
                .withBean(ScheduledJob.class, () -> job)
                .run(context -> started.await());
        assertThat(events).containsExactly("leader is held: true");
    }

    @Test
    void anErrorIsLoggedAfterTheJdkHasSilencedItsLoggers(CapturedOutput output) throws Exception {
        var job = owedWithoutHandler().runs((lease, tick) -> {
            events.add("started");
            lease.awaitStop(PATIENCE);
            throw new IllegalStateException("invoice refused");
        });
        // The JDK's shutdown hook makes this call.
        closeDuringRun(runner, job, new Stoppable(WEB_PHASE, LogManager.getLogManager()::reset));
        assertThat(output).containsPattern("ERROR.*holdfast.client.*tick failed: " + name + ".*invoice refused");
    }
}
