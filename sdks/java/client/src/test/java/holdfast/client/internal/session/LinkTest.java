package holdfast.client.internal.session;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.Draining;
import holdfast.client.internal.wire.Lost;
import holdfast.client.internal.wire.Queued;
import java.util.List;
import java.util.Random;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class LinkTest extends VirtualWorld {
    private static final Failure BAD_TOKEN = Failure.permanent("UNAUTHENTICATED", "bad token");
    private static final Failure REFUSED = Failure.unavailable("connection refused");

    private void drain() {
        server().say(frame(0).setDraining(Draining.getDefaultInstance()));
    }

    @ParameterizedTest
    @ValueSource(ints = {1_200, 6_000, TTL})
    void aFrozenServerCostsNoLeaseWheneverItFreezes(int ttl) {
        onDial = Server::serve;
        var caller = new Caller(terms("a"), 0);
        pass(0);
        server().say(frame(caller.id()).setGranted(grant(caller.id(), ttl)));
        for (long phase = 0; phase < 24; phase++) {
            pass(ttl * phase / 24);
            server().answerMs = -1;
            pass(2L * ttl);
            caller.assertAlwaysHeld();
        }
    }

    @Test
    void drawsItsIdentityOnlyAtItsFirstRequest() {
        var random = new Random(1);
        session = new Session(this, () -> random, List.of("a"), "me", "default");
        assertThat(random.nextLong()).isEqualTo(new Random(1).nextLong());
        hold(terms("a"));
        assertThat(server().frames.getFirst().getOpen().getSessionSecret()).hasSize(16);
    }

    @Test
    void answersThatAreAThirdOfTheTtlLateCostNoLease() {
        Caller caller = hold(terms("a"));
        server().answerMs = TTL / 3;
        pass(10 * TTL);
        caller.assertAlwaysHeld();
        assertThat(dialed.getFirst().hasEnded).isFalse();
    }

    @Test
    void aServerThatFreezesDuringAResumeIsLeftInTime() {
        Caller caller = hold(terms("a").setTtlMs(3_000));
        reconnect();
        onDial = Server::serve;
        pass(6_000);
        caller.assertAlwaysHeld();
    }

    @ParameterizedTest
    @CsvSource({"0, 1", "-1, 2"})
    void anUnansweredRequestLeavesOnlyASilentServer(long answerMs, int connections) {
        ask(terms("a"), TTL);
        server().answerMs = answerMs;
        pass(2_500);
        assertThat(dialed).hasSize(connections);
    }

    @Test
    void aQueuedRequestLeavesAFrozenServerSoonAfterItsNextHeartbeat() {
        Caller caller = ask(terms("a"), TTL);
        server().say(frame(caller.id()).setQueued(Queued.newBuilder().setPosition(1)));
        pass(7_499);
        assertThat(server().frames).filteredOn(ClientFrame::hasHeartbeat).hasSize(1);
        pass(1);
        assertThat(dialed).hasSize(2);
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aCancelledMoveGoesOnOnlyAtTheSameServer(boolean isSameServer) {
        if (isSameServer) {
            useServers("a");
        }
        ask(terms("a"), TTL);
        Server old = server();
        pass(2_500);
        server().stream.onConnected();
        old.stream.onMessage(List.of());
        server().sayOpened();
        assertThat(old.frames.getFirst().getOpen().getKnowsOtherServers()).isEqualTo(!isSameServer);
        assertThat(old.hasEnded).isEqualTo(isSameServer);
        assertThat(server().hasEnded).isEqualTo(!isSameServer);
    }

    @Test
    void aDrainingStreamIsUsedUntilAnotherIsAcceptedAndThenIgnored() {
        Caller holder = hold(terms("a"));
        Server old = server();
        drain();
        server().stream.onConnected();
        Caller waiter = ask(terms("b"), TTL);
        assertThat(old.last().getId())
                .isEqualTo(waiter.id())
                .isLessThan(server().last().getId());
        server().sayOpened();
        old.say(frame(0).setLost(Lost.newBuilder().setRequestId(holder.id())));
        holder.assertAlwaysHeld();
        assertThat(server().entries()).hasSize(2);
    }

    @Test
    void aDrainingServerIsDroppedAtOnceIfTheOthersRefuse() {
        hold(terms("a"));
        onDial = server -> server.stream.onEnded(REFUSED);
        drain();
        assertThat(dialed.getFirst().hasEnded).isTrue();
    }

    @ParameterizedTest
    @CsvSource({"a, false", "a, true", "a b, false", "a b c, true"})
    void aDrainingServerKeepsExtendingWhileAttemptsTimeOut(String servers, boolean connects) {
        useServers(servers.split(" "));
        Caller caller = hold(terms("a"));
        server().answerMs = 0;
        onDial = server -> {
            if (server.stream.server == 2) {
                server.stream.onEnded(REFUSED);
            } else if (connects) {
                server.stream.onConnected();
            }
        };
        drain();
        pass(3 * TTL);
        assertThat(dialed.getFirst().hasEnded).isFalse();
        caller.assertAlwaysHeld();
        onDial = server -> server.stream.onEnded(REFUSED);
        pass(6_000);
        assertThat(dialed.getFirst().hasEnded).isTrue();
    }

    @Test
    void aPinnedLeaseStaysWithItsServer() {
        opened.setLeasesPinned(true);
        hold(terms("a"));
        pass(19_999);
        assertThat(dialed).hasSize(1);
        pass(20);
        assertThat(dialed).extracting(server -> server.stream.server).containsExactly(0, 0);
    }

    @Test
    void movesDuringAStoreOutageAreFew() {
        hold(terms("a"));
        server().lacksStore = true;
        server().answerMs = 0;
        onDial = server -> {
            server.lacksStore = true;
            server.serve();
        };
        pass(TTL);
        assertThat(dialed).hasSize(7);
    }

    @Test
    void aRefusalByEveryServerEndsWaits() {
        onDial = server -> server.stream.onEnded(BAD_TOKEN);
        var caller = new Caller(terms("a"), TTL);
        pass(100);
        assertThat(caller.failure).isEqualTo(BAD_TOKEN);
        assertThat(dialed).hasSize(2);
    }

    @Test
    void credentialsThatHaveWorkedGetTimeForTheirRotation() {
        Caller caller = ask(terms("a"), TTL);
        onDial = server -> server.stream.onEnded(BAD_TOKEN);
        server().stream.onEnded(BAD_TOKEN);
        pass(TTL - 1);
        assertThat(caller.failure).isNull();
    }

    @Test
    void aServerThatWouldIgnoreFieldsGetsNoRequest() {
        useServers("a");
        opened.getLimitsBuilder().clearMaxPermits();
        assertThat(ask(terms("a"), TTL).failure.message()).contains("unsupported server version");
        assertThat(server().frames).hasSize(1);
    }

    @Test
    void goawaysAtTheStartOfEveryStreamAreFollowedAfterGrowingPauses() {
        Caller caller = hold(terms("a"));
        onDial = server -> {
            server.stream.onGoingAway();
            server.serve();
        };
        server().stream.onGoingAway();
        pass(120_000);
        assertThat(dialed).hasSizeBetween(8, 10);
        caller.assertAlwaysHeld();
    }

    @Test
    void anotherIdentityGetsANewSessionOnceNothingIsHeld() {
        var caller = new Caller(terms("a"), TTL);
        server().stream.onConnected();
        pass(0);
        String first = server().last().getOpen().getSessionId();
        server().stream.onEnded(Failure.permanent("SESSION_SECRET_MISMATCH", ""));
        pass(10);
        assertThat(server().accept().frames.getFirst().getOpen().getSessionId()).isNotEqualTo(first);
        assertThat(caller.failure).isNull();
    }
}
