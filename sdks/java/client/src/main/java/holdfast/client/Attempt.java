package holdfast.client;

import static holdfast.client.internal.wire.Intent.State.STATE_NEW;
import static holdfast.client.internal.wire.Intent.State.STATE_UNKNOWN;

import holdfast.client.OwedTick.Outcome;
import holdfast.client.OwedTick.Result;
import holdfast.client.internal.wire.BeginRequest;
import holdfast.client.internal.wire.CompleteRequest;
import holdfast.client.internal.wire.FailRequest;
import holdfast.client.internal.wire.IdempotencyServiceGrpc;
import holdfast.client.internal.wire.Intent;
import holdfast.client.internal.wire.IntentAttempt;
import holdfast.client.internal.wire.IntentFailure;
import holdfast.client.internal.wire.IntentResult;
import io.grpc.MethodDescriptor;
import java.time.Instant;
import org.jspecify.annotations.Nullable;

/**
 * One try at a tick, under the job's lock and the lock of the tick's record. No other class changes a record, apart
 * from the queue that repeats withdrawals. docs/internals/records.md explains the three rules:
 *
 * <ol>
 *   <li>The work is called only after Begin has made this attempt the owner of the record.
 *   <li>The first Begin never takes over, and a later one does so only with {@code retryUnknown}.
 *   <li>An attempt is withdrawn only if it has neither called the work nor sent a takeover.
 * </ol>
 */
final class Attempt {
    /** The outcome of finished work is repeated for this long, while the key's lease is valid. */
    private static final long OUTCOME_RETRY_MS = 300_000;
    /** At up to three bytes each, these fit into a record. */
    private static final int MAX_MESSAGE_CHARS = 1_300;

    private final OwedTick tick;
    private final Records records;
    private final Withdrawals withdrawals;
    private final SessionLease runLease;
    private final SessionLease keyLease;
    private final IntentAttempt id;

    Attempt(OwedTick tick, SessionLease runLease, SessionLease keyLease) {
        this.tick = tick;
        this.runLease = runLease;
        this.keyLease = keyLease;
        records = tick.jobs.records;
        withdrawals = tick.jobs.withdrawals;
        id = IntentAttempt.newBuilder()
                .setNamespace(records.namespace)
                .setKey(tick.key)
                .setLeaseId(keyLease.id())
                .setToken(keyLease.token())
                .build();
    }

    /** Returns null if the tick was not decided. */
    @Nullable
    Result run() {
        Intent known = beginOrWithdraw();
        boolean hasCreated = known.getState() == STATE_NEW;
        if (known.getState() == STATE_UNKNOWN && tick.mayRetry()) {
            known = begin(true);
        }
        if (Records.isFinished(known)) {
            return new Result(Outcome.CLAIMED, null);
        } else if (known.getState() == STATE_UNKNOWN) {
            throw tick.unknown(OwedTick.NO_OUTCOME, null);
        } else if (known.getState() != STATE_NEW) {
            throw new UnavailableException("a later attempt at " + tick.key + " has taken over", "", null);
        }
        // A run that outlasts its lease must not keep other replicas from the record.
        runLease.afterLoss = () -> keyLease.end(LossCause.RELEASED);
        if (tick.leftMs() > 0 && keyLease.isHeld() && runLease.isHeld()) {
            return runAndRecord();
        }
        // A record that was taken over must stay: it is the only trace of a run that may have had an effect.
        if (hasCreated) {
            withdraw();
        }
        return null;
    }

    /** Begins without a takeover, and first deletes the record of an attempt that this client has withdrawn. */
    private Intent beginOrWithdraw() {
        withdrawals.watch(id);
        Intent known;
        try {
            known = begin(false);
            String owner = known.getLeaseId();
            if (known.getState() == STATE_UNKNOWN && (tick.withdrawn.contains(owner) || withdrawals.has(owner))) {
                var abandoned = id.toBuilder().setLeaseId(owner).setToken(known.getToken());
                callBeforeWork(
                        IdempotencyServiceGrpc.getFailMethod(),
                        FailRequest.newBuilder().setAttempt(abandoned).build());
                known = begin(false);
            }
        } catch (RuntimeException | Error failure) {
            withdraw();
            throw failure;
        }
        withdrawals.unwatch(id);
        return known;
    }

