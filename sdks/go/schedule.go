package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"sort"
	"strings"
	"time"

	"holdfast/internal/unary"
)

const (
	minJobInterval = 100 * time.Millisecond
	maxJobInterval = 366 * 24 * time.Hour
	// A schedule asks for new ticks halfway through its list, and at least this often, because zone data can change.
	ticksRefresh   = time.Hour
	prepareTimeout = 5 * time.Second
	prepareRetry   = time.Second
	// A restart, or one old server among new ones, passes within this time and is not reported.
	failureGrace          = 3 * time.Second
	failureReportInterval = time.Minute
)

// Job says when Schedule runs its function. Set either Cron and TimeZone, or Every.
type Job struct {
	// Cron has five fields, or six with the seconds first, such as "0 3 * * *". The server computes its ticks.
	Cron string
	// TimeZone is the IANA name of the zone in which Cron is read, such as "Europe/Berlin" or "UTC".
	TimeZone string
	// Every gives a tick at each multiple of this interval since 1970. It is from 100 milliseconds to 366 days.
	Every time.Duration
	// Tolerance and CatchUp are those of Tick.
	Tolerance time.Duration
	CatchUp   *CatchUp
	// OnError gets every error after the start, with its tick or else the zero time. By default, errors are logged.
	OnError func(err error, at time.Time)
}

// Schedule runs each tick of a job on at most one of the replicas that make this call, as RunScheduled does. A tick is
// dropped when the next is due. An invalid job fails the call; later errors, and panics of run, go to Job.OnError.
//
// Schedule returns nil when the client has closed, and the context's error as soon as that ends. The context stops
// further ticks, but a run continues until Close, or until the deadline of Shutdown.
func (c *Client) Schedule(
	ctx context.Context, name string, job Job, run func(lease *Lease, at time.Time) error, options ...Option,
) error {
	// The rules are those of docs/internals/jobs.md, which all clients share.
	if err := job.check(); err != nil {
		return err
	}
	tick := Tick{At: c.wallTime(), Tolerance: job.Tolerance, CatchUp: job.CatchUp}
	template, err := c.newTickCall(name, tick, run, options)
	if err != nil {
		return err
	}
	template.run = func(lease *Lease, at time.Time) error { return recovered(func() error { return run(lease, at) }) }
	template.outlivesContext = true
	// Shutdown waits until the last run's error has been reported.
	if _, err := c.beginWork(context.Background()); err != nil {
		return err
	}
	var failure error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer c.endWork()
		ctx, cancel := until(ctx, c.draining)
		defer cancel()
		failure = (&schedule{Client: c, Job: job, template: *template}).loop(ctx)
	}()
	select {
	case <-ended:
		if failure != nil {
			return failure
		}
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (j Job) check() error {
	switch {
	case (j.Cron == "") == (j.Every == 0):
		return newError(ErrRefused, "invalid job: set either Cron or Every")
	case (j.Cron == "") != (j.TimeZone == ""):
		return newError(ErrRefused, `invalid job: Cron needs a TimeZone, such as "UTC", and Every takes none`)
	case j.Cron == "" && (j.Every < minJobInterval || j.Every > maxJobInterval || j.Every%time.Millisecond != 0):
		return newError(ErrRefused, "invalid interval %v: give whole milliseconds, from 100ms to 366 days", j.Every)
	}
	return checkText(j.Cron, j.TimeZone)
}

// schedule is one call of Schedule. It has started once a server has judged the job, and from then on no error ends it.
type schedule struct {
	*Client
	Job
	// template has what the calls for all ticks share.
	template tickCall
	// ticks is the server's latest list, which stays in use through an outage. It is replaced at askAt.
	ticks      []time.Time
	askAt      time.Time
	hasStarted bool
}

func (s *schedule) loop(ctx context.Context) error {
	var handled time.Time
	// While tries fail, reportAt is when to report that, by the monotonic clock. Otherwise it is 0.
	var reportAt time.Duration
	for !s.isStopping(ctx) {
		now := s.now()
		at, next := s.around(s.wallTime())
		if s.hasStarted && at.After(handled) {
			handled = at
			s.runTick(ctx, at, next)
			continue
		}
		if !s.hasStarted || s.Cron != "" && (at.IsZero() || !s.wallTime().Before(s.askAt)) {
			err := s.prepare(ctx)
			switch {
			case err == nil || s.isStopping(ctx):
				reportAt = 0
				continue
			case !s.hasStarted && isInvalid(err):
				return err
			case reportAt == 0:
				reportAt = now.Monotonic + failureGrace
			}
			if s.askAt = s.wallTime().Add(prepareRetry); s.now().Monotonic >= reportAt {
				reportAt = s.now().Monotonic + failureReportInterval
				s.report(err, time.Time{})
			}
		}
		// Short sleeps follow the wall clock, which can be set meanwhile.
		if s.hasStarted && !next.IsZero() {
			sleep(ctx, shorter(prepareRetry, next.Sub(s.wallTime())))
		} else {
			sleep(ctx, prepareRetry)
		}
	}
	return nil
}

func (s *schedule) isStopping(ctx context.Context) bool {
	return ctx.Err() != nil || s.draining.Err() != nil
}

// around returns the latest tick that is due and the one after it, or zero times if they are not known.
func (s *schedule) around(now time.Time) (at, next time.Time) {
	if s.Every > 0 {
		at = Tick{Every: s.Every}.latest(now).At
		return at, at.Add(s.Every)
	}
	if i := sort.Search(len(s.ticks), func(i int) bool { return s.ticks[i].After(now) }); 0 < i && i < len(s.ticks) {
		return s.ticks[i-1], s.ticks[i]
	}
	return at, next
}

// prepare makes one try to get the ticks of a cron expression and, before the start, to have the job checked.
func (s *schedule) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	now := s.wallTime()
	if s.Cron != "" {
		ticks, err := s.getTicks(ctx, now)
		if err != nil {
			return err
		}
		s.ticks, s.askAt = ticks, now.Add(shorter(ticksRefresh, ticks[len(ticks)/2].Sub(now)))
	}
	if s.hasStarted {
		return nil
	}
	latest := s.template
	latest.tick.At, _ = s.around(now)
	if err := latest.checkJob(ctx); errors.Is(err, ErrRefused) && !isInvalid(err) {
		// Permissions can be reloaded before the tick is due.
		s.report(s.explainDenial(err), time.Time{})
	} else if err != nil {
		return err
	}
	s.hasStarted = true
	return nil
}

