package holdfast

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"time"
)

const (
	minJobInterval = 100 * time.Millisecond
	maxJobInterval = 366 * 24 * time.Hour
	prepareTimeout = 5 * time.Second
	prepareRetry   = time.Second
	// A restart, or a proxy that briefly lacks a route, passes within this time and is not reported.
	failureGrace          = 3 * time.Second
	failureReportInterval = time.Minute
)

// Job says when Schedule runs its function. Set either Cron and TimeZone, or Every.
type Job struct {
	// Cron has five fields, or six with the seconds first, such as "0 3 * * *", or is a name such as "@daily".
	Cron string
	// TimeZone is the IANA name of the zone in which Cron is read, such as "Europe/Berlin" or "UTC".
	TimeZone string
	// Every gives a tick at each multiple of this interval since 1970. It is from 100 milliseconds to 366 days.
	Every time.Duration
	// Tolerance is that of Tick.
	Tolerance time.Duration
	// CatchUp is that of Tick. With Cron, or an Every of an hour or more, it is required, and may be NoCatchUp.
	CatchUp *CatchUp
	// OnError gets every error, with its tick or else the zero time. By default, errors are logged.
	OnError func(err error, at time.Time)
}

// Schedule runs each tick of a job on at most one of the replicas that make this call, as RunScheduled does. A tick is
// dropped when the next is due. All errors, and panics of run, go to Job.OnError. An invalid job also fails the call.
//
// Schedule returns nil when the client has closed, and the context's error as soon as that ends. The context stops
// further ticks, but a run continues until Close, or until the deadline of Shutdown. If the run then returns an error,
// its outcome is unknown. So is that of a run which returns nil after it has found its lease revoked.
func (c *Client) Schedule(
	ctx context.Context, name string, job Job, run func(lease *Lease, at time.Time) error, options ...Option,
) error {
	// The rules are those of client/src/jobs/README.md, which all clients share.
	s := &schedule{Client: c, Job: job, template: tickCall{name: name}}
	if err := job.check(); err != nil {
		return s.fail(err)
	}
	tick := Tick{At: c.wallTime(), Tolerance: job.Tolerance, CatchUp: job.CatchUp}
	template, err := c.newTickCall(name, tick, run, options)
	if err != nil {
		return s.fail(err)
	}
	template.scheduling, s.CatchUp = ctx, template.tick.CatchUp
	s.template, s.times = *template, c.jobs.timesOf(timesKey{job.Cron, job.TimeZone, job.Every})
	s.skipped = &skippedTicks{template: template, times: s.times}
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
		failure = s.loop(ctx)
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
	case j.CatchUp == nil && (j.Cron != "" || j.Every >= longInterval):
		return newError(ErrRefused, catchUpChoice)
	}
	if err := checkText(j.Cron, j.TimeZone); err != nil {
		return err
	}
	return checkCron(j.Cron)
}

// schedule is one call of Schedule. It has started once a server has judged the job, and from then on no error ends it.
type schedule struct {
	*Client
	Job
	// template has what the calls for all ticks share.
	template tickCall
	times    *tickTimes
	skipped  *skippedTicks
	// retryAt is when to ask again for a list that is stale, but still has ticks.
	retryAt    time.Time
	hasStarted bool
}

