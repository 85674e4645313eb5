import static java.lang.System.Logger.Level.WARNING;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.locks.LockSupport;
import java.util.function.LongSupplier;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.LockServiceApi;
import org.openapitools.client.model.AcquireRequest;
import org.openapitools.client.model.ExtendRequest;
import org.openapitools.client.model.ReleaseRequest;

/** Runs work under Holdfast locks. Thread-safe. Copy this class beside the client of docs/guides/openapi.md. */
public final class Locks {
  /** Work under a lock. It must pass the fencing token to its resource, and stop when its thread is interrupted. */
  public interface Work { void run(long token) throws Exception; }

  /** What became of a tick on this replica. */
  public enum Tick { RAN, CLAIMED, OVERLAP, LATE }

  /** The lock was lost or revoked before the work ended. After a loss, another holder may have run too. */
  public static final class LostException extends Exception {
    private static final long serialVersionUID = 1;

    LostException(String name, Throwable cause) { super("lock lost: " + name, cause); }
  }

  /** How far the replicas' clocks may differ, and how late a tick may start. The SDKs have the same default. */
  private static final long TOLERANCE_MS = 20_000;
  private static final long TICK_WAIT_MS = 1_000;
  private static final long RETRY_MS = 200;
  private static final Set<Integer> TRANSIENT_STATUSES = Set.of(429, 502, 503, 504);

  private final LockServiceApi api;
  private final String clientName;
  private final long ttlMs;
  private final long callMs;

  /** Sets the client's read timeout. A crashed holder blocks its lock for the TTL, so 30 seconds suit most work. */
  public Locks(ApiClient client, String clientName, Duration ttl) {
    this.clientName = clientName;
    ttlMs = ttl.toMillis();
    if (ttlMs < 1_000) throw new IllegalArgumentException("TTL too short: give at least one second");
    // A call that hangs must leave time for another one before the lock expires.
    callMs = Math.min(ttlMs / 4, 10_000);
    api = new LockServiceApi(client.setReadTimeout(Duration.ofMillis(callMs)));
  }

  /** Runs the work on this thread under a lock. Throws an ApiException (409) if the lock is held after the wait. */
  public void withLock(String name, Duration wait, Work work) throws Exception {
    try (var lease = new Lease(name)) {
      lease.acquire(ttlMs, 0, wait.toMillis(), wait.toMillis());
      lease.run(work);
    }
  }

  /** Waits until a tick is due, and runs it on at most one replica. All replicas must pass the same scheduled time. */
  public Tick runTick(String job, Instant at, Work work) throws Exception {
    long dueMs = at.toEpochMilli();
    for (long nowMs = wallMs(); nowMs < dueMs; nowMs = wallMs()) Thread.sleep(Math.min(dueMs - nowMs, 1_000));
    long lastMs = dueMs + TOLERANCE_MS;
    if (wallMs() > lastMs) return Tick.LATE;
    var claimBegan = new Moment();
    try (var claim = new Lease(job + "/tick/" + dueMs)) {
      // The minimum hold outlasts the tick on the slowest clock. A replica whose TTL is too long claims nothing.
      long holdMs = 2 * TOLERANCE_MS + TOLERANCE_MS / 10;
      if (!claim.tryAcquire(Math.max(holdMs, ttlMs), holdMs, TICK_WAIT_MS, lastMs)) return Tick.CLAIMED;
    }
    // A delayed claim may have been granted after another replica's claim had ended.
    if (wallMs() > lastMs) return Tick.LATE;
    // An outage that delayed the claim may also have delayed the release of the previous run.
    long waitMs = claimBegan.ageMs() >= TICK_WAIT_MS ? TICK_WAIT_MS : 0;
    try (var lease = new Lease(job)) {
      if (!lease.tryAcquire(ttlMs, 0, waitMs, lastMs)) return Tick.OVERLAP;
      lease.run(work);
      return Tick.RAN;
    }
  }

  private static long wallMs() { return System.currentTimeMillis(); }

  private static boolean isTransient(ApiException error) {
    return error.getCause() instanceof IOException || TRANSIENT_STATUSES.contains(error.getCode());
  }

  /** Reads the reason of an error, because a lost lock and an invalid request both have the status 400. */
  private static boolean hasReason(ApiException error, String reason) {
    try {
      var body = new ObjectMapper().readTree(String.valueOf(error.getResponseBody()));
      return body.findValuesAsText("reason").contains(reason);
    } catch (JsonProcessingException fromProxy) {
      return false;
    }
  }

  /** A time on both clocks: the monotonic clock stops while the machine sleeps, and the wall clock can be set back. */
  private record Moment(long nanos, long millis) {
    Moment() { this(System.nanoTime(), wallMs()); }

    long ageMs() { return Math.max(NANOSECONDS.toMillis(System.nanoTime() - nanos), wallMs() - millis); }
  }

  /** One lock, from its first request to its release. */
  private final class Lease implements AutoCloseable {
    private final List<String> names;
    private final String key = UUID.randomUUID().toString();
    private final Thread worker = Thread.currentThread();
    private long token;
    private Moment sent;
    private long validMs;
    /** The work was told to stop, after a loss or a revocation. */
    private boolean isStopped;
    private volatile boolean isLost;
    private volatile boolean isFinished;
    /** The key holds another lease, from a late copy of its Acquire. A release would end that lease. */
    private volatile boolean isSuperseded;

