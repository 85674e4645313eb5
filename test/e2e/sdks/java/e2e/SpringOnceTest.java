package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.assertj.core.api.Assertions.catchThrowable;

import holdfast.client.Lease;
import holdfast.client.Once;
import holdfast.spring.HoldfastOnce;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.transaction.UnexpectedRollbackException;

/** What only Spring adds to {@code once}. transactional-once.test.ts has the rules that all frameworks share. */
class SpringOnceTest extends JpaFixture {
    private final HoldfastOnce once = context.getBean(HoldfastOnce.class);
    private final IOException declined = new IOException("declined");

    private void pay() {
        once.run(name, Map.of(), () -> Integer.toString(increment()));
    }

    private void decline() throws IOException {
        once.run(name, Map.of(), () -> {
            increment();
            throw declined;
        });
    }

    @Test
    void aPaymentIsWrittenBeforeItsRecord() throws Exception {
        service.write(() -> {
            pay();
            entities.clear();
        });
        assertThat(total()).isEqualTo(1);
    }

    private String pauseLimit() {
        return jdbc.queryForObject("show idle_in_transaction_session_timeout", String.class);
    }

    @Test
    void allowsALongPauseOnlyAfterTheWorkAndOnlyInPlaceOfItsOwnLimit() throws Exception {
        var limits = new ArrayList<String>();
        Once.Work<RuntimeException> note = () -> String.valueOf(limits.add(pauseLimit()));
        Lease lease = own(client.acquire(name));
        service.write(() -> {
            once.run(name + "/first", Map.of(), note);
            note.run();
            once.run(name + "/outer", Map.of(), () -> {
                once.run(name + "/inner", Map.of(), note);
                return note.run();
            });
            once.run(name + "/fenced", Map.of(), () -> {
                transactions.fence(lease, Duration.ofSeconds(30));
                return "null";
            });
            note.run();
        });
        assertThat(limits).containsExactly("30001ms", "600001ms", "30001ms", "30001ms", "30s");
    }

    @ParameterizedTest
    @ValueSource(strings = {"callback", "commit", "rollback", "failed commit"})
    void needsANewTransactionAfterTheEndOfOne(String place) {
        var failures = new ArrayList<Throwable>();
        Runnable listener = () -> {
            failures.add(catchThrowable(this::pay));
            failures.add(catchThrowable(() -> service.write(this::pay)));
            failures.add(catchThrowable(() -> service.writeApart(this::pay)));
        };
        Runnable fail = () -> {
            throw new IllegalArgumentException();
        };
        Throwable end = catchThrowable(() -> service.write(() -> {
            if (place.equals("callback")) {
                afterCommit(listener);
                return;
            }
            context.publishEvent(new AfterCompletion(listener));
            if (place.equals("rollback")) {
                fail.run();
            } else if (place.equals("failed commit")) {
                context.publishEvent(new BeforeCommit(fail));
            }
        }));
        assertThat(end instanceof IllegalArgumentException).isEqualTo(place.matches("rollback|failed commit"));
        assertThat(failures).hasSize(3).last().isNull();
        assertThat(failures.subList(0, 2))
                .allSatisfy(refusal -> assertThat(refusal).hasMessageContaining("REQUIRES_NEW"));
        assertThat(total()).isEqualTo(1);
    }

    @Test
    void worksBeforeTheCommitAndReportsAnErrorThatIsSwallowedThere() throws Exception {
        Runnable payAndSwallow = () -> {
            pay();
            assertThatThrownBy(() -> jdbc.execute("select 1 / 0"));
        };
        assertThatThrownBy(() -> service.write(() -> context.publishEvent(new BeforeCommit(payAndSwallow))))
                .hasMessageStartingWith("transaction not committed");
        assertThat(total()).isZero();
        entities.clear();
        service.write(() -> context.publishEvent(new BeforeCommit(this::pay)));
        assertThat(total()).isEqualTo(1);
    }

    @Test
    void aCheckedExceptionArrivesAsItselfAndACaughtOneFailsTheCommit() {
        assertThatThrownBy(() -> service.write(this::decline)).isSameAs(declined);
        assertThatThrownBy(() -> service.write(() -> service.write(this::decline)))
                .isSameAs(declined);
        assertThatThrownBy(() -> service.write(() -> assertThatThrownBy(this::decline)))
                .isInstanceOf(UnexpectedRollbackException.class);
        assertThat(total()).isZero();
    }

    @Test
    void anyOtherCheckedExceptionCommitsAsUsual() {
        assertThatThrownBy(() -> service.write(() -> {
                    pay();
                    throw declined;
                }))
                .isSameAs(declined);
        assertThat(total()).isEqualTo(1);
    }
}
