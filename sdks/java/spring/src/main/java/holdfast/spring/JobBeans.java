package holdfast.spring;

import holdfast.client.Holdfast;
import holdfast.client.Schedule;
import holdfast.client.ScheduledJob;
import holdfast.client.internal.CronDialects;
import holdfast.client.internal.ScheduleControl;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.context.ApplicationContext;
import org.springframework.context.SmartLifecycle;
import org.springframework.core.ParameterizedTypeReference;
import org.springframework.core.ResolvableType;
import org.springframework.scheduling.annotation.Scheduled;

/**
 * Schedules the context's {@link ScheduledJob} beans while it is running, and the jobs of beans that are a collection,
 * map or array of them. It only closes the schedules, when holders hear of a shutdown. {@link ClientDrain} waits for
 * their runs and records.
 */
final class JobBeans implements SmartLifecycle {
    private static final Log LOG = LogFactory.getLog(JobBeans.class);
    /** How long the start waits for the server to check all jobs. */
    private static final Duration START_LIMIT = Duration.ofSeconds(10);

    private static final List<ResolvableType> GROUP_TYPES = List.of(
            ResolvableType.forClassWithGenerics(Collection.class, ScheduledJob.class),
            ResolvableType.forType(new ParameterizedTypeReference<Map<?, ScheduledJob>>() {}),
            ResolvableType.forClass(ScheduledJob[].class));

    private final ApplicationContext context;
    private final boolean isEnabled;
    private final Map<String, Schedule> schedules = new LinkedHashMap<>();

    JobBeans(ApplicationContext context, boolean isEnabled) {
        this.context = context;
        this.isEnabled = isEnabled;
    }

    @Override
    public synchronized void start() {
        try {
            for (ScheduledJob job : isEnabled ? findJobs() : List.<ScheduledJob>of()) {
                // A mocked client returns null, and so adds no entry.
                schedules.computeIfAbsent(
                        job.name(), name -> context.getBean(Holdfast.class).schedule(job));
            }
            awaitStarts();
        } catch (RuntimeException | Error failure) {
            stop();
            throw failure;
        }
    }

    /** Checks all jobs before any of them starts. */
    private List<ScheduledJob> findJobs() {
        Map<ScheduledJob, String> beans = findBeans();
        beans.keySet().removeIf(job -> job.cronExpression().orElse("").equals(Scheduled.CRON_DISABLED));
        var owners = new HashMap<String, String>();
        beans.forEach((job, bean) -> {
            String other = owners.put(job.name(), bean);
            if (other != null) {
                throw new IllegalStateException(
                        "duplicate job %s: the beans %s and %s have a job of that name; give each job its own"
                                .formatted(job.name(), other, bean));
            }
            String expression = job.cronExpression().orElse("");
            CronDialects.check(job.name(), expression);
            String difference = SpringCron.findDifference(expression);
            if (difference != null) {
                throw new IllegalArgumentException(
                        "invalid cron of the job %s: in \"%s\", %s".formatted(job.name(), expression, difference));
            }
        });
        return List.copyOf(beans.keySet());
    }

    /** Returns each job with the name of its bean. A job that several beans share counts once. */
    private Map<ScheduledJob, String> findBeans() {
        var beans = new LinkedHashMap<ScheduledJob, String>();
        context.getBeansOfType(ScheduledJob.class).forEach((bean, job) -> beans.putIfAbsent(job, bean));
        for (ResolvableType type : GROUP_TYPES) {
            for (String bean : context.getBeanNamesForType(type, true, false)) {
                for (Object member : membersOf(context.getBean(bean))) {
                    if (member instanceof ScheduledJob job) {
                        beans.putIfAbsent(job, bean);
                    }
                }
            }
        }
        return beans;
    }

    private static Collection<?> membersOf(Object group) {
        return switch (group) {
            case Collection<?> collection -> collection;
            case Map<?, ?> map -> map.values();
            case Object[] array -> Arrays.asList(array);
            // The bean's method has returned null.
            default -> List.of();
        };
    }

    synchronized List<ScheduleControl> controls() {
        return schedules.values().stream()
                .filter(ScheduleControl.class::isInstance)
                .map(ScheduleControl.class::cast)
                .toList();
    }

    private void awaitStarts() {
        long end = System.nanoTime() + START_LIMIT.toNanos();
        List<String> unchecked = schedules.entrySet().stream()
                .filter(entry -> !entry.getValue().awaitStart(Duration.ofNanos(Math.max(0, end - System.nanoTime()))))
                .map(Map.Entry::getKey)
                .toList();
        if (!unchecked.isEmpty()) {
            LOG.warn("jobs not checked: " + String.join(", ", unchecked) + " will start when a server answers");
        }
    }

    @Override
    public synchronized void stop() {
        schedules.values().forEach(Schedule::close);
        schedules.clear();
    }

    @Override
    public synchronized boolean isRunning() {
        return !schedules.isEmpty();
    }

    @Override
    public int getPhase() {
        return ShutdownStep.ANNOUNCE;
    }
}
