package holdfast

import (
	"context"
	"net/http"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/unary"
)

// sessionHolder passes what a driver reports about one request on to its caller and its Lease.
type sessionHolder struct {
	*acquisition
	// decided gets nil for a grant.
	decided chan *unary.Error
}

// takeInSession takes the lock through the client's driver.
func (a *acquisition) takeInSession(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	holder := sessionHolder{a, make(chan *unary.Error, 1)}
	cancel := a.session.Acquire(a.sessionRequest(ctx), holder)
	select {
	case err := <-holder.decided:
		return publicError(err)
	case <-ctx.Done():
	case <-a.stopping.Done():
	}
	cancel()
	switch err := <-holder.decided; {
	case err == nil || ctx.Err() == nil:
		return publicError(err)
	case ctx.Err() == context.DeadlineExceeded:
		return errorFrom(err.Because(ctx.Err()))
	}
	return ctx.Err()
}

func (a *acquisition) sessionRequest(ctx context.Context) driver.Request {
	request := driver.Request{
		Names: a.target.names, IsShared: a.target.shared, Permit: a.target.permit, Value: a.terms.value,
		TTL: a.terms.ttl, Wait: max(0, a.terms.wait), MaxHold: a.terms.maxHold, HoldLeast: a.terms.holdLeast,
	}
	if !a.terms.decideBy.IsZero() {
		request.DecideWithin = a.terms.decideBy.Sub(a.wallTime())
	}
	if deadline, ok := ctx.Deadline(); ok {
		request.CancelAfter = time.Until(deadline)
	}
	if inject := a.transport.InjectTrace; inject != nil {
		header := http.Header{}
		inject(ctx, header)
		if parent, state := header.Get("Traceparent"), header.Get("Tracestate"); checkText(parent, state) == nil {
			request.Traceparent, request.Tracestate = parent, state
		}
	}
	return request
}

func (h sessionHolder) Failed(failure *driver.Failure) {
	h.decided <- unary.DriverError(failure)
}

func (h sessionHolder) Granted(grant driver.Grant) {
	granted := unary.Answer{Token: grant.Token, LeaseID: grant.LeaseID, ValidMs: grant.Duration.Milliseconds()}
	if granted.Slots.Indexes = grant.Slots; len(grant.Slots) > 0 {
		granted.Slot = grant.Slots[0]
	}
	lease := h.newLease(h.parent, h.target, granted, grant.Sent)
	lease.margin = grant.Margin
	h.hold(lease, nil, func(done func(error)) {
		grant.Release(lease.countsAsLost(), func(failure *driver.Failure) {
			done(publicError(unary.DriverError(failure)))
		})
	})
	h.decided <- nil
}

func (h sessionHolder) Extended(validity driver.Validity) {
	h.lease.renew(validity.Sent, unary.Answer{ValidMs: validity.Duration.Milliseconds()})
}

func (h sessionHolder) NotExtended(failure *driver.Failure) {
	h.lease.noteFailure(publicError(unary.DriverError(failure)))
}

func (h sessionHolder) RevokeRequested() {
	h.lease.mutex.Lock()
	defer h.lease.mutex.Unlock()
	h.lease.revokeLocked()
}

func (h sessionHolder) Lost(wasRevoked bool) {
	if wasRevoked {
		h.RevokeRequested()
	}
	// A lease that has already run out by the client's clock keeps that cause.
	h.lease.check()
	loss := lost(LossExpired, "the server no longer has the %v", h.lease)
	loss.Reason = "LEASE_LOST"
	h.lease.expire(loss)
}
