package counter;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.mockito.ArgumentMatchers.any;
import static org.mockito.ArgumentMatchers.eq;
import static org.mockito.Mockito.mock;
import static org.mockito.Mockito.verifyNoInteractions;
import static org.mockito.Mockito.when;

import holdfast.client.Lease;
import holdfast.client.LockHeldException;
import holdfast.spring.FencedTransactions;
import java.util.Optional;
import java.util.function.Function;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.mockito.InjectMocks;
import org.mockito.Mock;
import org.mockito.junit.jupiter.MockitoExtension;

@ExtendWith(MockitoExtension.class)
class CountersWithMocksTest {
    @Mock
    FencedTransactions fenced;

    @Mock
    CounterRepository repository;

    @InjectMocks
    Counters counters;

    @Test
    void incrementsUnderTheCountersLock() {
        when(fenced.execute(eq("counters/visits"), any()))
                .thenAnswer(call -> call.<Function<Lease, ?>>getArgument(1).apply(mock(Lease.class)));
        when(repository.findById("visits")).thenReturn(Optional.of(new Counter("visits")));
        assertThat(counters.increment("visits")).isEqualTo(1);
    }

    @Test
    void touchesNothingWithoutTheLock() {
        when(fenced.execute(eq("counters/visits"), any())).thenThrow(new LockHeldException("busy"));
        assertThatThrownBy(() -> counters.increment("visits")).isInstanceOf(LockHeldException.class);
        verifyNoInteractions(repository);
    }
}
