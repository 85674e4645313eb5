package e2e;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.Guard;
import holdfast.client.Lease;
import holdfast.client.Request;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;

/** Counts concurrent increments. The wrong orders show that the right ones matter. */
class IncrementsTest extends JpaFixture {
    private static final int INCREMENTS = 200;

    /** Releases the lock before the commit. */
    private void incrementInBlock(Consumer<Lease> first) {
        try (Lease lease = bean.acquire(Request.exclusive(name).releaseAtClose())) {
            first.accept(lease);
            increment();
        }
    }

    private int countKept(String label, Runnable work) throws Exception {
        repeat(
                INCREMENTS,
                () -> template.executeWithoutResult(status -> {
                    work.run();
                    sleep(Duration.ofMillis(5));
                }));
        System.out.println("increments kept with " + label + ": " + total());
        return total();
    }

    @Test
    void theGuardKeepsAll() throws Exception {
        assertThat(countKept("the guard", () -> incrementInBlock(transactions::fence)))
                .isEqualTo(INCREMENTS);
    }

    @Test
    void aLockUntilCompletionKeepsAll() throws Exception {
        Runnable work = () -> {
            transactions.lockUntilCompletion(name);
            increment();
        };
        assertThat(countKept("lockUntilCompletion", work)).isEqualTo(INCREMENTS);
    }

    @Test
    void aBlockAloneKeepsAll() throws Exception {
        Runnable work = () -> {
            try (Lease lease = bean.acquire(name)) {
                lease.check();
                increment();
            }
        };
        assertThat(countKept("a block alone", work)).isEqualTo(INCREMENTS);
    }

    @Test
    void aReleaseBeforeTheCommitLosesSome() throws Exception {
        assertThat(countKept("releaseAtClose", () -> incrementInBlock(Lease::check)))
                .isLessThan(INCREMENTS);
    }

    @Test
    void aGuardOnAnotherConnectionLosesSome() throws Exception {
        Consumer<Lease> fenceElsewhere = lease -> {
            try (Connection other = context.getBean(DataSource.class).getConnection()) {
                other.setAutoCommit(false);
                Guard.fence(other, lease);
            } catch (SQLException failure) {
                throw new AssertionError(failure);
            }
        };
        assertThat(countKept("another connection", () -> incrementInBlock(fenceElsewhere)))
                .isLessThan(INCREMENTS);
    }

    @Test
    void anEntityThatWasLoadedFirstLosesSome() throws Exception {
        Runnable work = () -> {
            entities.find(Tally.class, name);
            incrementInBlock(transactions::fence);
        };
        assertThat(countKept("an early entity", work)).isLessThan(INCREMENTS);
    }
}
