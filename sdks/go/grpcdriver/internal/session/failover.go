package session

import "time"

const (
	// Each move uses up a secret of every lease, so only this many follow each other quickly.
	maxUrgentMoves = 6
	minMovePause   = 100 * time.Millisecond
	outagePause    = 3 * time.Second
	// The backoff is long, because the store may be down for all servers.
	moveBackoff = 10 * time.Second
	// A move this long after the previous one belongs to a new outage.
	newOutageAfter = time.Minute
)

// failover paces the moves away from servers that cannot reach their store. A balancer may choose the same server
// again, so a session with leases keeps moving until a server confirms one of them.
type failover struct {
	moves            int
	movedAt, backoff time.Duration
	// isOutage is false if only single requests have failed.
	isOutage bool
	timer    timer
}

func (s *Session) onStoreFailure(isOutage bool) {
	if s.failover.isOutage = s.failover.isOutage || isOutage; !s.failover.timer.isSet() {
		s.failOverIfDue()
	}
}

// onFailedStoreCall handles a single request or release that has failed because of the store.
func (s *Session) onFailedStoreCall() {
	// A single address may be a single server, so there the session waits for the server's advice to move.
	if len(s.options.Servers) > 1 && !s.isPinned() {
		s.onStoreFailure(false)
	}
}

func (f *failover) onStoreAnswer() {
	f.moves, f.isOutage = 0, false
	f.timer.stop()
}

func (s *Session) failOverIfDue() {
	f, now, deadline := &s.failover, s.now(), s.earliestDeadline(0)
	if f.backoff == 0 || now >= f.nextMove(deadline) {
		if now-f.movedAt > newOutageAfter {
			f.moves = 0
		}
		f.movedAt, f.backoff = now, s.jitter(moveBackoff<<min(f.moves, 2))
		f.moves++
		s.move(required)
	}
	// Leases come and go, so the plan is reconsidered every second.
	s.set(&f.timer, min(f.nextMove(deadline)-now, time.Second), func() {
		if s.earliestDeadline(0) != never {
			s.failOverIfDue()
		}
	})
}

// nextMove gives each server a third of the time that the most urgent lease had left.
func (f *failover) nextMove(deadline time.Duration) time.Duration {
	pause := f.backoff
	if f.moves < maxUrgentMoves {
		if f.isOutage {
			pause = outagePause
		}
		pause = min(pause, max(minMovePause, (deadline-f.movedAt)/3))
	}
	return f.movedAt + pause
}
