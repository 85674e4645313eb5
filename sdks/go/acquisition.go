package holdfast

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/unary"
)

// acquisition is one request for a lock. Whichever way takes the lock calls either hold or unreleased.Done.
type acquisition struct {
	*Client
	target Target
	terms  terms
	// The lease's context derives from parent. stopping ends the wait when the client shuts down.
	parent, stopping context.Context
	lease            *Lease
}

// acquire waits for a lock until ctx ends. The lease's context derives from parent.
func (c *Client) acquire(ctx, parent context.Context, target Target, options []Option) (*Lease, error) {
	terms, err := termsOf(target, options)
	if err != nil {
		return nil, err
	}
	// beginLock makes Shutdown wait for endWork, and Close for unreleased.Done.
	stopping, err := c.beginLock(ctx)
	if err != nil {
		return nil, err
	}
	a := &acquisition{Client: c, target: target, terms: terms, parent: parent, stopping: stopping}
	if c.session == nil || terms.isUnary {
		err = a.takeWithCalls(ctx)
	} else {
		err = a.takeInSession(ctx)
	}
	if err != nil {
		if c.endWork(); stopping.Err() != nil {
			err = ErrClosed
		}
	}
	return a.lease, err
}

// takeWithCalls takes the lock through LockService.
func (a *acquisition) takeWithCalls(ctx context.Context) error {
	lock, err := a.newLock(a.target)
	var outcome unary.Outcome
	if t := a.terms; err == nil {
		ctx, cancel := until(ctx, a.stopping)
		defer cancel()
		outcome, err = a.transport.Acquire(ctx, unary.Terms{
			Lock: lock, ClientName: a.name, Value: t.value, DecideBy: t.decideBy,
			TTL: t.ttl, Wait: t.wait, MaxHold: t.maxHold, HoldLeast: t.holdLeast,
		})
	}
	switch validity := outcome.Grant.Validity(); {
	case err == nil:
		extend, _ := json.Marshal(unary.ExtendRequest{LockFields: lock, TTLMs: driver.Milliseconds(a.terms.ttl)})
		lease := a.newLease(a.parent, a.target, outcome.Grant, outcome.Sent)
		a.hold(lease, extend, func(done func(error)) { a.keeper.release(lock, validity, done) })
	case outcome.NeedsRelease:
		a.keeper.release(lock, 0, func(error) { a.unreleased.Done() })
	default:
		a.unreleased.Done()
	}
	return publicError(err)
}

// hold starts to keep a lease, and calls release when it has ended. extend is nil if a session extends it.
func (a *acquisition) hold(lease *Lease, extend json.RawMessage, release func(done func(error))) {
	a.lease, lease.ttl, lease.maxHold = lease, a.terms.ttl, a.terms.maxHold
	a.keeper.keep(lease, extend, func() {
		a.endWork()
		if loss := lease.Err(); errors.Is(loss, ErrLost) {
			if loss != errLostByClose {
				a.transport.Logf("%v", loss)
			}
			// The margin is the application's time to stop before the release lets another client in.
			time.Sleep(lease.margin)
		}
		release(func(err error) {
			lease.releaseErr = err
			close(lease.released)
			a.unreleased.Done()
		})
	})
}

// newLock names a target for the server, with a new key: the secret that identifies this request in every call.
func (c *Client) newLock(target Target) (unary.LockFields, error) {
	var key [20]byte
	_, err := rand.Read(key[:])
	lock := unary.LockFields{Namespace: c.namespace, Key: hex.EncodeToString(key[:]), Permit: target.permit}
	if target.shared {
		lock.SharedNames = target.names
	} else if target.permit == nil {
		lock.Names = target.names
	}
	return lock, err
}
