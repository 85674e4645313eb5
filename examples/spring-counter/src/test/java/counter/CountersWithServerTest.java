package counter;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.UUID;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;

@SpringBootTest
class CountersWithServerTest {
    final String name = UUID.randomUUID().toString();

    @Autowired
    Counters counters;

    @Autowired
    CounterRepository repository;

    @Test
    void keepsConcurrentIncrements() {
        IntStream.range(0, 20).parallel().forEach(each -> counters.increment(name));
        assertThat(counters.increment(name)).isEqualTo(21);
    }

    @Test
    void theTableRefusesAWriteWithoutTheGuard() {
        assertThatThrownBy(() -> repository.save(new Counter(name))).hasStackTraceContaining("unguarded write");
    }
}
