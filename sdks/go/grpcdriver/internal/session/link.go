package session

import (
	"maps"
	"slices"
	"time"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

const (
	// attemptTimeout applies to connecting, and again to the answer to Open.
	attemptTimeout  = 3 * time.Second
	firstPause      = 10 * time.Millisecond
	basePause       = 50 * time.Millisecond
	maxPause        = time.Second
	maxAdvisedPause = 30 * time.Second
	// A stream that has lasted this long resets the backoff.
	stableAfter = 2 * time.Second
	// A proxy that allows one call per connection sends a GOAWAY at the start of every stream. The first is followed at
	// once, and the others after pauses that grow to four minutes.
	dismissalPause = 500 * time.Millisecond
	maxDoublings   = 9
	// Open leaves this many ids for the frames that the old stream still carries.
	reservedIDs = 1 << 20
)

// A move replaces a stream that is still connected, and keeps using it until a server has accepted the new one.
type move int

const (
	noMove move = iota
	// A move to a preferred server gets one attempt.
	ifAccepted
	// A move from a silent server is cancelled if that server answers after all.
	unlessAnswered
	required
)

// link is the state with which a session finds a server, and leaves it.
type link struct {
	// A server has accepted current, but not yet dialing. Either may be nil.
	current, dialing *Stream
	moving           move
	// attemptTimer limits the attempt of dialing, and otherwise starts the next one.
	attemptTimer timer
	// drainAttempts is how many more attempts may be refused before the session drops a draining server anyway.
	drainAttempts int
	drainUntil    time.Duration
	// dismissals counts the streams in a row that got a GOAWAY before a server had accepted them.
	dismissals     int
	dismissalTimer timer

	lastServer int
	// previous has the latest connection to each server.
	previous   []Connection
	lastOpenID uint64
	// failures counts towards the backoff. refusals counts the permanent failures in a row.
	failures, refusals int
	// linkFailure says why there is no current stream.
	linkFailure *driver.Failure
	wasAccepted bool
}

// Server returns the index of the current server, or -1.
func (s *Session) Server() int {
	if s.current == nil {
		return -1
	}
	return s.current.Server
}

// ReturnTo tries once to move to an earlier server.
func (s *Session) ReturnTo(server int) {
	if server < s.Server() && s.moving == noMove && s.dialing == nil && !s.isPinned() {
		s.lastServer = server - 1
		s.move(ifAccepted)
	}
}

// minTries is how often something must fail before the servers count as unavailable.
func (s *Session) minTries() int { return len(s.options.Servers) + 2 }

// isPinned reports whether the session has a lease that any other server would report as lost.
func (s *Session) isPinned() bool { return s.leasesPinned && s.earliestDeadline(0) != never }

func (s *Session) dial() {
	count := len(s.options.Servers)
	s.lastServer = (s.lastServer + 1) % count
	// A stream may be asked to leave only because of its age, so a preferred server gets a chance too.
	if s.lastServer == s.Server() && !s.isPinned() && !(s.drainAttempts > 0 && s.startsAtFirst()) {
		s.lastServer = (s.lastServer + 1) % count
	}
	st := &Stream{Server: s.lastServer, session: s, releases: map[uint64]*request{}}
	st.connection = s.ports.Dial(st, s.previous[st.Server])
	s.dialing, s.previous[st.Server] = st, st.connection
	s.limitAttempt()
}

func (s *Session) limitAttempt() {
	s.set(&s.attemptTimer, attemptTimeout, func() {
		s.dialing.hasTimedOut = true
		s.dialing.Ended(Unavailable(s.options.Servers[s.lastServer], "no answer"))
	})
}

// Connected reports that the stream can carry frames.
func (st *Stream) Connected() {
	s := st.session
	if s.dropOverdueStream(); st != s.dialing {
		return
	}
	// The current stream may gain requests before the new one takes over.
	st.hasSentOpen, st.announcedResume = true, len(s.sent) > 0 || s.current != nil
	if !st.announcedResume {
		s.newIdentity()
	}
	if s.lastOpenID = max(s.lastOpenID, s.lastID) + 1; s.current != nil {
		s.lastOpenID += reservedIDs
	}
	st.queue(&pb.ClientFrame{Id: s.lastOpenID, Kind: &pb.ClientFrame_Open{Open: &pb.Open{
		ProtocolVersion: protocolVersion, SessionId: s.id, SessionSecret: s.secret,
		ClientName: s.options.Name, Namespace: s.options.Namespace, Resume: st.announcedResume,
		KnowsOtherServers: new(len(s.options.Servers) > 1), FirstSessionId: s.firstID,
	}}})
	s.limitAttempt()
}

func (s *Session) onOpened(opened *pb.Opened) {
	st, limits := s.dialing, opened.GetLimits()
	// A server without these limits would ignore parts of a request, and so grant another kind of lock.
	if opened.GetProtocolVersion() != protocolVersion || limits.GetMaxPermits() == 0 || limits.MaxValueBytes == nil {
		st.Ended(&driver.Failure{Message: "unsupported server version at " + s.options.Servers[st.Server]})
		return
	}
	// If Open has reached the current server, it has ended the old stream there, and the move must go on.
	if st.isUnwanted && s.moving != required && s.current != nil && s.current.serverID != opened.ServerId {
		s.stay()
		return
	}
	s.detach()
	s.attemptTimer.stop()
	s.current, s.dialing, s.lastID = st, nil, max(s.lastID, s.lastOpenID)
	s.refusals, s.linkFailure, s.wasAccepted = 0, nil, true
	s.limits, s.leasesPinned = limits, opened.GetLeasesPinned()
	st.serverID, st.openedAt, st.beatAt = opened.ServerId, s.now(), s.now()
	st.workedAt = s.ports.Now()
	st.setInterval(opened.HeartbeatIntervalMs)
	if st.announcedResume {
		s.resume()
	}
	for _, r := range slices.SortedFunc(maps.Keys(s.pending), byAge) {
		if r.stage == unsent && !r.retryTimer.isSet() {
			s.ask(r)
		}
	}
	if st.isDismissed {
		s.set(&s.dismissalTimer, dismissalPause*(1<<min(s.dismissals, maxDoublings)-1), st.GoingAway)
		s.dismissals++
	} else {
		s.dismissals = 0
	}
	s.continueClose()
}

// GoingAway reports a GOAWAY. It may come from a proxy, behind which the stream keeps working.
func (st *Stream) GoingAway() {
	s := st.session
	if st != s.current {
		st.isDismissed = true
		return
	}
	// A broken connection is also reported like this, so the attempt follows the backoff.
	if s.moving = required; s.dialing == nil {
		if s.isPinned() {
			s.lastServer = st.Server - 1
		}
		if s.isStable() {
			s.failures = 0
		}
		s.planAttempt(0)
	}
}

func (s *Session) onDraining() {
	if s.drainAttempts == 0 {
		fromFirst := s.startsAtFirst() && s.dialing == nil
		if s.beginDrainRound(fromFirst); fromFirst {
			s.lastServer = -1
		}
	}
	s.move(required)
}

// beginDrainRound allows one attempt at each other server, and with includesCurrent also at the draining one.
func (s *Session) beginDrainRound(includesCurrent bool) {
	count := len(s.options.Servers)
	s.drainAttempts, s.drainUntil = max(1, count-1), s.now()+attemptTimeout
	if includesCurrent {
		s.drainAttempts, s.drainUntil = count, s.now()+time.Duration(count)*attemptTimeout
	}
}

// countDrainFailure drops a draining server after a round of refusals, because its replacement may be waiting for it to
// exit. A timeout shows a server that is only slow, so the session keeps the stream that still extends its leases.
func (s *Session) countDrainFailure(attempt *Stream) {
	if attempt.hasTimedOut {
		s.beginDrainRound(s.startsAtFirst())
	} else if s.drainAttempts--; s.drainAttempts == 0 || s.now() >= s.drainUntil {
		s.detach()
	}
}

// startsAtFirst is false for a young stream, because a server that drains one is stopping.
func (s *Session) startsAtFirst() bool { return s.options.PreferFirst && s.isStable() }

func (s *Session) isStable() bool {
	return s.current != nil && s.now()-s.current.openedAt >= stableAfter
}

func (s *Session) move(kind move) {
	if s.current == nil {
		return
	}
	if s.moving == noMove && s.isStable() {
		s.failures = 0
	}
	if s.moving = max(s.moving, kind); s.dialing == nil {
		s.dial()
	}
}

func (s *Session) cancelMove() {
	if s.moving = noMove; s.dialing != nil && s.dialing.hasSentOpen {
		s.dialing.isUnwanted = true
	} else {
		s.stay()
	}
}

// stay ends the attempts of a cancelled move, and starts again if the server has fallen silent once more.
func (s *Session) stay() {
	s.endAttempts()
	s.lastServer, s.previous[s.Server()] = s.Server(), s.current.connection
	if s.moving != noMove {
		s.dial()
	}
}

func (s *Session) endAttempts() {
	s.attemptTimer.stop()
	s.dialing.end()
	s.dialing = nil
}

func (s *Session) detach() {
	if s.isStable() {
		s.failures = 0
	}
	s.current.end()
	s.current, s.moving, s.drainAttempts = nil, noMove, 0
}

// Ended reports that the stream has failed. Nothing is released because of that.
func (st *Stream) Ended(failure *driver.Failure) {
	s := st.session
	switch {
	case st == s.current:
		// Only the connection may have failed, so leases that cannot move try their own server first.
		if s.isPinned() && s.dialing == nil {
			s.lastServer = st.Server - 1
		}
		s.detach()
		s.linkFailure = Unavailable(failure.Server, failure.Message)
	case st != s.dialing:
		return
	case s.current != nil && s.moving <= ifAccepted:
		s.moving = noMove
		s.stay()
		return
	default:
		if s.endAttempts(); s.drainAttempts > 0 {
			s.countDrainFailure(st)
		}
		s.onFailedAttempt(failure)
	}
	if s.dialing == nil {
		s.planAttempt(failure.RetryAfter)
	}
	if s.current == nil {
		s.continueClose()
	}
}

func (s *Session) onFailedAttempt(failure *driver.Failure) {
	if s.current != nil {
		return
	}
	// A session belongs to the identity that opened it, which a new token may have changed. The next Open has a new one.
	if failure.Reason == "SESSION_SECRET_MISMATCH" && len(s.sent) == 0 {
		return
	}
	s.linkFailure = failure
	s.reportObstacle(failure)
	// Credentials and certificates that have worked before are probably being rotated.
	mayPass := s.wasAccepted && slices.Contains([]string{"", "UNAUTHENTICATED", "TLS_REQUIRED"}, failure.Reason)
	if s.refusals++; failure.IsTransient || mayPass {
		s.refusals = 0
	}
	maxRefusals := len(s.options.Servers)
	if failure.Reason == "UNAUTHENTICATED" {
		// The second attempt reloads the token, which may just have been rotated.
		maxRefusals = max(maxRefusals, 2)
	}
	isFinal := s.refusals >= maxRefusals
	if isFinal {
		s.refusals = 0
	}
	for r := range s.pending {
		if isFinal || s.failures >= s.minTries() && s.isOver(r) {
			s.fail(r, failure)
		}
	}
	if s.failures == s.minTries() && !s.isIdle() {
		s.ports.Logf("server unavailable: %s: %s; still trying", failure.Server, failure.Message)
	}
}

// planAttempt tries each server once without backoff. An idle session reconnects only at its next request.
func (s *Session) planAttempt(advised time.Duration) {
	count, pause := len(s.options.Servers), firstPause
	if rounds := s.failures / count; rounds > 0 {
		pause = min(basePause<<min(rounds, 10), maxPause)
	}
	if pause = s.jitter(pause); count == 1 {
		pause = max(pause, min(advised, maxAdvisedPause))
	}
	s.failures++
	s.set(&s.attemptTimer, pause, func() {
		if s.current != nil || !s.isIdle() {
			s.dial()
		} else if s.failures, s.refusals, s.linkFailure = 0, 0, nil; s.options.PreferFirst {
			s.lastServer = -1
		}
	})
}
