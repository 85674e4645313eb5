package holdfast

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	defaultTolerance = 20 * time.Second
	minTolerance     = 500 * time.Millisecond
	// Simultaneous requests can split a Redis quorum so that all are refused. A server repeats those that wait.
	tickLockWait = time.Second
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

// RunScheduled waits for a tick of a job, and calls run on at most one of the replicas that make this call. The run
// holds the lock with the job's name, as in Do and with these options, so runs do not overlap. A skip is no error.
func (c *Client) RunScheduled(
	ctx context.Context, name string, tick Tick, run func(lease *Lease, at time.Time) error, options ...Option,
) (TickOutcome, error) {
	// The rules are those of docs/internals/jobs.md, which all clients share.
	options = append(options[:len(options):len(options)], Wait(0))
	// A call that could not run the tick must not claim it.
	if _, err := termsOf(Exclusive(name), options); err != nil {
		return "", err
	}
	tick, err := tick.resolve(c.wallTime())
	if err != nil {
		return "", err
	}
	if skipped, err := c.claim(ctx, name, tick); skipped != "" || err != nil {
		return skipped, err
	}
	var outcome TickOutcome
	err = c.Do(ctx, Exclusive(name), func(lease *Lease) error {
		outcome = TickRan
		return run(lease, tick.At)
	}, options...)
	if outcome == "" && errors.Is(err, ErrHeld) {
		return TickOverlap, nil
	}
	return outcome, err
}

func (c *Client) wallTime() time.Time { return time.Unix(0, int64(c.now().wall)) }

// resolve validates a tick, and sets At and Tolerance in whole milliseconds.
func (t Tick) resolve(now time.Time) (Tick, error) {
	if t.Tolerance == 0 {
		t.Tolerance = defaultTolerance
	}
	switch {
	case t.Tolerance < minTolerance || t.Tolerance > maxWait/3:
		return t, newError(ErrRefused, "invalid tolerance %v: give %v to %v", t.Tolerance, minTolerance, maxWait/3)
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

// claim waits for a tick and takes its tick lock. It returns why the tick must be skipped, if it must.
func (c *Client) claim(ctx context.Context, name string, tick Tick) (TickOutcome, error) {
	target := Exclusive(fmt.Sprintf("%s/tick/%d", name, tick.At.UnixMilli()))
	// The lock outlasts the window of the slowest clock, with an allowance for drift.
	ttl := 2*tick.Tolerance + (tick.Tolerance / 10).Truncate(time.Millisecond)
	isLate := func() bool { return c.wallTime().After(tick.At.Add(tick.Tolerance)) }
	var outage error
	for {
		if err := c.sleepUntil(ctx, tick.At); err != nil {
			return "", err
		}
		if isLate() && outage != nil {
			return "", fmt.Errorf("tick missed: %w", outage)
		} else if isLate() {
			return TickLate, nil
		}
		tickLock, err := c.Acquire(ctx, target, TTL(ttl), HoldLeast(ttl), Wait(tickLockWait))
		switch {
		case err == nil:
			// The minimum hold keeps the name taken, and the run need not wait for the release.
			tickLock.end(ErrReleased)
			// A request that was delayed may have been granted after another replica's tick lock had ended.
			if isLate() {
				return TickLate, nil
			}
			return "", nil
		case ctx.Err() != nil:
			return "", err
		case errors.Is(err, ErrHeld):
			return TickClaimed, nil
		case errors.Is(err, ErrUnavailable):
			outage = err
			sleep(ctx, pollInterval)
		case strings.Contains(strings.ToLower(err.Error()), "ttl"):
			return "", fmt.Errorf("%w; a tick's claim has a TTL of 2.1 times the tolerance of %v", err, tick.Tolerance)
		default:
			return "", err
		}
	}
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
		sleep(waiting, shorter(early, pollInterval))
	}
	return ErrClosed
}