    private Intent begin(boolean takesOver) {
        var request = BeginRequest.newBuilder()
                .setAttempt(id)
                .setClientName(records.clientName)
                .setTakeOver(takesOver);
        return callBeforeWork(IdempotencyServiceGrpc.getBeginMethod(), request.build())
                .getIntent();
    }

    /** A stop ends the repetition but not a try, because this attempt must learn whether it has written the record. */
    private <Q, R> R callBeforeWork(MethodDescriptor<Q, R> method, Q request) {
        return records.repeat(
                method,
                request,
                records.closed,
                (failure, spentMs) ->
                        failure instanceof UnavailableException && spentMs < Records.RETRY_MS && tick.leftMs() > 0);
    }

    private void withdraw() {
        if (tick.withdrawn.size() < Withdrawals.MAX_PENDING) {
            tick.withdrawn.add(id.getLeaseId());
        }
        withdrawals.add(id);
    }

    private Result runAndRecord() {
        var notice = new StopNotice();
        Throwable failure =
                tick.runStop.during(runLease::askToStop, () -> callWork(notice)).error();
        // What happens from here on cannot have caused the run's error or its return.
        boolean hasHeardOfStop = notice.wasGiven;
        boolean wasAskedToStop = tick.runStop.hasFired() || runLease.isRevoked;
        LossCause how = runLease.end(LossCause.RELEASED);
        if (how != LossCause.RELEASED) {
            if (runLease.hasReachedMaxHold()) {
                tick.state.overrunAt = tick.at;
            }
            return new Result(Outcome.INTERRUPTED, new LeaseLostException(runLease.explain(how), how, failure));
        } else if (failure == null) {
            return hasHeardOfStop
                    ? new Result(Outcome.INTERRUPTED, tick.unknown("returned after it was asked to stop", null))
                    : new Result(Outcome.RAN, complete());
        } else if (hasHeardOfStop || wasAskedToStop || isRefusedByGuard(failure)) {
            return new Result(Outcome.INTERRUPTED, failure);
        }
        fail(failure);
        return new Result(Outcome.RAN, failure);
    }

    private Result callWork(StopNotice notice) {
        tick.onRun.run();
        runLease.notice = notice;
        Thread.interrupted();
        try {
            return ScopedValue.where(StopNotice.OF_RUN, notice).call(() -> {
                tick.job.work.run(runLease, Instant.ofEpochMilli(tick.at));
                return new Result(Outcome.RAN, null);
            });
        } catch (Throwable failure) {
            return new Result(Outcome.RAN, failure);
        } finally {
            // A flag that the work has left set would fail the file reads of later calls, and the error handler.
            Thread.interrupted();
        }
    }

    private boolean isRefusedByGuard(Throwable failure) {
        LeaseLostException loss = LeaseLostException.causeOf(failure);
        return loss != null && loss.displaced != null && loss.displaced.contains(tick.job.name());
    }

    /** Returns an error unless the success was recorded. */
    private @Nullable HoldfastException complete() {
        var request = CompleteRequest.newBuilder().setAttempt(id).setResult(IntentResult.getDefaultInstance());
        try {
            boolean isRecorded = writeOutcome(IdempotencyServiceGrpc.getCompleteMethod(), request.build())
                    .getRecorded();
            return isRecorded ? null : tick.unknown("has run, but its record was taken over or deleted", null);
        } catch (HoldfastException failure) {
            return tick.unknown("has run, but could not be recorded", failure);
        }
    }

    private void fail(Throwable failure) {
        String type = failure.getClass().getName();
        String text = failure.getMessage() == null ? type : failure.getMessage() + " (" + type + ")";
        String storable =
                text.substring(0, Math.min(text.length(), MAX_MESSAGE_CHARS)).replace('\0', '\uFFFD');
        var request = FailRequest.newBuilder()
                .setAttempt(id)
                .setFailure(IntentFailure.newBuilder().setMessage(storable));
        try {
            writeOutcome(IdempotencyServiceGrpc.getFailMethod(), request.build());
        } catch (HoldfastException unrecorded) {
            // The outcome stays unknown. The work's own error tells the handler more.
        }
    }

    private <Q, R> R writeOutcome(MethodDescriptor<Q, R> method, Q request) {
        // A token can be refused while it is being rotated.
        return records.repeat(
                method,
                request,
                records.closed,
                (failure, spentMs) -> (failure instanceof UnavailableException || Records.isRefusedToken(failure))
                        && spentMs < (keyLease.isHeld() ? OUTCOME_RETRY_MS : Records.RETRY_MS));
    }
}
