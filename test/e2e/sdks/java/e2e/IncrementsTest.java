package e2e;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.Guard;
import holdfast.client.Lease;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.function.Consumer;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;

/** Counts concurrent increments. The wrong orders show that the right ones matter. */
class IncrementsTest extends JpaFixture {
    private static final int INCREMENTS = 200;

    private void incrementInBlock(Consumer<Lease> first) {
        try (Lease lease = client.acquire(name)) {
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
    void aBlockAloneLosesSome() throws Exception {
        assertThat(countKept("a block alone", () -> incrementInBlock(Lease::check)))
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
