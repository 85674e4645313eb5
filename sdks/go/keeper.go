package holdfast

import (
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"holdfast/internal/unary"
)

const (
	releasePatience = 2 * time.Second
	minTickInterval = 2 * time.Millisecond
)

// keeper extends, ends and releases all leases of a client with one timer. It holds the secret keys that these
// calls need, so that printing a Lease cannot reveal one. Two lanes (send queues, see internal/unary) batch and retry
// the calls.
type keeper struct {
	client               *Client
	extensions, releases *unary.Lane

	mutex sync.Mutex
	held  map[*Lease]*holding
	// timer is nil or stopped while nothing is held, so a client that is no longer used can be collected.
	timer  *time.Timer
	tickAt time.Time
	// grantedAt is when the client got its latest lease.
	grantedAt atomic.Pointer[instant]
}

// holding is the keeper's state of one lease. extend is its encoded Extend request, or nil if a session extends it.
type holding struct {
	extend json.RawMessage
	// The lease is extended when its remaining time falls to due.
	due         time.Duration
	isExtending bool
}

func newKeeper(c *Client) *keeper {
	k := &keeper{client: c, held: map[*Lease]*holding{}}
	k.extensions, k.releases = unary.NewLanes(c.transport, c.closed)
	return k
}

// keep extends a lease until it ends, and then calls onEnd.
func (k *keeper) keep(lease *Lease, extend json.RawMessage, onEnd func()) {
	now := k.client.now()
	k.grantedAt.Store(&now)
	k.mutex.Lock()
	defer k.mutex.Unlock()
	lease.onEnd = func() {
		k.mutex.Lock()
		delete(k.held, lease)
		k.mutex.Unlock()
		onEnd()
	}
	k.held[lease] = &holding{extend: extend}
	k.scheduleLocked(lease)
	if k.client.closing.Err() != nil {
		lease.end(errLostByClose)
	}
}

// endAll ends every lease, because the client is closing.
func (k *keeper) endAll() {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	for lease := range k.held {
		lease.end(errLostByClose)
	}
}

// scheduleLocked plans the next extension.
func (k *keeper) scheduleLocked(lease *Lease) {
	if h := k.held[lease]; h != nil {
		remaining := lease.Remaining()
		h.due, h.isExtending = remaining-unary.ExtensionDelay(remaining), false
		k.tickWithinLocked(unary.ExtensionDelay(remaining))
	}
}

// tickWithinLocked makes sure that tick runs within d. It never postpones a tick that is already planned.
func (k *keeper) tickWithinLocked(d time.Duration) {
	d = max(minTickInterval, min(d, pollInterval))
	at := time.Now().Add(d)
	if !k.tickAt.IsZero() && !at.Before(k.tickAt) {
		return
	}
	if k.tickAt = at; k.timer == nil {
		k.timer = time.AfterFunc(d, k.tick)
	} else {
		k.timer.Reset(d)
	}
}

// tick ends the leases whose time is up, however long their calls take, and starts the extensions that are due.
func (k *keeper) tick() {
	k.mutex.Lock()
	now, next, isAnyDue := k.client.now(), pollInterval, false
	var nearlyDue []*Lease
	for lease, h := range k.held {
		remaining, err := lease.checkAt(now)
		if err != nil {
			continue
		}
		if next = min(next, remaining); h.isExtending || h.extend == nil {
			continue
		}
		// Leases that will soon be due join the batch, and from then on stay together.
		slack := remaining - h.due
		if slack <= h.due/16 {
			nearlyDue = append(nearlyDue, lease)
		}
		if slack <= 0 {
			isAnyDue = true
		} else {
			next = min(next, slack)
		}
	}
	var entries []*unary.Entry
	if isAnyDue {
		for _, lease := range nearlyDue {
			k.held[lease].isExtending = true
			entries = append(entries, k.extension(lease, k.held[lease].extend, now))
		}
	}
	if k.tickAt = (time.Time{}); len(k.held) > 0 {
		k.tickWithinLocked(next)
	}
	k.mutex.Unlock()
	k.extensions.Add(entries...)
}

// extension returns the lane's entry for one extension. Its rank sends the lease that ends first ahead of the others.
// Its patience is how long a server may be silent before the next one is asked, and finish returns false for a retry.
func (k *keeper) extension(lease *Lease, request json.RawMessage, now instant) *unary.Entry {
	remaining, _ := lease.checkAt(now)
	e := &unary.Entry{Request: request, Rank: now.Monotonic + remaining}
	e.Patience = func() time.Duration {
		remaining, err := lease.check()
		if err != nil {
			return 0
		}
		if lease.isEnding() {
			// The lease is revoked or near its maximum hold. A short timeout would only make a healthy server look
			// slow.
			return unary.CallTimeout
		}
		if e.Failures > 0 {
			return unary.ExtensionPatience(remaining, 0)
		}
		return unary.ExtensionPatience(remaining, k.extensions.AnswerTime)
	}
	e.Finish = func(sent instant, a unary.Answer, err *unary.Error) bool {
		switch {
		case err == nil && a.Token != lease.token:
			lease.isSuperseded.Store(true)
			loss := lost(LossExpired, "the %v has ended, and its key holds another lease", lease)
			loss.Reason = "LEASE_LOST"
			lease.expire(loss)
		case err == nil:
			lease.renew(sent, a)
			k.mutex.Lock()
			defer k.mutex.Unlock()
			k.scheduleLocked(lease)
		case err.Kind == ErrLost:
			lease.expire(errorFrom(err))
		default:
			// Even a refusal may pass, for example while a token is rotated.
			lease.noteFailure(errorFrom(err))
			return false
		}
		return true
	}
	return e
}

// release tries for as long as the lock may be held, and then calls done. validity is 0 if no grant was seen.
// failed gets the error of each try that is repeated.
//
// Time alone does not end a lease, because the embedded store restores it for a whole TTL at a restart. So a release
// is given up only after a server has granted another lease since its validity ended. That also bounds their number.
func (k *keeper) release(lock unary.LockFields, isLost bool, validity time.Duration, failed, done func(error)) {
	c := k.client
	request, _ := json.Marshal(unary.ReleaseRequest{LockFields: lock, Lost: isLost})
	started, mayBeHeld := c.now(), validity > 0
	e := &unary.Entry{Request: request, Rank: started.Monotonic}
	e.Patience = func() time.Duration { return releasePatience }
	e.Finish = func(_ instant, _ unary.Answer, err *unary.Error) bool {
		if err == nil {
			done(nil)
			return true
		}
		if err.Kind == ErrUnavailable && c.closed.Err() == nil && (mayBeHeld || e.Failures < c.transport.MinTries()) {
			if e.Failures == c.transport.MinTries() {
				c.transport.Logf("%v; still trying", err)
			}
			failed(errorFrom(err))
			// One more try follows, because this one may have failed before that grant.
			mayBeHeld = mayBeHeld && k.grantedAt.Load().Since(started) < validity
			return false
		}
		done(errorFrom(err))
		return true
	}
	k.releases.Add(e)
}
