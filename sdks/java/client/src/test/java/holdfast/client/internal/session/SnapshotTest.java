package holdfast.client.internal.session;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.internal.wire.Open;
import holdfast.client.internal.wire.Released;
import java.util.List;
import java.util.Random;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

class SnapshotTest extends VirtualWorld {
    /** A session that has taken and released a lock. All copies have one state, and then other randomness. */
    private static final class Copy extends VirtualWorld {
        Copy(long number) {
            this(number, List.of("a"));
        }

        Copy(long number, List<String> servers) {
            var seed = new AtomicLong();
            session = new Session(this, () -> new Random(seed.incrementAndGet()), servers, "me", "default");
            hold(terms("a")).release();
            server().answerRelease(Released.Outcome.OUTCOME_RELEASED);
            seed.set(1_000 * number);
        }

        void askOnNextStream() {
            var _ = new Caller(terms("a"), 0);
            pass(10);
            server().accept();
        }

        Open open() {
            return server().frames.getFirst().getOpen();
        }
    }

    private static void assertCopiesDiffer(Consumer<Copy> request) {
        var first = new Copy(1);
        var second = new Copy(2);
        request.accept(first);
        request.accept(second);
        assertThat(first.open().getResume()).isFalse();
        assertThat(first.open().getSessionId()).isNotEqualTo(second.open().getSessionId());
        assertThat(first.open().getSessionSecret()).isNotEqualTo(second.open().getSessionSecret());
        assertThat(first.server().last().getAcquire().getSecret())
                .isNotEqualTo(second.server().last().getAcquire().getSecret());
    }

    @Test
    void copiesDifferAfterTheStreamHasEnded() {
        assertCopiesDiffer(copy -> {
            copy.server().stream.onEnded(Failure.unavailable("broken"));
            copy.pass(1_000);
            copy.askOnNextStream();
        });
    }

    @Test
    void copiesDifferWhenOnlyTheWallClockShowsThePause() {
        assertCopiesDiffer(copy -> {
            copy.suspendedMs = 60_000;
            copy.askOnNextStream();
        });
    }

    @Test
    void copiesDifferWhenAHeartbeatIsUnanswered() {
        assertCopiesDiffer(copy -> {
            copy.pass(6_001);
            copy.askOnNextStream();
        });
    }

    @Test
    void copiesDifferWhenAnAnswerHasWaitedInTheSnapshot() {
        assertCopiesDiffer(copy -> {
            copy.pass(5_000);
            copy.suspendedMs = 60_000;
            copy.server().stream.onMessage(List.of());
            copy.askOnNextStream();
        });
    }

    @Test
    void copiesDifferWhenAMoveComesBeforeTheRequest() {
        assertCopiesDiffer(copy -> {
            copy.suspendedMs = 60_000;
            copy.server().stream.onGoingAway();
            copy.pass(10);
            copy.server().accept();
            copy.ask(terms("a"), 0);
        });
    }

    @Test
    void anIdleSessionReturnsToItsServerAfterAPauseButLeavesASilentOne() {
        var paused = new Copy(1, List.of("a", "b"));
        paused.suspendedMs = 60_000;
        paused.askOnNextStream();
        assertThat(paused.dialed).extracting(each -> each.stream.server).containsExactly(0, 0);
        var ignored = new Copy(1, List.of("a", "b"));
        ignored.pass(6_001);
        ignored.askOnNextStream();
        assertThat(ignored.dialed).extracting(each -> each.stream.server).containsExactly(0, 1);
    }

    @Test
    void anIdleSessionKeepsAStreamThatAnswers() {
        var copy = new Copy(1);
        copy.server().answerMs = 0;
        copy.pass(59_999);
        copy.ask(terms("a"), 0);
        assertThat(copy.dialed).hasSize(1);
        assertThat(copy.server().last().hasAcquire()).isTrue();
    }

    @Test
    void aSessionWithALeaseKeepsItsStreamAndItsIdentityAfterAPause() {
        hold(terms("a"));
        Server first = server();
        suspendedMs = 10_000;
        ask(terms("b"), TTL);
        assertThat(first.hasEnded).isFalse();
        assertThat(reconnect().frames.getFirst().getOpen().getSessionId())
                .isEqualTo(first.frames.getFirst().getOpen().getSessionId());
    }
}
