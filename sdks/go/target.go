package holdfast

import (
	"math"
	"time"

	"holdfast/internal/driver"
)

// Target says what to lock. Create one with Exclusive, Shared or one of the Semaphore functions.
type Target struct {
	names  []string
	shared bool
	permit *permit
}

type permit = driver.Permit

// Exclusive locks one name, or all of several names at once.
func Exclusive(names ...string) Target {
	return Target{names: append([]string(nil), names...)}
}

// Shared takes a read lock, which excludes only the exclusive locks on its names.
func Shared(names ...string) Target {
	return Target{names: append([]string(nil), names...), shared: true}
}

// Semaphore takes one of limit permits. All holders must use the same limit.
func Semaphore(name string, limit int) Target {
	return Target{names: []string{name}, permit: &permit{Name: name, Of: limit}}
}

// ResizableSemaphore is like Semaphore, but its limit may differ from that of other holders.
func ResizableSemaphore(name string, limit int) Target {
	return Target{names: []string{name}, permit: &permit{Name: name, Of: limit, Resizable: true}}
}

// WeightedSemaphore takes weight of limit permits together. The weight is at most 15.
func WeightedSemaphore(name string, weight, limit int) Target {
	if weight == 1 {
		return Semaphore(name, limit)
	}
	// A server refuses Weight together with Of.
	return Target{names: []string{name}, permit: &permit{Name: name, Weight: weight, Capacity: limit}}
}

// Option sets a term of a lease or of the wait for it.
type Option func(*terms)

type terms struct {
	ttl, wait, maxHold, holdLeast time.Duration
	value                         string
	// decideBy, if set, is the wall-clock time until which an outage does not end the request.
	decideBy time.Time
	// isUnary takes the lock with single calls, even if the client has a session.
	isUnary bool
	// hasWork is set if the client runs the application's function under the lease.
	hasWork bool
	// onError is a pointer, so that terms can be compared.
	onError *func(error)
}

// Forever makes Wait end only with the context.
const Forever time.Duration = math.MaxInt64

// TTL sets how long the lock stays taken if this process crashes. It defaults to the server's setting.
func TTL(d time.Duration) Option { return func(t *terms) { t.ttl = d } }

// Wait sets how long to wait before ErrHeld. It defaults to 30 seconds; 0 tries once.
func Wait(d time.Duration) Option { return func(t *terms) { t.wait = d } }

// MaxHold ends the lease this long after its grant, however often it is extended.
func MaxHold(d time.Duration) Option { return func(t *terms) { t.maxHold = d } }

// HoldLeast keeps the names taken this long after the grant, even if they are released earlier.
func HoldLeast(d time.Duration) Option { return func(t *terms) { t.holdLeast = d } }

// Value publishes up to 1,024 bytes of text with the lease, such as a leader's address.
func Value(text string) Option { return func(t *terms) { t.value = text } }

// OnError makes Campaign outlive the errors of its function. Campaign resigns, calls report, and rejoins after a delay
// that doubles from 1 to 30 seconds. Other calls ignore this option.
func OnError(report func(error)) Option {
	return func(t *terms) {
		if report != nil {
			t.onError = &report
		}
	}
}

// forWork returns a copy of the options, for a lease under which the client runs a function.
func forWork(options []Option, more ...Option) []Option {
	// Limiting the capacity makes append copy, so the caller's slice stays unchanged.
	return append(append(options[:len(options):len(options)], func(t *terms) { t.hasWork = true }), more...)
}

// isCount reports whether n is positive and fits the protocol's fields.
func isCount(n int) bool { return 0 < n && n <= math.MaxInt32 }

func termsOf(target Target, options []Option) (terms, error) {
	t := terms{wait: 30 * time.Second}
	for _, option := range options {
		option(&t)
	}
	for _, d := range []time.Duration{t.ttl, t.maxHold, t.holdLeast} {
		if d != 0 && d < time.Millisecond {
			return t, newError(ErrRefused, "invalid duration %v: give 0 or at least 1ms, such as 30*time.Second", d)
		}
	}
	if len(target.names) == 0 {
		return t, newError(ErrRefused, "invalid target: give at least one name")
	}
	if p := target.permit; p != nil && !isCount(p.Of) && !(isCount(p.Weight) && isCount(p.Capacity)) {
		err := newError(ErrRefused, "invalid semaphore: its limit and weight must be at least 1, "+
			"and within the server's limits")
		err.Reason = "FIELD_INVALID"
		return t, err
	}
	return t, checkText(append([]string{t.value}, target.names...)...)
}
