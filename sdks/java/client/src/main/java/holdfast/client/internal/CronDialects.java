package holdfast.client.internal;

import java.util.List;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** Refuses cron expressions that were written for Quartz or AWS, and that would have other ticks here. */
public final class CronDialects {
    /** Set by Boot. Spring's scheduler has the {@code ?} too, and numbers the weekdays as the server does. */
    public static volatile boolean isSpring;

    private static final List<String> WEEKDAYS = List.of("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT");
    private static final Pattern WEEKDAY_NUMBER = Pattern.compile("(?<![/#\\d])\\d");
    private static final Pattern UNTRANSLATABLE = Pattern.compile("[089/]|\\d\\d");

    private CronDialects() {}

    /** Leaves every other mistake to the server. */
    public static void check(String job, String expression) {
        List<String> fields = List.of(expression.strip().split("\\s+", -1));
        int count = fields.size();
        if (count != 5 && count != 6) {
            return;
        }
        String text = String.join(" ", fields);
        String keep = text.replace('?', '*');
        String reason;
        String other;
        if ((fields.subList(0, count - 3) + fields.get(count - 2)).contains("?")) {
            // The fields of AWS are minute, hour, day, month, weekday and year.
            boolean isAws = count == 6
                    && fields.get(5).equals("*")
                    && fields.get(2).equals("?") != fields.get(4).equals("?");
            reason = isAws ? "the first field is the second here, but the minute in AWS" : "a ? means every value here";
            other = isAws ? nameWeekdays(keep.substring(0, keep.lastIndexOf(' '))) : null;
        } else if (!isSpring
                && fields.get(count - 3).equals("?")
                && WEEKDAY_NUMBER.matcher(fields.get(count - 1)).find()) {
            reason = "the weekday 1 is Monday here, but Sunday in Quartz and AWS";
            other = nameWeekdays(keep);
        } else {
            return;
        }
        throw new IllegalArgumentException(
                "job %s: ambiguous cron expression: in \"%s\", %s. Write \"%s\" to keep these ticks%s"
                        .formatted(
                                job,
                                text,
                                reason,
                                keep,
                                other == null ? "" : ", or \"" + other + "\" for the other meaning"));
    }

    /** Reads the last field with Sunday as 1. Returns null if it has a step, or is not valid in that dialect. */
    private static @Nullable String nameWeekdays(String expression) {
        int start = expression.lastIndexOf(' ');
        String weekdays = expression.substring(start);
        if (UNTRANSLATABLE.matcher(weekdays).find()) {
            return null;
        }
        return expression.substring(0, start)
                + WEEKDAY_NUMBER.matcher(weekdays).replaceAll(day -> WEEKDAYS.get(Integer.parseInt(day.group()) - 1));
    }
}