func (s *schedule) loop(ctx context.Context) error {
	var handled time.Time
	var isBehind bool
	var watching sync.WaitGroup
	defer watching.Wait()
	// While tries fail, reportAt is when to report that, by the monotonic clock. Otherwise it is 0.
	var reportAt time.Duration
	for !s.isStopping(ctx) {
		now := s.now()
		at, next := s.times.around(s.wallTime())
		if !at.IsZero() && at.Before(handled) && !isBehind {
			isBehind = true
			s.warn("tick skipped: the clock was set back, so %s has no tick here until after %s",
				s.template.name, handled.UTC().Format(time.RFC3339Nano))
		}
		if s.hasStarted && at.After(handled) {
			if handled.IsZero() {
				// A tick from before the start is never reviewed.
				watching.Go(func() { s.skipped.watch(ctx, next) })
				if s.CatchUp != nil {
					go s.keepDeclared(ctx, s.template.name, s.Job, sleep)
				}
			}
			handled, isBehind = at, false
			s.runTick(ctx, at, next)
			continue
		}
		if !s.hasStarted || at.IsZero() || s.times.isStale(s.wallTime()) && !s.wallTime().Before(s.retryAt) {
			err := s.prepare(ctx)
			switch {
			case err == nil || s.isStopping(ctx):
				reportAt = 0
				continue
			case !s.hasStarted && isInvalid(err):
				return s.fail(err)
			case reportAt == 0:
				reportAt = now.Monotonic + failureGrace
			}
			if s.retryAt = s.wallTime().Add(prepareRetry); s.now().Monotonic >= reportAt {
				reportAt = s.now().Monotonic + failureReportInterval
				s.report(err, time.Time{})
			}
		}
		// Short sleeps follow the wall clock, which can be set meanwhile.
		if s.hasStarted && !next.IsZero() {
			sleep(ctx, min(prepareRetry, next.Sub(s.wallTime())))
		} else {
			sleep(ctx, prepareRetry)
		}
	}
	return nil
}

func (s *schedule) isStopping(ctx context.Context) bool {
	return ctx.Err() != nil || s.draining.Err() != nil
}

// prepare makes one try to get the ticks of a cron expression and, before the start, to have the job checked.
func (s *schedule) prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	now := s.wallTime()
	if err := s.times.refresh(ctx, s.Client, now); err != nil || s.hasStarted {
		return err
	}
	latest := s.template
	latest.tick.At, _ = s.times.around(now)
	if err := latest.checkJob(ctx); errors.Is(err, ErrRefused) && !isInvalid(err) {
		// Permissions can be reloaded before the tick is due.
		s.report(s.explainDenial(err), time.Time{})
	} else if err != nil {
		return err
	}
	s.hasStarted = true
	if warning := s.times.list.Load().warning; warning != "" {
		s.warn("ambiguous schedule: %s: %s", s.template.name, warning)
	}
	return nil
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
	s.skipped.taken.Store(at.UnixMilli(), time.Time{})
	t.run = func(lease *Lease, at time.Time) error {
		s.skipped.taken.Store(at.UnixMilli(), next)
		return recovered(func() error { return s.template.run(lease, at) })
	}
	outcome := TickLate
	var err error
	if t.tick.isRecorded() {
		outcome, err = t.owed(t.tick).await(ctx)
	} else if !t.isLate() {
		if err = missed(ctx, t.checkTerms(ctx, t.runTerms)); err == nil && ctx.Err() == nil {
			outcome, err = t.claimAndRun(uncancelled{ctx})
		}
	}
	if outcome == TickLate && err == nil {
		s.skipped.taken.Delete(at.UnixMilli())
	} else {
		s.skipped.taken.Store(at.UnixMilli(), next)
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

// fail also reports the error that ends the call, because a go statement discards the result.
func (s *schedule) fail(err error) error {
	s.report(err, time.Time{})
	return err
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

// explainDenial adds the permission that the job needs to a denial.
func (s *schedule) explainDenial(err error) error {
	if denial, ok := errors.AsType[*Error](err); !ok || denial.Reason != "NOT_PERMITTED" {
		return err
	}
	namespace := strings.ReplaceAll(permissionEscaper.Replace(s.namespace), "/", "%2F")
	if namespace == "" {
		namespace = "default"
	}
	return fmt.Errorf("%w\nThe job needs this line in the server's permissions file:\n<identity> schedule %s/%s",
		err, namespace, permissionEscaper.Replace(s.template.name))
}

// isInvalid recognizes a mistake in a job's options, or in the client's configuration.
func isInvalid(err error) bool {
	refusal, ok := errors.AsType[*Error](err)
	return ok && refusal.kind == ErrRefused &&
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
