package holdfast

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"holdfast/internal/unary"
)

const (
	defaultTolerance = 20 * time.Second
	minTolerance     = 500 * time.Millisecond
	// Simultaneous requests can split a Redis quorum so that all are refused. A server repeats those that wait.
	tickLockWait     = time.Second
	maxAcceptedTerms = 256
)

// Tick selects one run of a scheduled job. Set either At or Every.
type Tick struct {
	// At is the time for which the tick was scheduled. It must be equal on all replicas, so it is not time.Now().
	At time.Time
	// Every selects the next tick whose time since 1970 is a multiple of this interval.
	Every time.Duration
	// Tolerance is how far the replicas' clocks may differ, and how late a tick may start. All replicas must use the
	// same value, and 2.1 times the value must be within the server's maximum TTL. It defaults to 20 seconds.
	Tolerance time.Duration
	// CatchUp, if set, lets a tick start later than the tolerance, and records its outcome. With an Every of an hour or
	// more it is required, and may be NoCatchUp.
	CatchUp *CatchUp
}

// TickOutcome says what became of a tick on this replica. It is empty if an error prevented a decision.
type TickOutcome string

const (
	// TickRan means that the function was called.
	TickRan TickOutcome = "ran"
	// TickClaimed means that another call claimed the tick first.
	TickClaimed TickOutcome = "claimed"
	// TickOverlap means that an earlier run is still going, so no replica runs this tick.
	TickOverlap TickOutcome = "overlap"
	// TickLate means that the local clock is past the tick by more than the tolerance.
	TickLate TickOutcome = "late"
)

// tickKey marks the context of a tick that Shutdown waits for, so that it may still take its locks.
type tickKey struct{}

// RunScheduled waits for a tick of a job, and calls run on at most one of the replicas that make this call. The run
// holds the lock with the job's name, as in Do and with these options, so runs do not overlap. A skip is no error.
// An outage delays the tick, and ends it with ErrUnavailable only if it outlasts the tolerance or CatchUp.Within.
// With CatchUp, a run that returns nil after it has found its lease revoked, or the lease's context cancelled, may have
// ended early, and fails with ErrOutcomeUnknown. To run every tick of a job, use Schedule.
func (c *Client) RunScheduled(
	ctx context.Context, name string, tick Tick, run func(lease *Lease, at time.Time) error, options ...Option,
) (TickOutcome, error) {
	// The rules are those of client/src/jobs/README.md, which all clients share.
	t, err := c.newTickCall(name, tick, run, options)
	if err != nil {
		return "", err
	}
	if tick = t.tick; tick.CatchUp != nil {
		if outcome, err := t.catchUp(ctx); outcome != "" || err != nil {
			return outcome, err
		}
	}
	if t.isLate() {
		return TickLate, nil
	}
	// A refusal is returned when the tick is due. Otherwise a loop that logs errors would flood the server.
	refusal := missed(ctx, t.checkTerms(ctx, t.runTerms))
	if tick.At.Sub(c.wallTime()) > tickLockWait && t.warnOf(refusal) && refusal == nil && !t.job.hasWarned.Load() {
		t.warnOf(t.explainTolerance(t.checkTerms(ctx, terms{ttl: t.tickLockTTL()})))
	}
	if err := c.sleepUntil(ctx, tick.At); err != nil {
		return "", err
	}
	if refusal != nil {
		return "", refusal
	}
	return t.claimAndRun(ctx)
}

// tickCall is the call for one tick. It takes two locks: the tick lock, named after the tick's time, picks the one
// replica that runs the tick, and the job's lock keeps runs from overlapping. Terms are a lock's options, such as TTL.
type tickCall struct {
	*Client
	name     string
	job      *jobState
	tick     Tick
	run      func(*Lease, time.Time) error
	runTerms terms
	// next is the time of the following tick, if that is known. It ends this tick's turn.
	next time.Time
	// scheduling is the context of Schedule, if that has made the call. Its end stops the waits, but not the run.
	scheduling context.Context
}

