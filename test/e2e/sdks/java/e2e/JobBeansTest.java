package e2e;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.client.ScheduledJob;
import holdfast.spring.HoldfastAutoConfiguration;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

class JobBeansTest extends JobFixture {
    private static final String EACH_SECOND = "* * * * * *";

    private final ApplicationContextRunner runner = new ApplicationContextRunner()
            .withConfiguration(AutoConfigurations.of(HoldfastAutoConfiguration.class))
            .withPropertyValues("holdfast.server=" + SERVER);

    private ScheduledJob job(String cron, ScheduledJob.Work work) {
        return ScheduledJob.cron(name, cron, "UTC")
                .startingAfter("2020-01-01T00:00Z")
                .within(Duration.ofHours(2))
                .onError((error, tick) -> events.add(error.getClass().getSimpleName()))
                .runs(work);
    }

    private ApplicationContextRunner withJob(String cron) {
        return runner.withBean("first", ScheduledJob.class, () -> job(cron, (lease, tick) -> events.add("ran")));
    }

    @Test
    void aJobStartsWithTheContextAndStopsWhileThatIsPaused() throws Exception {
        withJob(EACH_SECOND).run(context -> {
            eventually(() -> events.contains("ran"));
            context.stop();
            eventually(() -> !hasThread());
            events.clear();
            context.start();
            eventually(() -> events.contains("ran"));
        });
        eventually(() -> !hasThread());
    }

    @Test
    void aJobDeclaresItsSchedule() {
        String request = "{\"name\":\"" + name + "\"}";
        withJob("@daily")
                .run(context -> eventually(
                        () -> post("ScheduleService/ListJobs", request).contains("@daily")));
    }

    @Test
    void aRunFinishesAndIsRecordedBeforeBeansAreDestroyed() throws Exception {
        var closing = new CountDownLatch(1);
        var job = owed().runs((lease, tick) -> {
            events.add("started");
            closing.await();
            events.add("finished with its lease: " + lease.isHeld());
        });
        runner.withBean(ScheduledJob.class, () -> job)
                .withBean("pool", DisposableBean.class, () -> () -> events.add("pool closed"))
                .run(context -> {
                    assertThat(events.take()).isEqualTo("started");
                    Lease witness = context.getBean(Holdfast.class).acquire(name + "/witness");
                    witness.onStop(() -> {
                        witness.close();
                        sleep(Duration.ofMillis(500));
                        closing.countDown();
                    });
                });
        assertThat(events).containsExactly("finished with its lease: true", "pool closed");
        assertThat(latestState()).isEqualTo("STATE_DONE");
    }

    @ParameterizedTest
    @ValueSource(strings = {"holdfast.jobs.enabled=false", "holdfast.enabled=false"})
    void aPropertyStartsNothing(String property) {
        withJob(EACH_SECOND).withPropertyValues(property).run(context -> {
            assertThat(context).hasNotFailed();
            assertThat(hasThread()).isFalse();
        });
    }

    @Test
    void aDisabledExpressionOrAMockedClientStartsNothing() {
        var mock = (Holdfast) Proxy.newProxyInstance(
                getClass().getClassLoader(),
                new Class<?>[] {Holdfast.class},
                (proxy, method, arguments) -> switch (method.getName()) {
                    case "hashCode" -> 0;
                    case "equals", "shutdown" -> true;
                    default -> null;
                });
        for (var each : new ApplicationContextRunner[] {
            withJob("-"), withJob(EACH_SECOND).withBean(Holdfast.class, () -> mock)
        }) {
            each.run(context -> {
                assertThat(context).hasNotFailed();
                assertThat(hasThread()).isFalse();
            });
        }
    }

    @ParameterizedTest
    @CsvSource({
        "0 0 3 1-7 * MON, MON#1",
        "0 0 3 * * */2, list the days",
        "0 0 3 1W * *, invalid schedule",
        "0 3 * * ? *, AWS"
    })
    void aBadExpressionFailsTheStartWithTheJobAndTheRemedy(String cron, String remedy) throws Exception {
        withJob(cron)
                .run(context -> assertThat(context).getFailure().rootCause().hasMessageContainingAll(name, remedy));
        eventually(() -> !hasThread());
    }

    @Test
    void springsOwnQuestionMarkWithANumberedWeekdayStarts() {
        withJob("0 0 3 ? * 2").run(context -> assertThat(context).hasNotFailed());
    }

    @Test
    void aDuplicateNameFailsTheStartBeforeAnyRun() {
        withJob(EACH_SECOND)
                .withBean("second", ScheduledJob.class, () -> job("@daily", (lease, tick) -> {}))
                .run(context ->
                        assertThat(context).getFailure().rootCause().hasMessageContainingAll(name, "first and second"));
        assertThat(events).isEmpty();
    }

    @Configuration(proxyBeanMethods = false)
    static class Groups {
        private final JobBeansTest test;

        Groups(JobBeansTest test) {
            this.test = test;
        }

        private ScheduledJob member(String label) {
            return ScheduledJob.cron(test.name + "/" + label, EACH_SECOND, "UTC")
                    .startingAfter("2020-01-01T00:00Z")
                    .within(Duration.ofHours(2))
                    .runs((lease, tick) -> test.events.add(label));
        }

        @Bean
        ScheduledJob single() {
            return member("single");
        }

        @Bean
        List<ScheduledJob> listed(ScheduledJob single) {
            return List.of(member("first"), member("second"), single);
        }

        @Bean
        Map<Integer, ScheduledJob> mapped() {
            return Map.of(1, member("mapped"));
        }

        @Bean
        ScheduledJob[] arrayed() {
            return new ScheduledJob[] {member("arrayed")};
        }

        @Bean
        List<String> unrelated() {
            return List.of("text");
        }
    }

    @Test
    void theJobsOfACollectionMapOrArrayRun() {
        var labels = List.of("single", "first", "second", "mapped", "arrayed");
        runner.withBean(JobBeansTest.class, () -> this)
                .withUserConfiguration(Groups.class)
                .run(context -> {
                    assertThat(context).hasNotFailed();
                    eventually(() -> events.containsAll(labels));
                });
    }

    @Test
    void aDuplicateNameInAGroupFailsTheStart() {
        withJob(EACH_SECOND)
                .withBean("group", ScheduledJob[].class, () -> new ScheduledJob[] {job("@daily", (lease, tick) -> {})})
                .run(context ->
                        assertThat(context).getFailure().rootCause().hasMessageContainingAll(name, "first and group"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"GMT+8", "GMT-03:00", "UTC+10", "+0100", "GMT+0"})
    void anOffsetAsTheZoneHasJavasMeaning(String zone) {
        var due = ZonedDateTime.now(ZoneId.of(zone)).minusMinutes(1).truncatedTo(ChronoUnit.MINUTES);
        var job = ScheduledJob.cron(name, "0 %d %d * * *".formatted(due.getMinute(), due.getHour()), zone)
                .startingAfter("2020-01-01T00:00Z")
                .within(Duration.ofDays(1))
                .runs((lease, tick) -> events.add(tick.toString()));
        runner.withBean(ScheduledJob.class, () -> job).run(context -> {
            assertThat(context).hasNotFailed();
            assertThat(events.take()).isEqualTo(due.toInstant().toString());
        });
    }

    @Test
    void anOutageOnlyDelaysTheJob() throws Exception {
        var relay = own(new Relay(SERVER));
        relay.isSilent = true;
        withJob(EACH_SECOND)
                .withPropertyValues("holdfast.server=" + relay.address())
                .run(context -> {
                    assertThat(context).hasNotFailed();
                    assertThat(events).containsOnly("UnavailableException");
                    relay.isSilent = false;
                    eventually(() -> events.contains("ran"));
                });
    }
}
