package counter;

import org.springframework.data.repository.CrudRepository;

interface CounterRepository extends CrudRepository<Counter, String> {}