func (c *Client) newTickCall(
	name string, tick Tick, run func(*Lease, time.Time) error, options []Option,
) (*tickCall, error) {
	runTerms, err := termsOf(Exclusive(name), options)
	if err != nil {
		return nil, err
	}
	if run == nil || name == "" {
		return nil, newError(ErrRefused, "invalid job: give a name and a function")
	}
	if tick, err = tick.resolve(c.wallTime()); err != nil {
		return nil, err
	}
	if err := tick.checkCatchUp(name); err != nil {
		return nil, err
	}
	runTerms.wait = 0
	return &tickCall{Client: c, name: name, job: c.jobs.of(name), tick: tick, run: run, runTerms: runTerms}, nil
}

// claimAndRun handles a tick that is due, and gets no record.
func (t *tickCall) claimAndRun(ctx context.Context) (TickOutcome, error) {
	// Other replicas skip a claimed tick, so from here on Shutdown must wait for the run.
	if _, err := t.beginWork(ctx); err != nil {
		return "", err
	}
	defer t.endWork()
	ctx = context.WithValue(ctx, tickKey{}, t.Client)
	claimBegan := t.now()
	if skipped, err := t.claim(ctx); skipped != "" || err != nil {
		return skipped, err
	}
	outcome, err := t.runLocked(ctx, 0)
	if outcome == TickOverlap && t.now().Since(claimBegan) >= tickLockWait {
		// The outage that delayed this tick may also have delayed the release of the last run.
		return t.runLocked(ctx, tickLockWait)
	}
	return outcome, err
}

func (t *tickCall) lastMoment() time.Time { return t.tick.At.Add(t.tick.Tolerance) }

func (t *tickCall) isLate() bool {
	now := t.wallTime()
	return now.After(t.lastMoment()) || !t.next.IsZero() && !now.Before(t.next)
}

// decided returns an option that retries a lock request under the same key through an outage, until the tick is late.
// A request that was given up may have been granted, and nobody would then run the tick.
func (t *tickCall) decided(base terms, wait time.Duration) Option {
	return func(request *terms) {
		*request = base
		request.wait, request.decideBy = wait, t.lastMoment()
	}
}

func withTerms(base terms) Option { return func(request *terms) { *request = base } }

// warnOf logs once per job that a server refuses it. It returns whether the error, if any, is a server's judgement.
func (t *tickCall) warnOf(err error) bool {
	isRefusal := errors.Is(err, ErrRefused)
	if isRefusal && !t.job.hasWarned.Swap(true) {
		t.warn("job cannot run: %s: %v", t.name, err)
	}
	return err == nil || isRefusal
}

// checkTerms lets a server check terms on an unused name, so that a call which could not run the tick claims nothing.
func (t *tickCall) checkTerms(ctx context.Context, checked terms) error {
	if checked == (terms{}) || t.accepted.has(checked) {
		return nil
	}
	// The name is as long as that of a tick lock.
	var random [4]byte
	rand.Read(random[:])
	name := fmt.Sprintf("%s/tick/check-%.7s", t.name, hex.EncodeToString(random[:]))
	if err := t.touch(ctx, name, t.decided(checked, 0)); err != nil {
		return err
	}
	t.accepted.add(checked)
	return nil
}

// touch acquires and releases a lock. A lock that is held is no error.
func (t *tickCall) touch(ctx context.Context, name string, option Option) error {
	lease, err := t.Acquire(ctx, Exclusive(name), option)
	if err == nil {
		// end starts the release without waiting for it.
		lease.end(ErrReleased)
	} else if errors.Is(err, ErrHeld) {
		return nil
	}
	return err
}

// tickLockTTL covers clocks that differ by the tolerance, a tick that starts as much too late, and drift.
func (t *tickCall) tickLockTTL() time.Duration {
	return 2*t.tick.Tolerance + (t.tick.Tolerance / 10).Truncate(time.Millisecond)
}

// explainTolerance names the cause if a server has refused the TTL of a tick lock.
func (t *tickCall) explainTolerance(err error) error {
	if errors.Is(err, ErrRefused) && strings.Contains(strings.ToLower(err.Error()), "ttl") {
		return fmt.Errorf("%w; a tick's claim has a TTL of 2.1 times the tolerance of %v", err, t.tick.Tolerance)
	}
	return err
}

