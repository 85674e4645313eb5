package e2e;

import static org.assertj.core.api.Assertions.assertThat;

import java.time.Instant;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.springframework.scheduling.support.CronExpression;

/** Compares the server's ticks with those of Spring's scheduler. The variable PROPERTY_SEED selects other expressions. */
class SpringCronTest extends JobFixture {
    private static final int EXPRESSIONS = 1_500;
    private static final List<String> WEEKDAYS = List.of("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT", "sun");
    private static final List<String> MONTHS = List.of("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC".split(" "));
    private static final List<String> MACROS =
            List.of("@yearly @annually @monthly @weekly @daily @midnight @hourly".split(" "));

    private final long seed = Long.parseLong(System.getenv().getOrDefault("PROPERTY_SEED", "1"));
    private final Random random = new Random(seed);

    private String pick(String... choices) {
        return choices[random.nextInt(choices.length)];
    }

    private String value(int min, int max, List<String> names) {
        int value = random.nextInt(min, max + 1);
        return names.isEmpty() || random.nextBoolean() ? Integer.toString(value) : names.get(value - min);
    }

    private String field(int min, int max, List<String> names, String... special) {
        return Stream.generate(() -> {
                    String first = value(min, max, names);
                    String range = first + "-" + value(min, max, names);
                    String step = "/" + random.nextInt(1, max + 2);
                    return random.nextInt(4) == 0 && special.length > 0
                            ? pick(special).replace("x", first)
                            : pick(first, first, range, range + step, first + step, "*" + step, "*");
                })
                .limit(random.nextInt(4) == 0 ? 2 : 1)
                .collect(Collectors.joining(","));
    }

    private String expression() {
        String time = pick(
                "0 0 3",
                "0 0 3",
                field(0, 59, List.of()) + " " + field(0, 59, List.of()) + " " + field(0, 23, List.of()));
        String days = field(1, 31, List.of(), "L", "L-3", "xW", "LW", "?");
        String weekdays = field(0, 7, WEEKDAYS, "xL", "x#1", "x#2", "x#5", "L", "?");
        String months = " " + pick("*", field(1, 12, MONTHS)) + " ";
        String any = pick("*", "?");
        return time + " "
                + pick(days + months + any, any + months + weekdays, any + months + weekdays, days + months + weekdays);
    }

    private static boolean isRefusedByTheModule(String expression) throws ReflectiveOperationException {
        var check = Class.forName("holdfast.spring.SpringCron").getDeclaredMethod("findDifference", String.class);
        check.setAccessible(true);
        return check.invoke(null, expression) != null;
    }

    /** Returns none if the server refuses the expression. */
    private static List<Long> ticksAtServer(String expression, long at) throws Exception {
        String request = "{\"cron\":\"%s\",\"timeZone\":\"UTC\",\"atMs\":\"%d\"}".formatted(expression, at);
        String response = post("ScheduleService/GetTicks", request);
        assertThat(response).containsAnyOf("ticksMs", "invalid schedule");
        return Pattern.compile("(?<=\")\\d{13}(?=\")")
                .matcher(response)
                .results()
                .map(MatchResult::group)
                .map(Long::valueOf)
                .toList();
    }

    /** Follows the server for several answers, so that a weekly expression is compared over more than a week. */
    private static String findDifference(String expression, long from) throws Exception {
        var spring = CronExpression.parse(expression);
        long at = from;
        for (int answer = 0; answer < 4; answer++) {
            for (long tick : ticksAtServer(expression, at).stream().skip(1).toList()) {
                ZonedDateTime next = spring.next(Instant.ofEpochMilli(at).atZone(ZoneOffset.UTC));
                // Spring ends its search for a rare date, and then stops the job.
                if (next != null && next.toInstant().toEpochMilli() != tick) {
                    return "%s: %s here, but %s in Spring".formatted(expression, Instant.ofEpochMilli(tick), next);
                }
                at = tick;
            }
        }
        return at == from ? "refused" : "";
    }

    @Test
    void everyExpressionThatStartsHasTheTicksThatSpringGives() throws Exception {
        var differences = new ArrayList<String>();
        int equal = 0;
        var expressions = new ArrayList<>(MACROS);
        Stream.generate(this::expression).limit(EXPRESSIONS).forEach(expressions::add);
        // Sunday has three spellings and two numbers, which few random expressions combine.
        for (String first : List.of("0", "7", "SUN", "1", "SAT")) {
            for (String rest : List.of("", "-0", "-7", "-SUN", "-WED")) {
                Stream.of("", "/1", "/2", "/7", "L", "#1")
                        .forEach(end -> expressions.add("0 0 3 * * " + first + rest + end));
            }
        }
        for (String expression : expressions) {
            if (CronExpression.isValidExpression(expression) && !isRefusedByTheModule(expression)) {
                String difference =
                        findDifference(expression, 1_800_000_000_000L + random.nextInt(100_000_000) * 1_000L);
                if (difference.isEmpty()) {
                    equal++;
                } else if (!difference.equals("refused")) {
                    differences.add(difference);
                }
            }
        }
        assertThat(differences).as("with PROPERTY_SEED=" + seed).isEmpty();
        assertThat(equal).isGreaterThan(EXPRESSIONS / 5);
    }

    @Test
    void theExpressionsThatTheModuleRefusesDiffer() throws Exception {
        for (String expression : List.of("0 0 3 1-7 * MON", "0 0 3 * * */2", "0 0 3 * * SUN/2", "0 0 3 * * 0-SUN")) {
            assertThat(isRefusedByTheModule(expression)).isTrue();
            assertThat(findDifference(expression, 1_800_000_000_000L)).contains("in Spring");
        }
    }
}
