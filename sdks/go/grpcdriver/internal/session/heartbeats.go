package session

import (
	"cmp"
	"encoding/binary"
	"time"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

const (
	maxUnanswered = 3
	// A server answers a request, or reports its place in the queue, well within this time.
	overdueAfter = time.Second
	// probeTimeout is how long the server then has to answer a heartbeat.
	probeTimeout = 1500 * time.Millisecond
	// reserveShare is the part of a lease's TTL that must be left when the session leaves a silent server.
	reserveShare = 1.0 / 3
	idsPerFrame  = maxPayloadBytes / binary.MaxVarintLen64
)

// heartbeats is the state with which a stream has its leases extended, and notices a silent server.
type heartbeats struct {
	interval time.Duration
	pushSeen uint64
	// beatAt is the time of the latest heartbeat, and heardAt that of the latest message from the server.
	beatAt, heardAt time.Duration
	// silentSince is the time of the oldest unanswered heartbeat.
	silentSince driver.Instant
	// workedAt is when the stream last worked. The arrival of a message is no proof: it may have waited in a snapshot.
	workedAt driver.Instant
	// unanswered is counted, not timed, because after a stall of this process the answers may merely be unread.
	unanswered                                 int
	heartbeatTimer, silenceTimer, overdueTimer timer
	// outageAt is when the server last reported that it cannot reach its store; 0 if never.
	outageAt time.Duration
}

// setInterval counts a new interval from the latest heartbeat. 0 means unchanged.
func (st *Stream) setInterval(ms uint32) {
	if ms != 0 && fromMs(ms) != st.interval {
		st.interval = fromMs(ms)
		st.session.set(&st.heartbeatTimer, st.beatAt+st.interval-st.session.now(), st.sendHeartbeat)
	}
}

func (st *Stream) sendHeartbeat() {
	s := st.session
	if st.unanswered >= maxUnanswered {
		st.Ended(s.unavailable("no answer to heartbeats"))
		return
	}
	st.writeHeartbeat()
	st.beatAt = s.now()
	s.set(&st.heartbeatTimer, st.interval, st.sendHeartbeat)
	if st.unanswered++; st.unanswered > 1 {
		return
	}
	st.silentSince = s.ports.Now()
	st.silenceTimer.stop()
	if leaveAt := s.earliestDeadline(reserveShare); leaveAt != never {
		s.set(&st.silenceTimer, min(max(leaveAt-st.beatAt, st.interval/2), 2*st.interval), st.leaveIfSilent)
	}
}

func (st *Stream) onMessage() {
	if st.unanswered > 0 {
		st.workedAt = st.silentSince
	}
	st.heardAt, st.unanswered = st.session.now(), 0
}

// isAnswerOverdue reports whether, by either clock, a further heartbeat should have been answered by now.
func (st *Stream) isAnswerOverdue() bool {
	return st.session.ports.Now().Since(st.workedAt) > st.interval+overdueAfter
}

func (st *Stream) writeHeartbeat() {
	heartbeat := &pb.Heartbeat{PushSeen: st.pushSeen}
	for _, r := range st.session.sent {
		if r.heldAfter != 0 {
			heartbeat.HeldCount++
			heartbeat.HeldHash ^= r.hash
		}
	}
	st.send(&pb.ClientFrame{Kind: &pb.ClientFrame_Heartbeat{Heartbeat: heartbeat}})
}

// probe asks for a sign of life, unless a heartbeat is already doing so.
func (st *Stream) probe() {
	if st.unanswered == 0 {
		st.sendHeartbeat()
	}
}

func (st *Stream) leaveIfSilent() {
	if st.unanswered > 0 && !st.session.isPinned() {
		st.session.move(unlessAnswered)
	}
}

// watchForAnswers finds a frozen server sooner than regular heartbeats do. A late answer alone proves nothing, because
// the store may be slow, so the session leaves only if a probe gets no answer either.
//
// A queued request expects no answer, so for that request the silence begins with an unanswered regular heartbeat.
// Waiting at a server that answers therefore costs no message.
func (st *Stream) watchForAnswers(delay time.Duration) {
	s := st.session
	since := s.now()
	s.set(&st.overdueTimer, delay, func() {
		isDue, patience := s.expectsAnswer(), time.Duration(0)
		if !isDue {
			patience = st.queuedPatience()
		}
		switch {
		case !isDue && len(s.pending) == 0:
		case st.heardAt > since || patience > 0:
			st.watchForAnswers(cmp.Or(patience, overdueAfter))
		default:
			if isDue {
				st.probe()
			} else if s.earliestDeadline(0) != never {
				// The first heartbeat may be waiting for a slow store. The server answers a second one without
				// repeating that call.
				st.writeHeartbeat()
			}
			s.set(&st.overdueTimer, probeTimeout, func() {
				if st.watchForAnswers(overdueAfter); st.heardAt <= since {
					st.leaveIfSilent()
				}
			})
		}
	})
}

// queuedPatience returns how much longer queued requests wait for the answer to a heartbeat.
func (st *Stream) queuedPatience() time.Duration {
	s := st.session
	// With one address, a move may end the stream of a server that is only slow, so leases keep their own timeline.
	if st.unanswered == 0 || len(s.options.Servers) == 1 && s.earliestDeadline(0) != never {
		return overdueAfter
	}
	return max(0, st.silentSince.Monotonic+overdueAfter-s.now())
}

func (s *Session) expectsAnswer() bool {
	now := s.now()
	for _, r := range s.sent {
		_, isAnswered := s.unsettled[r]
		if r.stage == givenUp && !isAnswered || r.stage == open && (r.position == 0 || now-r.startedAt >= r.Wait) {
			return true
		}
	}
	return false
}

// listHeld lists the leases of a heartbeat. It omits those that have ended since, which need no extension.
func (st *Stream) listHeld(heartbeatID uint64) {
	var ids []uint64
	for id, r := range st.session.sent {
		if r.heldAfter != 0 && r.heldAfter < heartbeatID {
			ids = append(ids, id)
		}
	}
	for isLast := false; !isLast; {
		count := min(len(ids), idsPerFrame)
		isLast = count == len(ids)
		list := &pb.HeldList{HeartbeatId: heartbeatID, RequestIds: ids[:count], Last: isLast}
		st.send(&pb.ClientFrame{Kind: &pb.ClientFrame_HeldList{HeldList: list}})
		ids = ids[count:]
	}
}
