package holdfast.spring;

import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/** Finds the cron expressions that both Spring and the server accept, but for which they give different ticks. */
final class SpringCron {
    private static final int FIELDS = 6;
    private static final Pattern UNRESTRICTED = Pattern.compile("[*?]");
    /** Spring's weekdays go from Monday as 1 to Sunday as 7, while the server's begin with Sunday as 0. */
    private static final Pattern COUNTS_FROM_SUNDAY =
            Pattern.compile("(?i)(^|,)([*?]/|SUN/|0+-SUN|(SUN|0*7)-(SUN|0*7))");

    private SpringCron() {}

    /** Returns the difference and its remedy, or null. Spring has no expressions of five fields. */
    static @Nullable String findDifference(String expression) {
        String[] fields = expression.strip().split("\\s+", -1);
        if (fields.length != FIELDS) {
            return null;
        }
        String days = fields[3];
        String weekdays = fields[5];
        if (!UNRESTRICTED.matcher(days).matches()
                && !UNRESTRICTED.matcher(weekdays).matches()) {
            return "a day must match both day fields in Spring, but only one in Holdfast; set one of them to *,"
                    + " and write the first Monday of a month as MON#1";
        }
        if (COUNTS_FROM_SUNDAY.matcher(weekdays).find()) {
            return "the week of this step or range ends with Sunday in Spring, but begins with it in Holdfast;"
                    + " list the days, as in MON,WED,FRI";
        }
        return null;
    }
}
