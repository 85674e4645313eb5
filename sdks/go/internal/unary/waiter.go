package unary

import (
	"context"
	"fmt"
	"time"

	"holdfast/internal/driver"
)

const (
	// The server limits one wait to a day.
	MaxWait           = 24 * time.Hour
	maxAcquireTimeout = 10 * time.Second
	// A waiting call ends at the server this long before its timeout, so that a busy server does not look silent.
	answerAllowance = time.Second
	// While waiters queue for connections, each call gives up its connection after this time.
	crowdedTimeout = time.Second
	// The server is asked this long before a context's deadline whether the lock is held.
	maxVerdictLead  = 500 * time.Millisecond
	minCallInterval = 20 * time.Millisecond
	// An answer that comes this long after the end of a wait suggests a pause of the server or its store.
	minPause = 250 * time.Millisecond
)

// Terms describes a lock and the wait for it. A zero field is not set.
type Terms struct {
	Lock                          LockFields
	TTL, Wait, MaxHold, HoldLeast time.Duration
	ClientName, Value             string
	// DecideBy is the wall-clock time until which an outage does not end the request.
	DecideBy time.Time
}

// Outcome is what a wait has left at the servers.
type Outcome struct {
	// Grant answers the call that was sent at Sent.
	Grant Answer
	Sent  driver.Instant
	// NeedsRelease is set if a call may have left a grant or a place in a queue.
	NeedsRelease bool
}

// Acquire waits for a lock. After an error, only the outcome's NeedsRelease has a meaning.
func (t *Transport) Acquire(ctx context.Context, terms Terms) (Outcome, error) {
	w := &waiter{transport: t, terms: terms}
	err := w.wait(ctx)
	return w.Outcome, err
}

// waiter repeats Acquire for one key (the secret id of a request) until the lock is granted or the wait is over. A call
// may block at the server only with a turn in the lock's local queue and one of the client's slots for waiting calls.
type waiter struct {
	transport *Transport
	terms     Terms
	started   instant
	queue     *queue
	retry     Retry

	// verdictAt ends the wait at the server early, so that an answer arrives before the context's deadline. Only the
	// end of a wait tells a held lock from a failing store. It is zero without a deadline, and after that answer.
	verdictAt        time.Time
	hasTurn, hasSlot bool
	// hasMissed is set once a server has answered without a grant.
	hasMissed bool
	position  int
	Outcome
}

func (w *waiter) left() time.Duration { return w.terms.Wait - w.transport.Now().Since(w.started) }

// window returns how long the next call may wait at the server.
func (w *waiter) window() time.Duration {
	if w.verdictAt.IsZero() {
		return min(w.left(), MaxWait)
	}
	return min(w.left(), MaxWait, time.Until(w.verdictAt))
}

// wait returns nil once Grant and Sent are set.
func (w *waiter) wait(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var leave func()
	w.queue, leave = w.transport.queues.join(w.terms.Lock)
	defer func() {
		w.giveWaitingSlot()
		if leave(); w.hasTurn {
			w.queue.turns.Give()
		}
	}()
	w.started, w.retry = w.transport.Now(), w.transport.NewRetry()
	// At the context's deadline, an answer that the lock is held counts only if it arrived after freshAfter.
	var freshAfter time.Time
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < w.terms.Wait+maxVerdictLead {
		lead := min(time.Until(deadline)/2, maxVerdictLead)
		w.verdictAt, freshAfter = deadline.Add(-lead), deadline.Add(-2*lead)
	}
	// RunScheduled needs a definite answer, so a refusal that names no holder is doubted, once, and asked again.
	wasDoubted := false
	for ctx.Err() == nil {
		began := time.Now()
		err := w.ask(ctx)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
		case err.Kind == ErrHeld && w.left() <= 0:
			// The wait may have run out before the store had decided. A name that only a minimum hold keeps taken gets
			// the same answer.
			if wasDoubted || err.holder != "unknown" || !w.mustDecide() {
				return err
			}
			// The next try does not wait, and so confirms the answer quickly. But if the answer came late, the server
			// has paused and other requests may still be undecided, so the wait starts over.
			if wasDoubted = true; w.left() < -minPause {
				w.started = w.transport.Now()
			}
		// The wait is not over. ASK_AGAIN is the server's way to end one call of a longer wait.
		case err.Kind == ErrHeld || err.Reason == "ASK_AGAIN" && w.left() > 0:
			w.noteMiss(err)
			sleep(ctx, minCallInterval-time.Since(began))
		default:
			w.queue.held.Store(nil)
			w.giveWaitingSlot()
			mustDecide := w.mustDecide()
			if err := w.retry.Pause(ctx, err, mustDecide || w.left() > 0); err != nil {
				return err
			}
			if mustDecide {
				w.started = w.transport.Now()
			}
		}
	}
	held := w.queue.held.Load()
	if ctx.Err() != context.DeadlineExceeded || held == nil || held.at.Before(freshAfter) {
		return w.retry.Interrupted(ctx)
	}
	err := held.err.Because(ctx.Err())
	if w.position > 0 {
		err.Message += fmt.Sprintf("; last seen at position %d in the queue", w.position)
	}
	return err
}

