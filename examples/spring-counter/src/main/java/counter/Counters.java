package counter;

import holdfast.spring.FencedTransactions;
import org.springframework.stereotype.Service;

@Service
class Counters {
    private final FencedTransactions fenced;
    private final CounterRepository repository;

    Counters(FencedTransactions fenced, CounterRepository repository) {
        this.fenced = fenced;
        this.repository = repository;
    }

    long increment(String name) {
        return fenced.execute("counters/" + name, lease -> {
            Counter counter = repository.findById(name).orElseGet(() -> repository.save(new Counter(name)));
            return counter.increment();
        });
    }
}
