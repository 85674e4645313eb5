package holdfast.client.internal.session;

import static org.assertj.core.api.Assertions.assertThat;

import com.google.protobuf.ByteString;
import com.google.rpc.Code;
import holdfast.client.internal.wire.Denied;
import holdfast.client.internal.wire.Holder;
import holdfast.client.internal.wire.Released;
import org.junit.jupiter.api.Test;

class WaitsTest extends VirtualWorld {
    private static final long DAY = 86_400_000;

    private final Denied.Builder expired = Denied.newBuilder().setReason(Denied.Reason.REASON_WAIT_EXPIRED);

    @Test
    void aDenialWithoutAHolderIsCheckedWithoutAWait() {
        Caller caller = ask(terms("a"), 500);
        pass(500);
        server().say(frame(caller.id()).setDenied(expired));
        assertThat(caller.failure).isNull();
        assertThat(server().last().getAcquire().getWaitMs()).isZero();
        server().say(frame(caller.id()).setDenied(Denied.newBuilder().setReason(Denied.Reason.REASON_HELD)));
        assertThat(caller.failure.reason()).isEqualTo("HELD");
    }

    @Test
    void aWaitOutlastsTheServersLimit() {
        Caller caller = ask(terms("a"), DAY + 7);
        assertThat(server().last().getAcquire().getWaitMs()).isEqualTo(DAY);
        server().answerMs = 0;
        pass(DAY);
        server().say(frame(caller.id()).setDenied(expired.setHolder(Holder.getDefaultInstance())));
        assertThat(server().last().getAcquire().getWaitMs()).isEqualTo(7);
    }

    @Test
    void aStoreProblemIsAnOutageEvenWithAHolder() {
        Caller caller = ask(terms("a"), 1);
        for (int count = 0; count < 4; count++) {
            pass(200);
            server().say(frame(caller.id())
                    .setDenied(expired.setStoreProblem("down").setHolder(Holder.getDefaultInstance())));
        }
        assertThat(caller.failure.reason()).isEqualTo("STORE_UNAVAILABLE");
    }

    @Test
    void aRetryListsTheEarlierSecretAndARefusalEndsTheWait() {
        Caller caller = ask(terms("a"), DAY);
        ByteString secret = server().last().getAcquire().getSecret();
        server().say(failed(caller.id(), Code.UNAVAILABLE, "NEW_REASON"));
        pass(50);
        assertThat(server().last().getAcquire().getEarlierSecretsList()).containsExactly(secret);
        server().say(failed(caller.id(), Code.PERMISSION_DENIED, "NOT_PERMITTED"));
        assertThat(caller.failure.isTransient()).isFalse();
    }

    @Test
    void anUndecidedRequestIsCancelledFiveSecondsAfterItsWait() {
        Caller caller = ask(terms("a"), 1_100);
        server().answerMs = 0;
        pass(6_099);
        assertThat(caller.failure).isNull();
        pass(1);
        assertThat(caller.failure.isTransient()).isTrue();
        assertThat(server().last().getCancel().getRequestId()).isEqualTo(caller.id());
    }

    @Test
    void anOutageEndsARequestOnlyAfterItsWaitAndIsLoggedOnce() {
        onDial = server -> server.stream.onEnded(Failure.unavailable("refused"));
        var caller = new Caller(terms("a"), 20_000);
        pass(19_999);
        assertThat(caller.failure).isNull();
        pass(2_001);
        assertThat(caller.failure.message()).isEqualTo("refused");
        assertThat(warnings).hasSize(1);
        assertThat(dialed).hasSizeLessThan(50);
        assertThat(hasTimers()).isFalse();
    }

    @Test
    void requestsBeyondTheLimitsAreNotSent() {
        opened.getLimitsBuilder().setMaxRequestsPerSession(1);
        Caller holder = hold(terms("a"));
        assertThat(ask(terms("b".repeat(60_000)), 0).failure.reason()).isEqualTo("FIELD_INVALID");
        ask(terms("c"), DAY);
        assertThat(server().frames).hasSize(2);
        holder.release();
        server().answerRelease(Released.Outcome.OUTCOME_RELEASED);
        pass(50);
        assertThat(server().last().getAcquire().getResources(0).getName()).isEqualTo("c");
    }
}