// claim takes the tick lock. It returns why the tick must be skipped, if it must.
func (t *tickCall) claim(ctx context.Context) (TickOutcome, error) {
	if t.isLate() {
		return TickLate, nil
	}
	target := Exclusive(fmt.Sprintf("%s/tick/%d", t.name, t.tick.At.UnixMilli()))
	ttl := t.tickLockTTL()
	tickLock, err := t.Acquire(ctx, target, t.decided(terms{ttl: ttl, holdLeast: ttl, isUnary: true}, tickLockWait))
	switch {
	case err == nil:
		// The minimum hold keeps the name taken, and the run need not wait for the release.
		tickLock.end(ErrReleased)
		// A request that was delayed may have been granted after another replica's tick lock had ended.
		if t.isLate() {
			return TickLate, nil
		}
		return "", nil
	case ctx.Err() == nil && errors.Is(err, ErrHeld):
		return TickClaimed, nil
	}
	return "", missed(ctx, t.explainTolerance(err))
}

// runLocked calls the function under the job's lock.
func (t *tickCall) runLocked(ctx context.Context, wait time.Duration) (TickOutcome, error) {
	hasStarted := false
	err := t.Do(ctx, Exclusive(t.name), func(lease *Lease) error {
		hasStarted = true
		return t.run(lease, t.tick.At)
	}, t.decided(t.runTerms, wait))
	switch {
	case hasStarted:
		return TickRan, err
	case errors.Is(err, ErrHeld):
		return TickOverlap, nil
	case errors.Is(err, ErrRefused):
		// The servers' limits have changed, and later ticks must not be claimed in vain.
		t.accepted.clear()
	}
	return "", missed(ctx, err)
}

func missed(ctx context.Context, err error) error {
	if ctx.Err() == nil && errors.Is(err, ErrUnavailable) {
		return fmt.Errorf("tick missed: %w", err)
	}
	return err
}

// acceptedTerms remembers the terms of runs that a server has accepted.
type acceptedTerms struct {
	mutex sync.Mutex
	all   map[terms]bool
}

func (a *acceptedTerms) has(t terms) bool {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return a.all[t]
}

func (a *acceptedTerms) add(t terms) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if a.all == nil || len(a.all) >= maxAcceptedTerms {
		a.all = map[terms]bool{}
	}
	a.all[t] = true
}

func (a *acceptedTerms) clear() {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	a.all = nil
}

func (c *Client) wallTime() time.Time { return time.Unix(0, int64(c.now().Wall)) }

// resolve validates a tick, and sets At and Tolerance in whole milliseconds.
func (t Tick) resolve(now time.Time) (Tick, error) {
	if t.Tolerance == 0 {
		t.Tolerance = defaultTolerance
	}
	if t.CatchUp == NoCatchUp {
		t.CatchUp = nil
	} else if t.CatchUp == nil && t.Every >= longInterval {
		return t, newError(ErrRefused, catchUpChoice)
	}
	switch {
	case t.Tolerance < minTolerance || t.Tolerance > unary.MaxWait/3:
		return t, newError(ErrRefused, "invalid tolerance %v: give %v to %v",
			t.Tolerance, minTolerance, unary.MaxWait/3)
	case t.At.IsZero() == (t.Every == 0):
		return t, newError(ErrRefused, "invalid tick: set either At or Every")
	case t.Every < 0 || t.Every%time.Millisecond != 0:
		return t, newError(ErrRefused, "invalid interval %v: give whole milliseconds, such as time.Minute", t.Every)
	}
	if every := t.Every.Milliseconds(); every > 0 {
		t.At = time.UnixMilli((now.UnixMilli()/every + 1) * every)
	}
	t.At, t.Tolerance = t.At.Truncate(time.Millisecond), t.Tolerance.Truncate(time.Millisecond)
	return t, nil
}

// sleepUntil follows the wall clock, which can be set while it waits.
func (c *Client) sleepUntil(ctx context.Context, at time.Time) error {
	waiting, cancel := until(ctx, c.draining)
	defer cancel()
	for c.draining.Err() == nil {
		early := at.Sub(c.wallTime())
		if ctx.Err() != nil || early <= 0 {
			return ctx.Err()
		}
		sleep(waiting, min(early, pollInterval))
	}
	return ErrClosed
}
