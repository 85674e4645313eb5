package counter;

import holdfast.client.ClientClosedException;
import holdfast.client.LeaseLostException;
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
    private final Counters counters;

    CounterController(Counters counters) {
        this.counters = counters;
    }

    @PostMapping("/counters/{name}")
    long increment(@PathVariable String name) {
        return counters.increment(name);
    }

    /** Nothing was written, so the caller may try again. A failed commit gives no such promise, and stays a 500. */
    @ExceptionHandler({
        LockHeldException.class,
        LeaseLostException.class,
        UnavailableException.class,
        ClientClosedException.class
    })
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    String onBusy() {
        return "try again later";
    }
}
