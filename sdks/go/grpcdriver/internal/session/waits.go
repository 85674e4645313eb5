package session

import (
	"fmt"
	"time"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

const (
	maxWait = 24 * time.Hour
	// answerTimeout is how long a request outlasts its wait while no server decides it. It covers a move.
	answerTimeout = 5 * time.Second
	// This long before an announced cancellation, the session checks that the lock is still held by someone.
	verdictLead = 500 * time.Millisecond
	// Queued could come too late for an earlier cancellation than this.
	earlyCancel = 250 * time.Millisecond
)

// wait is the state of a request whose caller waits.
type wait struct {
	startedAt                time.Duration
	retryTimer, verdictTimer timer
	// isPartial is set if the server's wait ends before the caller's. With skipsWait, the next Acquire does not wait.
	isPartial, skipsWait bool
	// position and rival are the latest that Queued has reported on the current stream.
	position uint32
	rival    *pb.Holder
	// lastAnswer is the latest denial or failure.
	lastAnswer *driver.Failure
	answeredAt time.Duration
	failures   int
}

// Acquire implements driver.Locker.
func (s *Session) Acquire(wanted driver.Request, holder driver.Holder) (cancel func()) {
	s.started++
	r := &request{Request: wanted, holder: holder, number: s.started, startedAt: s.now()}
	giveUp := func() {
		if r.stage <= open {
			s.fail(r, s.verdict(r))
		}
	}
	if refusal := s.refusal(r); refusal != nil {
		s.fail(r, refusal)
		return giveUp
	}
	s.pending[r] = struct{}{}
	s.dropOverdueStream()
	s.set(&r.endTimer, min(max(r.Wait, r.DecideWithin), never-answerTimeout)+answerTimeout, giveUp)
	if r.CancelAfter >= earlyCancel {
		s.set(&r.verdictTimer, r.CancelAfter-min(verdictLead, r.CancelAfter/2), func() { s.prepareVerdict(r) })
	}
	if s.ask(r); s.current == nil && !s.attemptTimer.isSet() {
		s.dial()
	}
	return giveUp
}

func (s *Session) refusal(r *request) *driver.Failure {
	if problem := r.problem(); problem != "" {
		return &driver.Failure{Reason: "FIELD_INVALID", Message: problem}
	}
	if s.isStopped {
		return s.unavailable("the client is closed")
	}
	return nil
}

// ask sends an Acquire once the session has room for it. Without a stream, the next one does so.
func (s *Session) ask(r *request) {
	if s.current == nil {
		return
	}
	// The server enforces its limit. This check bounds the session, and so its resume, while no server answers.
	if limit := int(s.limits.MaxRequestsPerSession); len(s.sent)-len(s.unsettled) >= limit {
		failure := s.unavailable(fmt.Sprintf("too many leases and waits: --max-requests-per-session is %d", limit))
		failure.Reason = "LIMIT_REACHED"
		s.retry(r, failure)
		return
	}
	r.stage = open
	r.id = s.current.send(&pb.ClientFrame{Kind: &pb.ClientFrame_Acquire{Acquire: s.message(r)}})
	s.sent[r.id] = r
}

// nextWait returns how long a server may queue the request now.
func (s *Session) nextWait(r *request) time.Duration {
	waited := s.now() - r.startedAt
	wait := min(r.Wait-waited, maxWait)
	if r.skipsWait {
		wait = 0
	} else if r.CancelAfter < earlyCancel && waited < r.CancelAfter/2 && r.lastAnswer == nil {
		// Only a denial can show in time that the lock is held.
		wait = min(wait, r.CancelAfter/2-waited)
	}
	r.isPartial, r.position, r.rival = max(wait, 0) < r.Wait-waited, 0, nil
	return wait
}

// isOver reports whether a failure may end the request.
func (s *Session) isOver(r *request) bool { return s.now()-r.startedAt >= max(r.Wait, r.DecideWithin) }

// withdraw handles a final answer without a grant, and reports whether a caller waits for it.
func (s *Session) withdraw(r *request) bool {
	if r.is(givenUp) {
		s.forget(r, nil)
	}
	if !r.is(open) {
		return false
	}
	delete(s.sent, r.id)
	r.stage, r.skipsWait, r.position, r.rival = unsent, false, 0, nil
	return true
}

func (s *Session) onDenied(r *request, denied *pb.Denied) {
	switch {
	case !s.withdraw(r):
	case denied.StoreProblem != nil:
		failure := s.unavailable("store unavailable: " + *denied.StoreProblem)
		failure.Reason = "STORE_UNAVAILABLE"
		s.retry(r, failure)
	case denied.Reason != pb.Denied_REASON_HELD && (denied.Holder == nil || r.Wait == 0):
		// The store may not have been asked. A request without a wait gets a definite answer.
		r.skipsWait = true
		s.ask(r)
	case r.isPartial:
		r.lastAnswer, r.answeredAt = r.heldBy(denied.Holder, denied.Position), s.now()
		s.ask(r)
	default:
		s.fail(r, r.heldBy(denied.Holder, denied.Position))
	}
}

func (s *Session) onFailed(r *request, failure *driver.Failure) {
	if failure.Reason == "STORE_UNAVAILABLE" {
		s.onFailedStoreCall()
	}
	switch {
	case !s.withdraw(r):
	case !failure.IsTransient, failure.Reason == "LIMIT_REACHED" && failure.RetryAfter == 0:
		s.fail(r, failure)
	default:
		s.retry(r, failure)
	}
}

func (s *Session) retry(r *request, failure *driver.Failure) {
	r.lastAnswer, r.answeredAt = failure, s.now()
	if r.failures++; r.failures >= s.minTries() && s.isOver(r) && failure.Reason != "DRAINING" {
		s.fail(r, failure)
		return
	}
	pause := s.jitter(min(time.Duration(r.failures)*basePause, maxPause))
	if failure.Reason == "LIMIT_REACHED" {
		pause += min(failure.RetryAfter, attemptTimeout)
	}
	s.set(&r.retryTimer, pause, func() { s.ask(r) })
}

// prepareVerdict gets fresh evidence for a queued request. It costs the place in the queue only if no holder is known.
func (s *Session) prepareVerdict(r *request) {
	switch st := s.current; {
	case st == nil || r.position == 0:
	case r.rival == nil:
		r.isPartial = true
		st.sendCancel(r)
	case s.now()-st.beatAt > verdictLead/2:
		st.probe()
	}
}

// verdict says why a request has no grant yet. Only a recent answer counts as proof that the lock is held.
func (s *Session) verdict(r *request) *driver.Failure {
	isRecent := func(at time.Duration) bool { return at != 0 && s.now()-at <= 2*verdictLead }
	switch st := s.current; {
	case st == nil && s.linkFailure != nil:
		return s.linkFailure
	case st != nil && isRecent(st.outageAt):
		return s.unavailable("store unavailable")
	case st != nil && r.rival != nil && isRecent(st.heardAt):
		return r.heldBy(r.rival, r.position)
	case r.lastAnswer != nil && (r.lastAnswer.IsTransient || isRecent(r.answeredAt)):
		return r.lastAnswer
	}
	return s.unavailable("no answer")
}

// fail ends a caller's wait, and cancels its request at the server.
func (s *Session) fail(r *request, failure *driver.Failure) {
	s.endWait(r)
	if r.stage != open {
		r.stage = forgotten
	} else if s.giveUp(r); s.current != nil {
		s.current.sendCancel(r)
	}
	r.holder.Failed(failure)
}

func (s *Session) endWait(r *request) {
	delete(s.pending, r)
	r.endTimer.stop()
	r.retryTimer.stop()
	r.verdictTimer.stop()
}

func (st *Stream) sendCancel(r *request) {
	st.send(&pb.ClientFrame{Kind: &pb.ClientFrame_Cancel{Cancel: &pb.Cancel{RequestId: r.id}}})
}