// mustDecide reports whether the caller, RunScheduled, still needs a definite answer: a grant or a known holder. After
// any other end, the wait then starts over with the same key.
func (w *waiter) mustDecide() bool {
	return time.Unix(0, int64(w.transport.Now().Wall)).Before(w.terms.DecideBy)
}

// noteMiss records an answer without a grant, and shares a refusal with the client's other waiters for the lock.
func (w *waiter) noteMiss(err *Error) {
	w.hasMissed = true
	w.retry.Reset()
	if err.Kind != ErrHeld {
		return
	}
	w.queue.held.Store(&refusal{err, time.Now()})
	if !time.Now().Before(w.verdictAt) {
		w.verdictAt = time.Time{}
	}
}

// takeWaitingSlot reports whether the next call may wait at the server. If all connections for that are in use, the
// first call goes ahead without waiting, so that a free lock never queues behind held ones.
func (w *waiter) takeWaitingSlot(ctx context.Context) bool {
	if w.window() <= 0 {
		w.giveWaitingSlot()
		return false
	}
	if w.hasTurn = w.hasTurn || w.queue.turns.Take(ctx, w.window()); !w.hasTurn {
		return false
	}
	var limit time.Duration
	if w.hasMissed {
		limit = w.window()
	}
	w.hasSlot = w.transport.waits.take(ctx, w.transport.Now().Since(w.started), limit, w.hasSlot)
	return w.hasSlot
}

func (w *waiter) giveWaitingSlot() {
	if w.hasSlot {
		w.hasSlot = false
		w.transport.waits.give()
	}
}

// ask makes one call.
func (w *waiter) ask(ctx context.Context) *Error {
	t := w.transport
	acquire, send := Call{Method: "Acquire", Response: &w.Grant, timeout: CallTimeout}, t.sendShort
	mayWait := w.takeWaitingSlot(ctx)
	if mayWait {
		send = t.send
		if t.waits.isCrowded() {
			acquire.serverTimeout = crowdedTimeout
		} else {
			if w.hasMissed {
				// Short calls find a silent server quickly. Longer ones make a long wait cheap for the servers.
				wanted := min(2*w.transport.Now().Since(w.started), w.window()+CallTimeout)
				acquire.timeout = max(CallTimeout, min(wanted, maxAcquireTimeout))
			}
			acquire.serverTimeout = acquire.timeout - answerAllowance
		}
	}
	to := w.retry.Begin()
	if ctx.Err() != nil {
		return to.unavailable("not asked")
	}
	wasSent := false
	acquire.Request = func() any {
		w.Grant, w.Sent, wasSent = Answer{}, w.transport.Now(), true
		return w.request(mayWait)
	}
	err := send(ctx, to, acquire)
	if err == nil {
		err = w.checkGrant(to)
	}
	if wasSent && err != nil && err.Kind == ErrUnavailable && err.mistake == "" {
		w.NeedsRelease = true
	}
	return err
}

func (w *waiter) request(mayWait bool) AcquireRequest {
	r := AcquireRequest{ExtendRequest: ExtendRequest{w.terms.Lock, driver.Milliseconds(w.terms.TTL)}}
	r.ClientName, r.Value = w.terms.ClientName, w.terms.Value
	r.MaxHoldMs, r.HoldLeastMs = driver.Milliseconds(w.terms.MaxHold), driver.Milliseconds(w.terms.HoldLeast)
	if mayWait {
		r.WaitMs = driver.Milliseconds(w.window())
	}
	if w.terms.Wait > 0 {
		r.ReportWaiting, r.WaitedMs = true, w.Sent.Since(w.started).Milliseconds()
	}
	return r
}

func (w *waiter) checkGrant(from *Server) *Error {
	if w.Grant.Waiting != nil {
		w.position = w.Grant.Waiting.Position
		return classify(from.URL, "ASK_AGAIN", "the wait has not ended", true)
	}
	if w.Grant.Token == 0 || w.Grant.ValidMs <= 0 {
		return from.unavailable("no grant in the response")
	}
	// Repeating the call renews a grant that has too little of its validity left to be extended.
	if w.transport.Now().Since(w.Sent) >= w.Grant.Validity()/3*2 {
		return classify(from.URL, "ASK_AGAIN", "no grant with enough validity left", true)
	}
	return nil
}
