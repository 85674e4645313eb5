package counter;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;

/** A service whose replicas increment counters without losing an update. */
@SpringBootApplication
public class CounterApplication {
    public static void main(String[] arguments) {
        SpringApplication.run(CounterApplication.class, arguments);
    }
}
