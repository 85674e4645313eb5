package counter;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

@Entity
class Counter {
    @Id
    private String name;

    private long total;

    protected Counter() {}

    Counter(String name) {
        this.name = name;
    }

    long increment() {
        return ++total;
    }
}
