// Package session has the client's side of docs/internals/protocol.md. It does no I/O, reads no clock and starts no
// goroutine: all of that comes through Ports. A Session is not safe for concurrent use, so its owner holds one mutex
// for every method and timer. A frame's id, its place in the stream and the set of held leases then change together.
package session

import (
	"fmt"
	"math/rand/v2"
	"time"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

const protocolVersion = 1

// Ports connects a session to the world. No port calls the session before it has returned.
type Ports interface {
	Now() driver.Instant
	// NewSeed returns the source of a session's secrets. It must be unpredictable, also to a copy of this process.
	NewSeed() [32]byte
	// After calls due after the delay, unless stop is called first.
	After(delay time.Duration, due func()) (stop func())
	// Dial opens a new connection for a stream, and reports to the stream's methods. If the server has several IP
	// addresses, that of the previous connection is tried last. previous may be nil.
	Dial(stream *Stream, previous Connection) Connection
	Logf(format string, args ...any)
}

// Connection carries one stream.
type Connection interface {
	// Wake announces that Stream.NextMessage has something to send.
	Wake()
	End()
}

// Options configures a session.
type Options struct {
	Servers         []string
	Name, Namespace string
	PreferFirst     bool
}

// Session has the leases and requests of one client, which outlive its streams. It connects at the first request.
type Session struct {
	ports   Ports
	options Options
	random  *rand.ChaCha8
	id      string
	firstID *string // nil during the first session
	secret  []byte
	lastID  uint64
	// limits are those of the latest server.
	limits       *pb.Limits
	leasesPinned bool

	// pending has the requests whose callers wait, and sent has those that a server may know, by their ids.
	pending map[*request]struct{}
	sent    map[uint64]*request
	// unsettled is the part of sent whose release a server could not confirm. It stays only to be listed in a resume.
	unsettled map[*request]struct{}
	// started counts all requests.
	started uint64

	link
	failover failover
	// onClosed is set once Close has been called.
	onClosed   func()
	closeTimer timer
	isStopped  bool
}

// New returns a session that is not yet connected.
func New(ports Ports, options Options) *Session {
	s := &Session{ports: ports, options: options}
	s.limits = &pb.Limits{DefaultTtlMs: 30_000}
	s.pending, s.sent, s.unsettled = map[*request]struct{}{}, map[uint64]*request{}, map[*request]struct{}{}
	s.previous, s.lastServer = make([]Connection, len(options.Servers)), -1
	s.newIdentity()
	return s
}

// Close ends a session that has neither callers nor leases, and calls done when nothing is left at a server.
func (s *Session) Close(done func()) {
	for r := range s.unsettled {
		s.forget(r, nil)
	}
	s.onClosed = done
	s.continueClose()
}

func (s *Session) continueClose() {
	switch {
	case s.onClosed == nil || len(s.sent) > 0:
	case s.current == nil:
		s.Stop()
	default:
		s.current.send(&pb.ClientFrame{Kind: &pb.ClientFrame_Close{Close: &pb.Close{}}})
		// The session stops when the server ends the stream, because a cancellation would show as an error in traces.
		// Everything is released, so a silent server need not delay the caller for long.
		s.set(&s.closeTimer, overdueAfter, s.Stop)
	}
}

// Stop ends all streams and timers, and fails whatever waits for a server.
func (s *Session) Stop() {
	done := s.onClosed
	s.isStopped, s.onClosed = true, nil
	s.endAttempts()
	s.current.end()
	s.current = nil
	s.failover.timer.stop()
	s.closeTimer.stop()
	s.dismissalTimer.stop()
	for r := range s.pending {
		s.fail(r, s.unavailable("the client is closed"))
	}
	for _, r := range s.sent {
		s.forget(r, s.unconfirmed())
	}
	if done != nil {
		done()
	}
}

func (s *Session) isIdle() bool { return len(s.pending)+len(s.sent) == 0 }

// dropOverdueStream ends an unused stream that may stem from a snapshot of this process, so that the next one has a new
// session.
func (s *Session) dropOverdueStream() {
	st := s.current
	if st == nil || len(s.sent) > 0 || !st.isAnswerOverdue() {
		return
	}
	// A pause of this process is no reason to leave a working server for one that may be down.
	if isSilent := st.unanswered > 0 && s.now()-st.silentSince.Monotonic >= overdueAfter; !isSilent && s.moving == noMove {
		s.lastServer = st.Server - 1
	}
	st.Ended(s.unavailable("no answer to a heartbeat"))
}

// newIdentity starts a new session with new randomness, because the copies of a snapshot would share the old one's
// leases. The id is a UUIDv7.
func (s *Session) newIdentity() {
	if s.firstID == nil && s.lastOpenID > 0 {
		s.firstID = new(s.id)
	}
	s.random = rand.NewChaCha8(s.ports.NewSeed())
	ms, b := s.ports.Now().Wall.Milliseconds(), s.newSecret()
	b[0], b[2] = b[0]&0x0f|0x70, b[2]&0x3f|0x80
	s.id = fmt.Sprintf("%08x-%04x-%x-%x-%x", uint32(ms>>16), uint16(ms), b[:2], b[2:4], b[4:10])
	s.secret = s.newSecret()
}

func (s *Session) newSecret() []byte {
	secret := make([]byte, 16)
	s.random.Read(secret)
	return secret
}

// jitter returns between half and all of a pause.
func (s *Session) jitter(pause time.Duration) time.Duration {
	return pause - time.Duration(s.random.Uint64()%uint64(pause/2+1))
}

func (s *Session) now() time.Duration { return s.ports.Now().Monotonic }

// timer is at most one planned call.
type timer struct{ cancel func() }

func (s *Session) set(t *timer, delay time.Duration, due func()) {
	t.stop()
	t.cancel = s.ports.After(delay, func() {
		t.cancel = nil
		due()
	})
}

func (t *timer) isSet() bool { return t.cancel != nil }

func (t *timer) stop() {
	if t.isSet() {
		t.cancel()
		t.cancel = nil
	}
}

func fromMs(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }
