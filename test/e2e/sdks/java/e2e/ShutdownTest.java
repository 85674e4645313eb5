package e2e;

import static org.assertj.core.api.Assertions.assertThat;

import holdfast.client.Holdfast;
import holdfast.client.Lease;
import holdfast.spring.HoldfastAutoConfiguration;
import jakarta.servlet.Filter;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.Lifecycle;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

@ExtendWith(OutputCaptureExtension.class)
class ShutdownTest extends Fixture {
    private final BlockingQueue<String> events = new LinkedBlockingQueue<>();
    private final ApplicationContextRunner bare =
            new ApplicationContextRunner().withConfiguration(AutoConfigurations.of(HoldfastAutoConfiguration.class));
    private final ApplicationContextRunner runner = bare.withBean(Holdfast.class, () -> client);

    @EnableAutoConfiguration
    static class Application {}

    @Test
    void holdersHearOfItAfterTheWebRequestsAndBeforeSpringWaitsForItsScheduler() throws Exception {
        var scheduler = new ThreadPoolTaskScheduler();
        Filter slowRequest = (request, response, chain) -> {
            try (Lease lease = client.acquire(name + "/request")) {
                events.add("request started");
                events.add("request was told: " + lease.awaitStop(Duration.ofSeconds(2)));
            }
            // Boot waits only for the filters and the servlet, so Tomcat could stop before it has sent the response.
            response.setContentLength(0);
            response.flushBuffer();
        };
        var context = own(new SpringApplicationBuilder(Application.class)
                .properties(
                        "server.address=127.0.0.1",
                        "server.port=0",
                        "spring.datasource.url=" + DATABASE,
                        "spring.lifecycle.timeout-per-shutdown-phase=1d",
                        "logging.level.root=warn")
                .initializers((GenericApplicationContext beans) -> {
                    beans.registerBean(Holdfast.class, () -> client);
                    beans.registerBean(Filter.class, () -> slowRequest);
                    beans.registerBean(ThreadPoolTaskScheduler.class, () -> scheduler);
                })
                .run());
        Runnable job = () -> {
            try (Lease lease = client.acquire(name)) {
                events.add("job started");
                events.add("job was told: " + lease.awaitStop(PATIENCE));
            }
            client.acquire(name).close();
            events.add("job locked again");
        };
        var _ = scheduler.schedule(job, Instant.now());
        assertThat(events.take()).isEqualTo("job started");
        var address = URI.create("http://127.0.0.1:" + context.getEnvironment().getProperty("local.server.port"));
        var response = HttpClient.newHttpClient()
                .sendAsync(HttpRequest.newBuilder(address).build(), BodyHandlers.discarding());
        assertThat(events.take()).isEqualTo("request started");
        context.close();
        assertThat(response.get().statusCode()).isEqualTo(200);
        assertThat(events).containsExactly("request was told: false", "job was told: true", "job locked again");
    }

    @Test
    void aPausedContextOrAClosingChildAnnouncesNothing() {
        runner.run(context -> {
            try (Lease lease = client.acquire(name)) {
                context.stop();
                context.start();
                bare.withParent(context).run(child -> assertThat(child).hasNotFailed());
                context.stop();
                // The round trip comes after any announcement.
                client.acquire(name + "/later").close();
                assertThat(lease.awaitStop(Duration.ZERO)).isFalse();
            }
        });
    }

    @Test
    void plainLifecyclesStopBeforeTheDrainAndRedisAndOtherBeansAfterIt(CapturedOutput output) {
        Lease kept = client.acquire(name + "/kept");
        var plain = new Lifecycle() {
            @Override
            public void start() {}

            @Override
            public void stop() {
                kept.close();
                client.acquire(name + "/last").close();
                events.add("lifecycle locked");
            }

            @Override
            public boolean isRunning() {
                return true;
            }
        };
        var redis = new LettuceConnectionFactory();
        runner.withBean(LettuceConnectionFactory.class, () -> redis)
                .withBean("plain", Lifecycle.class, () -> plain)
                .withBean("pool", DisposableBean.class, () -> () -> events.add("pool closed"))
                .run(context -> {
                    Lease lease = client.acquire(name);
                    var holder = inThread(() -> {
                        try (lease) {
                            eventually(() -> !events.isEmpty());
                            Thread.sleep(1_000);
                            return events.add("holder has Redis: " + redis.isRunning());
                        }
                    });
                    context.close();
                    holder.get();
                });
        assertThat(events).containsExactly("lifecycle locked", "holder has Redis: true", "pool closed");
        assertThat(output).doesNotContain("shutdown-grace");
    }

    @Test
    void aLeaseThatOutlastsTheGraceIsLogged(CapturedOutput output) {
        runner.withPropertyValues("holdfast.shutdown-grace=100ms").run(context -> client.acquire(name));
        assertThat(output).contains("still held after holdfast.shutdown-grace");
    }
}
