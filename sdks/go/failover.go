package holdfast

import (
	"context"
	"fmt"
	"math/rand"
	"sync/atomic"
	"time"
)

// An address that has refused batches gets one again after this time, because its proxy may have been reconfigured.
const batchRetry = time.Minute

// server is one address, which may be that of a load balancer.
type server struct {
	index int32
	url   string
	host  *host
	// singleCallsUntil is set when a proxy refuses batches. It is a reading of the monotonic clock.
	singleCallsUntil atomic.Int64
}

func (s *server) takesBatches() bool { return int64(now().Monotonic) >= s.singleCallsUntil.Load() }

func (s *server) pauseBatches() { s.singleCallsUntil.Store(int64(now().Monotonic + batchRetry)) }

func (s *server) unavailable(problem string) *Error {
	return newError(ErrUnavailable, "%s: %s", s.url, problem)
}

// route is a server, and how often its host had moved to the next IP address when a try began. With that count, tries
// that fail together move the host on by one address, not by one each.
type route struct {
	*server
	rotations int
}

func (s *server) route() route {
	_, rotations := s.host.state()
	return route{s, rotations}
}

// current returns the server that last worked.
func (t *transport) current() *server {
	index := t.preferred.Load()
	if t.prefersFirst && index > 0 && t.isCheckDue() {
		go t.returnFrom(index)
	}
	return t.servers[index]
}

func (t *transport) after(s *server) *server { return t.servers[(int(s.index)+1)%len(t.servers)] }

// avoid sends later calls to the next server, and returns it. The failed server is next tried at its next address.
func (t *transport) avoid(failed route) *server {
	failed.host.rotate(failed.rotations)
	next := t.after(failed.server)
	t.preferred.CompareAndSwap(failed.index, next.index)
	return next
}

// minTries is how often a call must fail before the servers count as unavailable: once per IP address, plus two.
func (t *transport) minTries() int {
	tries := len(t.servers) + 2
	for _, s := range t.servers {
		if addresses, _ := s.host.state(); len(addresses) > 1 {
			tries += len(addresses) - 1
		}
	}
	return tries
}

// repeat makes a short call. It tries every server, and goes on for as long as retryFor says.
func (t *transport) repeat(ctx context.Context, c call, retryFor func() time.Duration) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	c.timeout = callTimeout
	retry, started := t.newRetry(), time.Now()
	for ctx.Err() == nil {
		err := t.sendShort(ctx, retry.begin(), c)
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			if err := retry.pause(ctx, err, time.Since(started) < retryFor()); err != nil {
				return err
			}
		}
	}
	return retry.interrupted(ctx)
}

// retry is the failover state of one call: which server to try next, and how often the call has failed.
type retry struct {
	transport *transport
	route
	// last is the latest failure, unless a server has answered since.
	last                 *Error
	failures, wrongPorts int
}

func (t *transport) newRetry() retry { return retry{transport: t, route: t.current().route()} }

// begin returns the server for a try that starts now.
func (r *retry) begin() *server {
	r.route = r.server.route()
	return r.server
}

func (r *retry) reset() { r.last, r.failures, r.wrongPorts = nil, 0, 0 }

// pause prepares the next try after a failure, or returns the error that ends the call. With persist, the call goes on
// after every server has had its tries.
func (r *retry) pause(ctx context.Context, err *Error, persist bool) *Error {
	t := r.transport
	r.last = err
	r.failures++
	// If every try so far has met a gRPC port, once per server, the configuration is wrong and retries cannot help.
	if err.cause == errGRPCPort {
		if r.wrongPorts++; r.wrongPorts == r.failures && r.wrongPorts == len(t.servers) {
			return newError(ErrRefused, "%s: %v", r.server.url, errGRPCPort)
		}
	}
	if err.kind != ErrUnavailable || r.failures >= t.minTries() && !persist {
		return err
	}
	if r.failures == t.minTries() {
		t.logf("%v; still trying", err)
	}
	pause := backoff(r.failures, callTimeout/4)
	// A server that reports a limit, or a wait that is not over (ASK_AGAIN), is working, so the call stays with it.
	if err.Reason == "LIMIT_REACHED" {
		pause += shorter(err.retryAfter, callTimeout)
	} else if err.Reason != "ASK_AGAIN" {
		r.server = t.avoid(r.route)
	}
	sleep(ctx, pause)
	return nil
}

// interrupted returns the error of a call whose context has ended. At a deadline, it matches ErrUnavailable.
func (r *retry) interrupted(ctx context.Context) error {
	cause := ctx.Err()
	switch {
	case cause == context.DeadlineExceeded && r.last == nil:
		return r.server.unavailable("no answer").because(cause)
	case cause == context.DeadlineExceeded:
		return r.last.because(cause)
	case r.last != nil:
		return fmt.Errorf("%w (%v)", cause, r.last)
	}
	return cause
}

func backoff(failures int, limit time.Duration) time.Duration {
	pause := shorter(time.Duration(failures)*50*time.Millisecond, limit)
	return pause - time.Duration(rand.Int63n(int64(pause/2)+1))
}
