package holdfast.client;

import static holdfast.client.VirtualJobs.EPOCH;
import static holdfast.client.VirtualJobs.HOUR;
import static holdfast.client.VirtualJobs.MINUTE;
import static holdfast.client.VirtualJobs.outage;
import static holdfast.client.internal.wire.Intent.State.STATE_DONE;
import static holdfast.client.internal.wire.Intent.State.STATE_FAILED;
import static holdfast.client.internal.wire.Intent.State.STATE_UNKNOWN;
import static holdfast.client.internal.wire.Intent.State.STATE_UNSPECIFIED;
import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.OwedTick.Outcome;
import holdfast.client.OwedTick.Result;
import holdfast.client.internal.wire.Intent;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The tick at the start of the virtual clock, which is owed for an hour. */
class AttemptTest {
    private static final String KEY = Records.keyOf("job", EPOCH);

    private final VirtualJobs world = new VirtualJobs();
    private final StopSignal stop = new StopSignal();
    private final ScheduledJob.Builder settings = ScheduledJob.every("job", Duration.ofDays(1))
            .startingAfter("2027-01-01T00:00Z")
            .within(Duration.ofHours(1));
    private final List<Long> runs = new ArrayList<>();

    private Result handle(ScheduledJob.Work work) {
        var job = settings.runs((lease, at) -> {
            runs.add(world.now);
            work.run(lease, at);
        });
        return new OwedTick(world.jobs, job, new TickTimes.Span(EPOCH, EPOCH + 24 * HOUR), stop, stop, () -> {})
                .await();
    }

    private Result handle() {
        return handle((lease, at) -> {});
    }

    private Intent.State state() {
        return world.stateOf("job", EPOCH);
    }

    private void leaveCrashedRun() {
        world.records.put(
                KEY,
                Intent.newBuilder().setState(STATE_UNKNOWN).setLeaseId("other").build());
    }

    private static Consumer<String> on(String wanted, Runnable event) {
        return call -> {
            if (call.equals(wanted)) {
                event.run();
            }
        };
    }

    private Runnable failUntil(long end, HoldfastException failure) {
        return () -> {
            if (world.now < end) {
                throw failure;
            }
        };
    }

    private void disturb(String event) {
        switch (event) {
            case "close" -> stop.fire();
            case "window" -> world.pass(HOUR);
            case "run lock" -> world.leases.get("job").end(LossCause.EXPIRED);
            default -> world.leases.get("intent:" + KEY).end(LossCause.EXPIRED);
        }
    }

    @Test
    void runsBetweenTheRecordAndItsOutcomeAndReleasesTheKeyLast() {
        var heldAtComplete = new ArrayList<Boolean>();
        world.before = on(
                "Complete",
                () -> List.of("job", "intent:" + KEY)
                        .forEach(name ->
                                heldAtComplete.add(world.leases.get(name).isHeld())));
        assertThat(handle((lease, at) -> world.calls.add("work"))).isEqualTo(new Result(Outcome.RAN, null));
        assertThat(world.calls)
                .containsExactly("Get", "Acquire job", "Acquire intent:" + KEY, "Begin", "work", "Complete");
        assertThat(heldAtComplete).containsExactly(false, true);
        assertThat(world.leases.values()).noneMatch(Lease::isHeld);
        assertThat(handle().outcome()).isEqualTo(Outcome.CLAIMED);
    }

    @Test
    void namesRecordsAsTheOtherClientsDo() {
        assertThat(Records.keyOf("billing@eu", EPOCH)).isEqualTo("holdfast-job/billing%40eu@8199999999999");
        assertThat(Records.keyOf("100%", 9_999_999_999_998L)).isEqualTo("holdfast-job/100%25@0000000000001");
    }

    @Test
    void skipsATickThatAnotherReplicaFinishesDuringTheWait() {
        var done = Intent.newBuilder().setState(STATE_DONE).build();
        world.before = on("Acquire job", () -> world.records.put(KEY, done));
        settings.retryUnknown();
        assertThat(handle().outcome()).isEqualTo(Outcome.CLAIMED);
        assertThat(runs).isEmpty();
    }

