package holdfast

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"

	"holdfast/internal/driver"
	"holdfast/internal/unary"
)

// acquisition is one request for a lock. It begins with beginLock, and ends with one call of end: in acquire if it
// fails, and otherwise when its lease has ended.
type acquisition struct {
	*Client
	target Target
	terms  terms
	// The lease's context derives from parent. stopping ends the wait when the client shuts down.
	parent, stopping context.Context
	lease            *Lease
	// withdraw removes what a failed request may have left at a server.
	withdraw func(done func())
}

// acquire waits for a lock until ctx ends. The lease's context derives from parent.
func (c *Client) acquire(ctx, parent context.Context, target Target, options []Option) (*Lease, error) {
	terms, err := termsOf(target, options)
	if err != nil {
		return nil, err
	}
	stopping, err := c.beginLock(ctx)
	if err != nil {
		return nil, err
	}
	a := &acquisition{Client: c, target: target, terms: terms, parent: parent, stopping: stopping}
	a.withdraw = func(done func()) { done() }
	if c.session == nil || terms.isUnary {
		err = a.takeWithCalls(ctx)
	} else {
		err = a.takeInSession(ctx)
	}
	if err != nil {
		if a.end(a.withdraw); stopping.Err() != nil {
			err = ErrClosed
		}
	}
	return a.lease, err
}

// end lets Shutdown go on at once, and Close when release has called done.
func (a *acquisition) end(release func(done func())) {
	a.endWork()
	release(a.unreleased.Done)
}

// takeWithCalls takes the lock through LockService.
func (a *acquisition) takeWithCalls(ctx context.Context) error {
	lock, t := a.newLock(a.target), a.terms
	ctx, cancel := until(ctx, a.stopping)
	defer cancel()
	outcome, err := a.transport.Acquire(ctx, unary.Terms{
		Lock: lock, ClientName: a.name, Value: t.value, DecideBy: t.decideBy,
		TTL: t.ttl, Wait: t.wait, MaxHold: t.maxHold, HoldLeast: t.holdLeast,
	})
	switch validity := outcome.Grant.Validity(); {
	case err == nil:
		extend, _ := json.Marshal(unary.ExtendRequest{LockFields: lock, TTLMs: driver.Milliseconds(a.terms.ttl)})
		lease := a.newLease(a.parent, a.target, outcome.Grant, outcome.Sent)
		a.hold(lease, extend, func(done func(error)) {
			if lease.isSuperseded.Load() {
				done(nil)
			} else {
				a.keeper.release(lock, lease.countsAsLost(), validity, lease.noteFailure, done)
			}
		})
	case outcome.NeedsRelease:
		a.withdraw = func(done func()) { a.keeper.release(lock, false, 0, func(error) {}, func(error) { done() }) }
	}
	return publicError(err)
}

// hold starts to keep a lease, and calls release when it has ended. extend is nil if a session extends it.
func (a *acquisition) hold(lease *Lease, extend json.RawMessage, release func(done func(error))) {
	a.lease, lease.ttl, lease.maxHold = lease, a.terms.ttl, a.terms.maxHold
	releaseLease := func(done func()) {
		finish := func(err error) {
			lease.releaseErr = err
			close(lease.released)
			done()
		}
		if loss := lease.Err(); errors.Is(loss, ErrLost) {
			if loss != errLostByClose {
				a.transport.Logf("%v", loss)
			}
			if !lease.awaitHolder(a.terms.hasWork) {
				finish(ErrClosed)
				return
			}
		}
		release(finish)
	}
	a.keeper.keep(lease, extend, func() { a.end(releaseLease) })
}

// newLock names a target for the server, with a new key: the secret that identifies this request in every call.
func (c *Client) newLock(target Target) unary.LockFields {
	var key [20]byte
	rand.Read(key[:])
	lock := unary.LockFields{Namespace: c.namespace, Key: hex.EncodeToString(key[:]), Permit: target.permit}
	if target.shared {
		lock.SharedNames = target.names
	} else if target.permit == nil {
		lock.Names = target.names
	}
	return lock
}
