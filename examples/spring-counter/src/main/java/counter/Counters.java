package counter;

import holdfast.client.Lease;
import holdfast.spring.HoldfastTransactions;
import jakarta.persistence.EntityManager;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

@Service
class Counters {
    private final HoldfastTransactions transactions;
    private final EntityManager entities;

    Counters(HoldfastTransactions transactions, EntityManager entities) {
        this.transactions = transactions;
        this.entities = entities;
    }

    @Transactional
    public long increment(Lease lease, String name) {
        transactions.fence(lease); // before anything is loaded
        Counter counter = entities.find(Counter.class, name);
        if (counter == null) {
            counter = new Counter(name);
            entities.persist(counter);
        }
        return counter.increment();
    }
}
