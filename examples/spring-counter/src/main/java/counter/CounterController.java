package counter;

import holdfast.client.ClientClosedException;
import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.client.LockHeldException;
import holdfast.client.UnavailableException;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;

@RestController
class CounterController {
    private final Holdfast client;
    private final Counters counters;

    CounterController(Holdfast client, Counters counters) {
        this.client = client;
        this.counters = counters;
    }

    /** The lock is outside the transaction, so that waiting requests occupy no database connection. */
    @PostMapping("/counters/{name}")
    long increment(@PathVariable String name) {
        try (Lease lease = client.acquire("counters/" + name)) {
            return counters.increment(lease, name);
        }
    }

    /** Nothing was written, so the caller may try again. A lost lease gives no such promise, and stays a 500. */
    @ExceptionHandler({LockHeldException.class, UnavailableException.class, ClientClosedException.class})
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    String onBusy() {
        return "try again later";
    }
}
