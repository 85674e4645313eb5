package holdfast.client.internal.session;

import holdfast.client.internal.wire.Granted;

/** Learns what becomes of one claim. The claimant decides by its own clock when its lease has run out. */
public interface Claimant {
    /** Returns whether {@link #onGranted} has taken effect, which an Error can prevent. */
    boolean hasLease();

    void onFailed(Failure failure);

    /** The work must stop {@code margin} before each deadline. */
    void onGranted(Granted grant, Deadline deadline, long margin);

    void onExtended(Deadline deadline);

    /** Names what currently prevents extensions. */
    void onObstacle(Failure failure);

    void onRevoked();

    void onLost();

    /** Says after each grant and extension whether a maximum hold has shortened it. */
    default void onCapped(boolean isCapped) {}
}