    Lease(String name) { names = List.of(name); }

    /** Repeats the request for patienceMs. The unchanged key finds a grant whose answer was lost. */
    void acquire(long leaseMs, long holdMs, long waitMs, long patienceMs) throws ApiException, InterruptedException {
      var request = new AcquireRequest().names(names).key(key).clientName(clientName);
      request.ttlMs(Long.toString(leaseMs)).holdLeastMs(Long.toString(holdMs));
      // The server ends a waiting call before this deadline, and so before the read timeout.
      var deadline = Map.of("Connect-Timeout-Ms", Long.toString(callMs * 3 / 4));
      for (var began = new Moment(); ; ) {
        long waitedMs = Math.min(began.ageMs(), waitMs);
        request.waitedMs(Long.toString(waitedMs)).waitMs(Long.toString(waitMs - waitedMs));
        try {
          var now = new Moment();
          var grant = api.acquire(request, deadline);
          token = Long.parseLong(grant.getToken());
          setValidity(now, grant.getValidMs());
          return;
        } catch (ApiException error) {
          if (Thread.interrupted()) throw new InterruptedException("interrupted while waiting for " + names.get(0));
          if (!isTransient(error) || began.ageMs() > Math.max(waitMs, patienceMs) + callMs) throw error;
          if (!hasReason(error, "ASK_AGAIN")) Thread.sleep(RETRY_MS);
        }
      }
    }

    boolean tryAcquire(long leaseMs, long holdMs, long waitMs, long untilMs) throws ApiException, InterruptedException {
      try {
        acquire(leaseMs, holdMs, waitMs, untilMs - wallMs());
        return true;
      } catch (ApiException error) {
        if (hasReason(error, "HELD")) return false;
        throw error;
      }
    }

    void run(Work work) throws Exception {
      isLost = leftMs() <= 0;
      if (isLost) throw new LostException(names.get(0), null);
      // Two threads, so that an extension that hangs cannot delay the interrupt.
      repeat(() -> Math.max(leftMs() / 3, RETRY_MS), this::renew);
      repeat(() -> 20, this::interruptIfExpired);
      try {
        work.run(token);
      } catch (Exception error) {
        finish(error);
        throw error;
      }
      finish(null);
    }

    private void repeat(LongSupplier pauseMs, Runnable step) {
      var thread = new Thread(() -> {
        while (!isFinished) {
          LockSupport.parkNanos(pauseMs.getAsLong() * 1_000_000);
          if (!isFinished) step.run();
        }
      }, "holdfast " + names.get(0));
      thread.setDaemon(true);
      thread.start();
    }

    /** After a failure the lock stays valid for the time that is left, unless the server says that it is lost. */
    private void renew() {
      try {
        var now = new Moment();
        var extension = api.extend(new ExtendRequest().names(names).key(key));
        isSuperseded |= extension.getToken() != null && Long.parseLong(extension.getToken()) != token;
        if (isSuperseded) lose();
        else setValidity(now, extension.getValidMs());
        if (Boolean.TRUE.equals(extension.getRevokeRequested())) stopWork();
      } catch (ApiException error) {
        if (hasReason(error, "LEASE_LOST")) lose();
      }
    }

    /** Validity counts from the moment a request was sent. A response omits a validity of 0. */
    private synchronized void setValidity(Moment requestSent, String milliseconds) {
      sent = requestSent;
      validMs = milliseconds == null ? 0 : Long.parseLong(milliseconds);
    }

    /** Keeps a tenth of the TTL in reserve, in which the interrupted work can stop. */
    private synchronized long leftMs() { return validMs - ttlMs / 10 - sent.ageMs(); }

    private synchronized void interruptIfExpired() {
      if (leftMs() <= 0) lose();
    }

    private synchronized void lose() {
      if (!isFinished) isLost = true;
      stopWork();
    }

    private synchronized void stopWork() {
      if (isFinished || isStopped) return;
      isStopped = true;
      worker.interrupt();
    }

    /** Ends the extensions. Clears its own interrupt, which would otherwise hit the thread's next task. */
    private synchronized void finish(Exception failure) throws LostException {
      interruptIfExpired();
      isFinished = true;
      if (!isStopped) return;
      Thread.interrupted();
      throw new LostException(names.get(0), failure);
    }

    /** Releases the key, also after a failed request, which may have been granted. A lock that stays held expires. */
    @Override
    public void close() {
      synchronized (this) { isFinished = true; }
      if (isSuperseded) return;
      // Without this field, the servers would count a loss as a release.
      var request = new ReleaseRequest().names(names).key(key).lost(isLost ? Boolean.TRUE : null);
      // The generated client sends nothing on an interrupted thread.
      boolean wasInterrupted = false;
      for (int attempt = 1; attempt <= 3; attempt++) {
        wasInterrupted |= Thread.interrupted();
        try {
          api.release(request);
          break;
        } catch (ApiException error) {
          // Servers before 0.11.0 refuse the field.
          if (error.getCode() == 400) request.lost(null);
          if (attempt == 3) System.getLogger("holdfast").log(WARNING, "lock not released: " + names, error);
        }
      }
      if (wasInterrupted) worker.interrupt();
    }
  }
}