    @Test
    void takesOverACrashedRunOnlyIfAllowed() {
        leaveCrashedRun();
        assertThat(handle().error()).isInstanceOf(OutcomeUnknownException.class).hasMessageContaining(KEY);
        assertThat(runs).isEmpty();
        settings.retryUnknown();
        assertThat(handle().outcome()).isEqualTo(Outcome.RAN);
        assertThat(world.calls).endsWith("Begin", "Takeover", "Complete");
    }

    @ParameterizedTest
    @ValueSource(strings = {"close", "window", "run lock", "key lock"})
    void withdrawsInsteadOfRunningAfterAnEventDuringBegin(String event) {
        world.after = on("Begin", () -> {
            disturb(event);
            world.after = on("Withdraw", stop::fire);
        });
        handle();
        assertThat(runs).isEmpty();
        assertThat(state()).isEqualTo(STATE_UNSPECIFIED);
    }

    @ParameterizedTest
    @ValueSource(strings = {"close", "window", "run lock", "key lock", "lost answer", "client close"})
    void neverDeletesAfterSendingATakeover(String event) {
        leaveCrashedRun();
        settings.retryUnknown();
        world.after = on("Takeover", () -> {
            world.before = on("Get", stop::fire);
            switch (event) {
                case "lost answer" -> throw outage();
                case "client close" -> {
                    world.jobs.close();
                    stop.fire();
                }
                default -> disturb(event);
            }
        });
        handle();
        world.pass(HOUR);
        world.jobs.close();
        assertThat(runs).isEmpty();
        assertThat(world.calls).contains("Takeover").doesNotContain("Withdraw");
        assertThat(state()).isEqualTo(STATE_UNKNOWN);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void neitherWorksNorTakesOverOnceACloseMayHaveWithdrawnIt(boolean hasCrashed) {
        if (hasCrashed) {
            leaveCrashedRun();
        }
        settings.retryUnknown();
        world.after = on("Begin", world.jobs.withdrawals::finish);
        assertThat(handle().outcome()).isEqualTo(Outcome.STOPPED);
        assertThat(world.calls).endsWith("Begin", "Withdraw");
        assertThat(state()).isEqualTo(hasCrashed ? STATE_UNKNOWN : STATE_UNSPECIFIED);
    }

    @Test
    void deletesItsOwnAbandonedRecordEvenAfterTheQueueHasGivenUp() {
        world.after = on("Begin", () -> {
            world.after = call -> {};
            world.before = call -> failUntil(10 * MINUTE, outage()).run();
            throw outage();
        });
        assertThat(handle().outcome()).isEqualTo(Outcome.RAN);
        assertThat(world.calls).endsWith("Begin", "Withdraw", "Begin", "Complete");
    }

    @Test
    void repeatsAWithdrawalAfterADelayedBeginCouldHaveArrived() {
        world.before = on("Begin", () -> {
            SessionLease key = world.leases.get("intent:" + KEY);
            var begun = Intent.newBuilder().setLeaseId(key.id()).setToken(key.token());
            world.later(
                    5_000,
                    () -> world.records.put(KEY, begun.setState(STATE_UNKNOWN).build()));
            stop.fire();
            throw outage();
        });
        handle();
        world.pass(5_500);
        assertThat(state()).isEqualTo(STATE_UNKNOWN);
        world.pass(HOUR);
        assertThat(state()).isEqualTo(STATE_UNSPECIFIED);
        assertThat(world.calls).filteredOn("Withdraw"::equals).hasSize(2);
    }

    @Test
    void recordsAnErrorWithAStorableMessageAndNeverRepeatsIt() {
        settings.retryUnknown();
        var error = new AssertionError("\0" + "€".repeat(5_000));
        Result result = handle((lease, at) -> {
            Thread.currentThread().interrupt();
            throw error;
        });
        assertThat(result).isEqualTo(new Result(Outcome.RAN, error));
        assertThat(Thread.interrupted()).isFalse();
        assertThat(state()).isEqualTo(STATE_FAILED);
        var failure = world.records.get(KEY).getFailure();
        assertThat(failure.getMessage()).doesNotContain("\0");
        assertThat(failure.getMessageBytes().size()).isLessThan(4_096);
    }

    @Test
    void writesTheOutcomeThroughACloseAndAnOutage() {
        world.before = on("Complete", failUntil(4 * MINUTE, outage()));
        assertThat(handle((lease, at) -> stop.fire())).isEqualTo(new Result(Outcome.RAN, null));
        assertThat(state()).isEqualTo(STATE_DONE);
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void givesUpTheWriteAfterFiveMinutesOrSoonAfterTheKeysLease(boolean losesKey) {
        settings.retryUnknown();
        world.before = on("Complete", failUntil(HOUR, outage()));
        Result result = handle((lease, at) -> world.later(losesKey ? 1_000 : HOUR, () -> disturb("key lock")));
        assertThat(result.error()).isInstanceOf(OutcomeUnknownException.class);
        assertThat(world.now - (losesKey ? 20_000 : 5 * MINUTE)).isBetween(0L, 1_000L);
        assertThat(runs).hasSize(1);
    }

    @ParameterizedTest
    @ValueSource(strings = {"own", "own, on another thread", "nested", "surrounding", "revocation", "listener"})
    void leavesTheOutcomeUnknownIfTheRunHasHeardOfAStop(String source) {
        SessionLease surrounding = world.acquire(Request.exclusive("outer"), 0, stop);
        Result result = handle((lease, at) -> {
            SessionLease asked = switch (source) {
                case "nested" -> world.acquire(Request.exclusive("inner"), 0, stop);
                case "surrounding" -> surrounding;
                default -> (SessionLease) lease;
            };
            asked.signalStop();
            switch (source) {
                case "revocation" -> {
                    asked.revoke();
                    assertThat(asked.isRevoked()).isTrue();
                }
                case "listener" -> asked.onStop(() -> {});
                case "own", "surrounding" -> asked.awaitStop(Duration.ZERO);
                default ->
                    CompletableFuture.runAsync(() -> asked.awaitStop(Duration.ZERO), task -> new Thread(task).start())
                            .join();
            }
        });
        assertThat(result.error()).isInstanceOf(OutcomeUnknownException.class);
        assertThat(state()).isEqualTo(STATE_UNKNOWN);
    }

    @Test
    void recordsARunThatNeverAskedOrAskedOnlyALeaseThatItHadClosed() {
        handle((lease, at) -> {
            Lease nested = world.acquire(Request.exclusive("inner"), 0, stop);
            nested.close();
            assertThat(nested.awaitStop(Duration.ZERO)).isTrue();
            assertThat(lease.isRevoked()).isFalse();
            ((SessionLease) lease).revoke();
        });
        assertThat(state()).isEqualTo(STATE_DONE);
    }

    @ParameterizedTest
    @ValueSource(strings = {"job", "another"})
    void takesOnlyAGuardsRefusalOfTheJobsLockForALoss(String name) {
        var refusal = new LeaseLostException("stale", LossCause.DISPLACED, null);
        refusal.displaced = List.of(name);
        handle((lease, at) -> {
            throw new IllegalStateException(refusal);
        });
        assertThat(state()).isEqualTo(name.equals("job") ? STATE_UNKNOWN : STATE_FAILED);
    }

    @Test
    void repeatsALostRunWithABackoffUntilItReachesItsMaximumHold() {
        settings.retryUnknown();
        Result result = handle((lease, at) -> {
            ((SessionLease) lease).isCapped = runs.size() == 4;
            disturb("run lock");
        });
        assertThat(runs).containsExactly(0L, 500L, 1_500L, 3_500L);
        assertThat(result.error()).isInstanceOf(LeaseLostException.class);
        assertThat(handle().error()).isInstanceOf(OutcomeUnknownException.class);
    }

    @Test
    void retriesARefusedTokenForThirtySeconds() {
        world.before = call -> failUntil(HOUR, new RefusedException("refused", "UNAUTHENTICATED"))
                .run();
        assertThat(handle().error()).isInstanceOf(RefusedException.class);
        assertThat(world.now).isEqualTo(30_000);
    }

    @Test
    void reportsAnOutageForTheWholeWindowAsAnErrorAndAHeldLockAsAnOverlap() {
        world.before = on("Acquire job", failUntil(2 * HOUR, outage()));
        assertThat(handle().error()).hasMessageStartingWith("tick missed");
        world.now = 0;
        world.before = on("Acquire job", failUntil(2 * HOUR, new LockHeldException("held")));
        assertThat(handle()).isEqualTo(new Result(Outcome.OVERLAP, null));
        assertThat(runs).isEmpty();
    }
}
