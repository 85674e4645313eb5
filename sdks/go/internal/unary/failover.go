package unary

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// An address that has refused batches gets one again after this time, because its proxy may have been reconfigured.
const batchRetry = time.Minute

const tokenPause = 250 * time.Millisecond

// A server stores one declaration of a job at a time, so a fleet that starts has to queue.
const backgroundTimeout = 30 * time.Second

// Server is one address, which may be that of a load balancer.
type Server struct {
	index int32
	URL   string
	host  *Host
	// singleCallsUntil is set when a proxy refuses batches. It is a reading of the monotonic clock.
	singleCallsUntil atomic.Int64
	// showedMistake is set while the latest TryOnce at this server has shown a mistake in the configuration.
	showedMistake atomic.Bool
}

// NewServer returns the server at this index of Settings.Servers.
func NewServer(index int, url string, host *Host) *Server {
	return &Server{index: int32(index), URL: url, host: host}
}

func (s *Server) takesBatches() bool { return int64(now().Monotonic) >= s.singleCallsUntil.Load() }

func (s *Server) pauseBatches() { s.singleCallsUntil.Store(int64(now().Monotonic + batchRetry)) }

func (s *Server) unavailable(problem string) *Error {
	return newError(ErrUnavailable, "%s: %s", s.URL, problem)
}

// route is a server, and how often its host had moved to the next IP address when a try began. With that count, tries
// that fail together move the host on by one address, not by one each.
type route struct {
	*Server
	rotations int
}

func (s *Server) route() route {
	_, rotations := s.host.state()
	return route{s, rotations}
}

// current returns the server that last worked.
func (t *Transport) current() *Server {
	index := t.preferred.Load()
	if t.PreferFirst && index > 0 && t.isCheckDue() {
		go t.returnFrom(index)
	}
	return t.Servers[index]
}

func (t *Transport) after(s *Server) *Server { return t.Servers[(int(s.index)+1)%len(t.Servers)] }

// avoid sends later calls to the next server, and returns it. The failed server is next tried at its next address.
func (t *Transport) avoid(failed route) *Server {
	failed.host.rotate(failed.rotations)
	next := t.after(failed.Server)
	t.preferred.CompareAndSwap(failed.index, next.index)
	return next
}

// MinTries is how often a call must fail before the servers count as unavailable: once per IP address, plus two.
func (t *Transport) MinTries() int {
	tries := len(t.Servers) + 2
	for _, s := range t.Servers {
		if addresses, _ := s.host.state(); len(addresses) > 1 {
			tries += len(addresses) - 1
		}
	}
	return tries
}

// Repeat makes a short call. It tries every server, and goes on for as long as retryFor says.
func (t *Transport) Repeat(ctx context.Context, c Call, retryFor func() time.Duration) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c.timeout = CallTimeout
	retry, started := t.NewRetry(), time.Now()
	var refused time.Time
	for ctx.Err() == nil {
		err := t.sendShort(ctx, retry.Begin(), c)
		if err == nil {
			return nil
		}
		isRefused := err.Reason == "UNAUTHENTICATED"
		if isRefused && refused.IsZero() {
			refused = time.Now()
		}
		if isRefused && time.Since(refused) < min(c.TokenWait, retryFor()) {
			retry.Server = t.avoid(retry.route)
			sleep(ctx, tokenPause)
		} else if ctx.Err() == nil {
			if err := retry.Pause(ctx, err, time.Since(started) < retryFor()); err != nil {
				return err
			}
		}
	}
	return retry.Interrupted(ctx)
}

// TryOnce makes one try of a short call. If the server fails or lacks the method, later calls go to the next one.
func (t *Transport) TryOnce(ctx context.Context, c Call) *Error {
	c.timeout = CallTimeout
	to := t.current().route()
	err := t.sendShort(ctx, to.Server, c)
	isMistake := err != nil && err.mistake != ""
	to.showedMistake.Store(isMistake)
	switch {
	case isMistake && t.haveAllShownMistakes():
		t.avoid(to)
		return newError(ErrRefused, "%s", err.mistake)
	case err == nil || ctx.Err() == context.Canceled || err.Reason == "LIMIT_REACHED":
	case err.Kind == ErrUnavailable || err.IsUnimplemented():
		t.avoid(to)
	}
	return err
}

// TryInBackground makes one try of a call that nothing waits for, and reports whether it has succeeded. Its outcome has
// no effect on where other calls go.
func (t *Transport) TryInBackground(ctx context.Context, c Call) bool {
	if !t.backgroundCalls.Take(ctx, forever) {
		return false
	}
	defer t.backgroundCalls.Give()
	c.timeout, c.isBackground = backgroundTimeout, true
	return t.send(ctx, t.Servers[t.preferred.Load()], c) == nil
}

func (t *Transport) haveAllShownMistakes() bool {
	for _, s := range t.Servers {
		if !s.showedMistake.Load() {
			return false
		}
	}
	return true
}

// Retry is the failover state of one call: which server to try next, and how often the call has failed.
type Retry struct {
	transport *Transport
	route
	// last is the latest failure, unless a server has answered since.
	last               *Error
	failures, mistakes int
}

func (t *Transport) NewRetry() Retry { return Retry{transport: t, route: t.current().route()} }

// Begin returns the server for a try that starts now.
func (r *Retry) Begin() *Server {
	r.route = r.Server.route()
	return r.Server
}

func (r *Retry) Reset() { r.last, r.failures, r.mistakes = nil, 0, 0 }

// Pause prepares the next try after a failure, or returns the error that ends the call. With persist, the call goes on
// after every server has had its tries.
func (r *Retry) Pause(ctx context.Context, err *Error, persist bool) *Error {
	t := r.transport
	r.last = err
	r.failures++
	// If all servers in a row have shown a mistake in the configuration, retries cannot help.
	if err.mistake == "" {
		r.mistakes = 0
	} else if r.mistakes++; r.mistakes == len(t.Servers) {
		return newError(ErrRefused, "%s", err.mistake)
	}
	if err.Kind != ErrUnavailable || r.failures >= t.MinTries() && !persist {
		return err
	}
	if r.failures == t.MinTries() {
		t.Logf("%v; still trying", err)
	}
	pause := backoff(r.failures, CallTimeout/4)
	// A server that reports a limit, or a wait that is not over (ASK_AGAIN), is working, so the call stays with it.
	if err.Reason == "LIMIT_REACHED" {
		pause += min(err.retryAfter, CallTimeout)
	} else if err.Reason != "ASK_AGAIN" {
		r.Server = t.avoid(r.route)
	}
	sleep(ctx, pause)
	return nil
}

// Interrupted returns the error of a call whose context has ended. At a deadline, it matches ErrUnavailable.
func (r *Retry) Interrupted(ctx context.Context) error {
	cause := ctx.Err()
	switch {
	case cause == context.DeadlineExceeded && r.last == nil:
		return r.Server.unavailable("no answer").Because(cause)
	case cause == context.DeadlineExceeded:
		return r.last.Because(cause)
	case r.last != nil:
		return fmt.Errorf("%w (%v)", cause, r.last)
	}
	return cause
}

func backoff(failures int, limit time.Duration) time.Duration {
	pause := min(time.Duration(failures)*50*time.Millisecond, limit)
	return pause - rand.N(pause/2+1)
}
