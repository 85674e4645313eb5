package holdfast.client.internal.session;

import static holdfast.client.internal.session.Moment.SECOND;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.Code;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RetryInfo;
import com.google.rpc.Status;
import java.util.Set;

/** Why a request or a stream has failed. The reason is empty unless it is one that the protocol defines. */
public record Failure(String reason, String message, boolean isTransient, long retryAfter) {
    private static final Set<Integer> TRANSIENT_CODES = Set.of(
            Code.UNAVAILABLE_VALUE, Code.DEADLINE_EXCEEDED_VALUE, Code.RESOURCE_EXHAUSTED_VALUE, Code.INTERNAL_VALUE);

    public static Failure unavailable(String message) {
        return unavailable("", message);
    }

    static Failure unavailable(String reason, String message) {
        return new Failure(reason, message, true, 0);
    }

    public static Failure permanent(String reason, String message) {
        return new Failure(reason, message, false, 0);
    }

    /** Classifies a status. One without Holdfast's own details comes from a proxy or from gRPC, and is transient. */
    public static Failure of(Status status) {
        String reason = "";
        long retryAfter = 0;
        try {
            for (Any detail : status.getDetailsList()) {
                if (detail.getTypeUrl().endsWith("/google.rpc.ErrorInfo")) {
                    var info = ErrorInfo.parseFrom(detail.getValue());
                    reason = info.getDomain().equals("holdfast") ? info.getReason() : reason;
                } else if (detail.getTypeUrl().endsWith("/google.rpc.RetryInfo")) {
                    var delay = RetryInfo.parseFrom(detail.getValue()).getRetryDelay();
                    retryAfter = delay.getSeconds() * SECOND + delay.getNanos();
                }
            }
        } catch (InvalidProtocolBufferException malformed) {
            return unavailable(status.getMessage());
        }
        boolean isTransient = reason.isEmpty() || TRANSIENT_CODES.contains(status.getCode());
        return new Failure(reason, status.getMessage(), isTransient, retryAfter);
    }

    public boolean is(String wantedReason) {
        return reason.equals(wantedReason);
    }
}
