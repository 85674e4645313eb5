package holdfast.client.internal.session;

/** The end of a lease's validity, which counts from the sending of a frame. */
public record Deadline(Moment sent, long duration) {
    public long remaining(Moment now) {
        return duration - now.since(sent);
    }

    long monotonic() {
        return sent.monotonic() + duration;
    }
}
