package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Lease;
import holdfast.client.LossCause;
import java.sql.Connection;
import java.util.List;
import java.util.function.Function;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.TransactionTemplate;

class JpaTransactionsTest extends JpaFixture {
    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aLockThatEndsDuringTheDeferredWritesPreventsTheCommit(boolean usesExecute) throws Exception {
        Connection blocker = own(context.getBean(DataSource.class).getConnection());
        blocker.setAutoCommit(false);
        own(blocker.createStatement()).execute("update tally set total = 100 where id = '" + name + "'");
        Function<Lease, Integer> work = lease -> {
            var _ = inThread(() -> {
                lease.awaitStop(PATIENCE);
                blocker.commit();
                return null;
            });
            return increment();
        };
        assertLost(
                LossCause.DEADLINE,
                usesExecute
                        ? () -> fenced.execute(doomed(), work)
                        : () -> template.execute(status -> work.apply(transactions.lockUntilCompletion(doomed()))));
        assertThat(total()).isEqualTo(100);
    }

    @Test
    void aDeferredWriteFailsWithSpringsException() {
        var duplicate = new Tally();
        duplicate.id = name;
        assertThatThrownBy(() -> template.executeWithoutResult(status -> {
                    transactions.lockUntilCompletion(name);
                    entities.persist(duplicate);
                }))
                .isInstanceOf(DataIntegrityViolationException.class);
    }

    @Test
    void aCaughtFenceRollsBackAnOuterJpaOrJdbcTransaction() {
        var source = context.getBean(DataSource.class);
        var plain = new TransactionTemplate(new DataSourceTransactionManager(source));
        var inner = new TransactionTemplate(new DataSourceTransactionManager(new DriverManagerDataSource(DATABASE)));
        Lease lease = client.acquire(name);
        lease.close();
        Runnable fence = () ->
                inner.executeWithoutResult(status -> transactions.on(source).fence(lease));
        for (var outer : List.of(template, plain)) {
            assertThatThrownBy(() -> outer.executeWithoutResult(status -> {
                        assertLost(LossCause.RELEASED, fence);
                        jdbc.update("update tally set total = 1 where id = ?", name);
                    }))
                    .isInstanceOf(UnexpectedRollbackException.class);
            assertThat(total()).isZero();
        }
    }
}