// getTicks asks one server for the latest tick up to now, and those that follow.
func (s *schedule) getTicks(ctx context.Context, now time.Time) ([]time.Time, error) {
	var response struct{ TicksMs []json.Number }
	request := map[string]string{"cron": s.Cron, "timeZone": s.TimeZone, "atMs": fmt.Sprint(now.UnixMilli())}
	get := unary.Call{Service: "ScheduleService", Method: "GetTicks", Response: &response}
	get.Request = func() any { return request }
	if failure := s.transport.TryOnce(ctx, get); failure != nil && failure.IsUnimplemented() {
		err := newError(ErrRefused, "server too old: it cannot compute the ticks of a cron expression; "+
			"upgrade it to 0.9.0 or later (%v)", failure)
		err.Reason = "UNKNOWN_FRAME"
		return nil, err
	} else if failure != nil {
		return nil, errorFrom(failure)
	}
	ticks := make([]time.Time, len(response.TicksMs))
	for i, number := range response.TicksMs {
		ms, _ := number.Int64()
		ticks[i] = time.UnixMilli(ms)
	}
	if len(ticks) < 2 || ticks[0].After(now) || !ticks[1].After(now) || !ticks[len(ticks)/2].After(now) {
		return nil, newError(ErrUnavailable, "the response has no ticks around the present")
	}
	return ticks, nil
}

// checkJob finds what will make the job fail when its tick is due.
func (t *tickCall) checkJob(ctx context.Context) error {
	err := t.checkTerms(ctx, t.runTerms)
	if err == nil && !t.tick.isRecorded() {
		err = t.explainTolerance(t.checkTerms(ctx, terms{ttl: t.tickLockTTL()}))
	}
	if err == nil && t.tick.CatchUp != nil {
		err = t.checkRecords(ctx)
	}
	return err
}

func (s *schedule) runTick(ctx context.Context, at, next time.Time) {
	t := s.template
	t.tick.At, t.next = at, next
	var outcome TickOutcome
	var err error
	if t.tick.isRecorded() {
		outcome, err = t.owed(t.tick).await(ctx)
	} else if !t.isLate() {
		if err = missed(ctx, t.checkTerms(ctx, t.runTerms)); err == nil && ctx.Err() == nil {
			outcome, err = t.claimAndRun(uncancelled{ctx})
		}
	}
	switch {
	case outcome == TickOverlap:
		s.warn("tick skipped: the previous run of %s is still going", t.name)
	case err == nil:
	case outcome == TickRan:
		s.report(err, at)
	case !errors.Is(err, ErrClosed) && !errors.Is(err, ctx.Err()):
		s.report(s.explainDenial(err), at)
	}
}

func (s *schedule) report(err error, at time.Time) {
	name := s.template.name
	switch {
	case s.OnError != nil:
		if failure := recovered(func() error { s.OnError(err, at); return nil }); failure != nil {
			s.warn("error handler failed: %s: %v: %v", name, err, failure)
		}
	case at.IsZero():
		s.warn("job cannot run: %s: %v", name, err)
	default:
		s.warn("tick failed: %s at %s: %v", name, at.UTC().Format(time.RFC3339Nano), err)
	}
}

var permissionEscaper = strings.NewReplacer("%", "%25", " ", "%20", "#", "%23", "*", "%2A")

// explainDenial adds the permissions that the job needs to a denial.
func (s *schedule) explainDenial(err error) error {
	if denial := (*Error)(nil); !errors.As(err, &denial) || denial.Reason != "NOT_PERMITTED" {
		return err
	}
	namespace := strings.ReplaceAll(permissionEscaper.Replace(s.namespace), "/", "%2F")
	if namespace == "" {
		namespace = "default"
	}
	line, name := "\n<identity> acquire "+namespace+"/", permissionEscaper.Replace(s.template.name)
	lines := line + name + line + name + "/tick/*"
	if s.CatchUp != nil {
		keyName := permissionEscaper.Replace(jobNameEscaper.Replace(s.template.name))
		lines += line + "intent:holdfast-job/" + keyName + "@*"
	}
	return fmt.Errorf("%w\nThe job needs these lines in the server's permissions file:%s", err, lines)
}

// isInvalid recognizes a mistake in a job's options, or in the client's configuration.
func isInvalid(err error) bool {
	var refusal *Error
	return errors.As(err, &refusal) && refusal.kind == ErrRefused &&
		(refusal.Reason == "" || refusal.Reason == "FIELD_INVALID" || refusal.Reason == "INTENTS_NOT_KEPT")
}

// recovered turns a panic of the application's function into an error.
func recovered(call func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v\n%s", value, debug.Stack())
		}
	}()
	return call()
}
