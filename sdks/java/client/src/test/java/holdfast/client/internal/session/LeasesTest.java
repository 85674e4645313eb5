package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.internal.wire.Acquire;
import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Extended;
import holdfast.client.internal.wire.ExtendedGroup;
import holdfast.client.internal.wire.Heartbeat;
import holdfast.client.internal.wire.HeldListRequested;
import holdfast.client.internal.wire.Lost;
import holdfast.client.internal.wire.Permit;
import holdfast.client.internal.wire.Released.Outcome;
import holdfast.client.internal.wire.ResumeEntry;
import holdfast.client.internal.wire.ResumedLease;
import holdfast.client.internal.wire.Slots;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

class LeasesTest extends VirtualWorld {
    private void extend(Caller caller, long anchor, int ms) {
        var group = ExtendedGroup.newBuilder().addRequestIds(caller.id()).setDurationMs(ms);
        server().say(frame(0).setExtended(
                        Extended.newBuilder().setAnchor(anchor).addGroups(group)));
    }

    private void lose(Caller caller) {
        server().say(frame(0).setLost(
                        Lost.newBuilder().setRequestId(caller.id()).setPush(99).setReason(Lost.Reason.REASON_REVOKED)));
    }

    @Test
    void validityCountsFromTheSendingOfAKnownAnchorAndNeverShrinks() {
        Caller caller = ask(terms("a"), 0);
        pass(900);
        server().say(frame(caller.id()).setGranted(grant(caller.id(), TTL)));
        assertThat(caller.remainingMs()).isEqualTo(TTL - 900);
        assertThat(caller.margin).isEqualTo(500 * MILLISECOND);
        pass(5_100);
        long heartbeat = server().last().getId();
        extend(caller, heartbeat + 1, 2 * TTL);
        extend(caller, 0, 2 * TTL);
        extend(caller, heartbeat, 1_000);
        assertThat(caller.remainingMs()).isEqualTo(TTL - 6_000);
        extend(caller, heartbeat, TTL);
        assertThat(caller.remainingMs()).isEqualTo(TTL - 1_000);
    }

    @Test
    void theWallClockOnlyShortensAValidity() {
        Caller caller = hold(terms("a"));
        suspendedMs = -10_000;
        assertThat(caller.remainingMs()).isEqualTo(TTL);
        suspendedMs = 10_000;
        assertThat(caller.remainingMs()).isEqualTo(TTL - 10_000);
    }

    @Test
    void heartbeatsAndListsHaveOnlyWhatWasHeld() {
        var callers = IntStream.range(0, 5)
                .mapToObj(index -> hold(terms("a" + index, "b" + index)))
                .toList();
        callers.get(3).release();
        server().answerRelease(Outcome.OUTCOME_UNSPECIFIED);
        lose(callers.get(4));
        pass(5_000);
        var held = callers.subList(0, 3);
        long hash = held.stream()
                .mapToLong(each -> Long.parseUnsignedLong(
                        each.grant.getLeaseId().substring(19).replace("-", ""), 16))
                .reduce(0, (a, b) -> a ^ b);
        ClientFrame heartbeat = server().last();
        assertThat(heartbeat.getHeartbeat())
                .isEqualTo(Heartbeat.newBuilder()
                        .setHeldCount(3)
                        .setHeldHash(hash)
                        .setPushSeen(99)
                        .build());
        hold(terms("later"));
        server().say(frame(heartbeat.getId()).setHeldListRequested(HeldListRequested.getDefaultInstance()));
        assertThat(server().last().getHeldList().getRequestIdsList())
                .isEqualTo(held.stream().map(Caller::id).toList());
    }

    @Test
    void aRecoveryKeepsLeasesFailsWaitsAndReleasesAGrantThatNoCallerGot() {
        Caller held = hold(terms("a"));
        Caller waiting = ask(terms("b"), 60_000);
        Caller unaware = ask(terms("c"), 0);
        isOutOfMemory = true;
        var grant = frame(unaware.id()).setGranted(grant(unaware.id(), TTL));
        assertThatThrownBy(() -> server().say(grant)).hasMessage("out of memory");
        assertThatThrownBy(() -> pass(5_000)).hasMessage("out of memory");
        isOutOfMemory = false;
        onDial = Server::serve;
        session.recover(Failure.unavailable("recovering"));
        pass(2 * TTL);
        held.assertAlwaysHeld();
        assertThat(waiting.failure.message()).isEqualTo("recovering");
        assertThat(server().entries())
                .extracting(ResumeEntry::getClaim)
                .containsExactly(
                        ResumeEntry.Claim.CLAIM_HELD,
                        ResumeEntry.Claim.CLAIM_GIVEN_UP,
                        ResumeEntry.Claim.CLAIM_GIVEN_UP);
    }

    @Test
    void aShorterIntervalCountsFromTheLastHeartbeat() {
        hold(terms("a"));
        pass(2_000);
        hold(terms("b").setTtlMs(6_000));
        assertThat(server().last().hasHeartbeat()).isTrue();
    }

    @Test
    void aNearlyExpiredGrantIsReleasedAndAskedForAgain() {
        Caller caller = ask(terms("a"), 10_000);
        long first = caller.id();
        pass(960);
        server().say(frame(first).setGranted(grant(first, 1_000).clearHeartbeatIntervalMs()));
        assertThat(server().last().getRelease().getRequestId()).isEqualTo(first);
        pass(50);
        assertThat(caller.grant).isNull();
        assertThat(server().last().hasAcquire()).isTrue();
        assertThat(server().last().getAcquire().getEarlierSecretsList()).isEmpty();
    }

