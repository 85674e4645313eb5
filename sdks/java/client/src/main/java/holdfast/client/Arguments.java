package holdfast.client;

import static holdfast.client.internal.session.Moment.MILLISECOND;
import static holdfast.client.internal.session.Moment.NEVER;
import static java.util.Objects.requireNonNull;

import holdfast.client.internal.session.Moment;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;

/** Checks of arguments, whose errors name the argument. */
final class Arguments {
    private static final Duration LONGEST = Duration.ofNanos(NEVER);

    private Arguments() {}

    static void require(boolean isValid, String argument, String remedy) {
        if (!isValid) {
            throw new IllegalArgumentException("invalid " + argument + ": " + remedy);
        }
    }

    static String text(String argument, String text) {
        requireNonNull(text, argument).codePoints().map(Character::getType).forEach(type -> {
            // Encoding would turn an unpaired surrogate into "?", and so two names into one.
            require(type != Character.SURROGATE, argument, "it has an unpaired surrogate");
            require(type != Character.CONTROL, argument, "it has a control character");
        });
        return text;
    }

    static String name(String argument, String name) {
        require(!text(argument, name).isEmpty(), argument, "it is empty");
        return name;
    }

    static List<String> names(String... names) {
        require(requireNonNull(names, "names").length > 0, "names", "give at least one");
        return Arrays.stream(names).map(name -> text("name", name)).distinct().toList();
    }

    /** Returns the nanoseconds of a wait, which may be zero or endless. */
    static long waitNanos(String argument, Duration wait) {
        require(!requireNonNull(wait, argument).isNegative(), argument, "it is negative");
        return wait.compareTo(LONGEST) > 0 ? NEVER : wait.toNanos();
    }

    static long positiveMillis(String argument, Duration duration) {
        long nanos = waitNanos(argument, duration);
        require(nanos >= MILLISECOND, argument, "give at least a millisecond");
        return Moment.toMillis(nanos);
    }
}