    @Test
    void aGrantThatCrossesItsCancellationIsReleased() {
        Caller caller = ask(terms("a"), 10_000);
        session.cancel(caller.claim);
        server().say(frame(caller.id()).setGranted(grant(caller.id(), TTL)));
        assertThat(caller.grant).isNull();
        assertThat(server().last().getRelease().getRequestId()).isEqualTo(caller.id());
    }

    @Test
    void aResumeHasTheTimesTermsAndSlotsThatANewServerLacks() {
        Caller capped = ask(terms("a").setMaxHoldMs(60_000), 10_000);
        Caller least = ask(terms("b").setHoldLeastMs(9_000), 10_000);
        ask(terms("c"), 10_000);
        pass(600);
        server().say(frame(capped.id()).setGranted(grant(capped.id(), TTL).setSlot(3)));
        var slots = Slots.newBuilder().addIndexes(1).addIndexes(2).build();
        server().say(frame(least.id())
                .setGranted(grant(least.id(), TTL).setSlot(1).setSlots(slots)));
        least.release();
        var entries = reconnect().entries();
        assertThat(entries)
                .extracting(entry -> entry.getClaim().name())
                .containsExactly("CLAIM_HELD", "CLAIM_GIVEN_UP", "CLAIM_OPEN");
        assertThat(entries).extracting(ResumeEntry::getHeldMs).containsExactly(610L, 10L, 0L);
        assertThat(entries.getFirst().getLeaseId()).isEqualTo(capped.grant.getLeaseId());
        assertThat(entries.getFirst().getTokensList()).containsExactly(7L);
        assertThat(entries.getFirst().getAcquire().getTtlMs()).isEqualTo(TTL);
        assertThat(entries.getFirst().getAcquire().getPermit().getSlot()).isEqualTo(3);
        assertThat(entries.get(1).getAcquire().getPermit())
                .isEqualTo(Permit.newBuilder().setSlots(slots).build());
        assertThat(entries.get(2).getWaitedMs()).isEqualTo(610);
        assertThat(entries.get(2).getAcquire().getWaitMs()).isEqualTo(9_390);
    }

    @Test
    void eachResumeHasANewSecretAndKeepsTheConfirmedOne() {
        hold(terms("a"));
        var secrets = new ArrayList<>(
                List.of(reconnect().entries().getFirst().getAcquire().getSecret()));
        server().say(server().resumed(server().last(), ResumedLease.Outcome.OUTCOME_HELD));
        for (int count = 0; count < 10; count++) {
            Acquire request = reconnect().entries().getFirst().getAcquire();
            assertThat(request.getEarlierSecretsList())
                    .contains(secrets.get(0), secrets.get(count))
                    .hasSizeLessThan(8);
            secrets.add(request.getSecret());
        }
        assertThat(secrets).doesNotHaveDuplicates();
    }

    @Test
    void aLargeResumeIsSplit() {
        IntStream.range(0, 1_000).forEach(index -> hold(terms("a".repeat(200) + index)));
        assertThat(reconnect().entries()).hasSize(1_000);
        assertThat(server().frames)
                .filteredOn(frame -> frame.getResume().getLast())
                .containsExactly(server().last());
    }

    @Test
    void aLossOfOneOfSeveralNamesIsFinalAndStillNeedsARelease() {
        Caller caller = hold(terms("a", "b"));
        ClientFrame resume = reconnect().last();
        lose(caller);
        server().say(server().resumed(resume, ResumedLease.Outcome.OUTCOME_HELD));
        assertThat(caller.isRevoked).isTrue();
        assertThat(caller.remainingMs()).isLessThan(TTL);
        caller.release();
        assertThat(server().last().getRelease().getLost()).isTrue();
        assertThat(reconnect().entries().getFirst().getLost()).isTrue();
    }

    @Test
    void anUnconfirmedReleaseGoesToTheNextServerAndIsForgottenAfterATtl() {
        Caller caller = hold(terms("a"));
        caller.release();
        server().answerRelease(Outcome.OUTCOME_UNKNOWN);
        assertThat(caller.released).isEqualTo(Outcome.OUTCOME_UNKNOWN);
        assertThat(server().accept().entries()).hasSize(1);
        server().answerMs = 0;
        pass(TTL);
        assertThat(session.isIdle()).isTrue();
    }

    @Test
    void unconfirmedReleasesAreBoundedAndDelayNoClose() {
        useServers("a");
        opened.getLimitsBuilder().setMaxRequestsPerSession(4);
        for (int count = 0; count < 9; count++) {
            hold(terms("a")).release();
            server().answerRelease(Outcome.OUTCOME_UNKNOWN);
        }
        assertThat(reconnect().entries()).hasSize(2);
        session.close(() -> {});
        pass(0);
        assertThat(server().last().hasClose()).isTrue();
    }

    @Test
    void aReleaseOutlastsAnOutageAndACloseWaitsForIt() {
        hold(terms("a")).release();
        var isClosed = new AtomicBoolean();
        session.close(() -> isClosed.set(true));
        pass(3 * TTL);
        assertThat(isClosed).isFalse();
        onDial = Server::serve;
        pass(6_000);
        assertThat(server().entries()).hasSize(1);
        assertThat(isClosed).isTrue();
        assertThat(hasTimers()).isFalse();
    }
}
