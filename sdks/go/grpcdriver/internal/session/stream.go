package session

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

const (
	maxMessageBytes = 64 << 10
	// maxPayloadBytes bounds the lists in one frame, and leaves room for the rest of a message.
	maxPayloadBytes = 56 << 10
	// envelopeBytes covers the tag and the length of a frame or an entry.
	envelopeBytes = 4
	// A stream keeps at least this many send times, which are a millisecond or more apart.
	keptSendTimes = 1 << 16
)

// Stream is one call of LeaseService.Session, with the state that does not outlive it.
type Stream struct {
	// Server is an index into Options.Servers.
	Server     int
	session    *Session
	connection Connection
	outbox     []*pb.ClientFrame
	sendTimes  []sendTime
	// releases has the requests whose Release is unanswered, by the id of that frame.
	releases map[uint64]*request

	hasSentOpen, announcedResume, hasTimedOut bool
	// isUnwanted is set if the move that made this stream was cancelled after Open had been sent.
	isUnwanted bool
	// isDismissed is set if a GOAWAY came before a server had accepted the stream.
	isDismissed bool
	serverID    string
	openedAt    time.Duration
	heartbeats
}

// sendTime is no later than the sending of the frames from firstID on.
type sendTime struct {
	firstID uint64
	at      driver.Instant
}

// send gives a frame the next id, and queues it.
func (st *Stream) send(frame *pb.ClientFrame) uint64 {
	st.session.lastID++
	frame.Id = st.session.lastID
	st.queue(frame)
	if frame.GetHeartbeat() == nil && !st.overdueTimer.isSet() {
		st.watchForAnswers(overdueAfter)
	}
	return frame.Id
}

func (st *Stream) queue(frame *pb.ClientFrame) {
	if st.outbox = append(st.outbox, frame); len(st.outbox) == 1 {
		st.connection.Wake()
	}
}

// NextMessage takes as many queued frames as fit into a message, and returns nil if there are none.
func (st *Stream) NextMessage() *pb.SessionRequest {
	if len(st.outbox) == 0 {
		return nil
	}
	limit := min(len(st.outbox), int(st.session.limits.MaxFramesPerMessage))
	count, size := 1, proto.Size(st.outbox[0])+envelopeBytes
	for ; count < limit; count++ {
		if size += proto.Size(st.outbox[count]) + envelopeBytes; size > maxMessageBytes {
			break
		}
	}
	message := &pb.SessionRequest{Frames: st.outbox[:count:count]}
	st.outbox = st.outbox[count:]

	now := st.session.ports.Now()
	if n := len(st.sendTimes); n == 0 || now.Since(st.sendTimes[n-1].at) >= time.Millisecond {
		if n == 2*keptSendTimes {
			st.sendTimes = slices.Delete(st.sendTimes, 0, keptSendTimes)
		}
		st.sendTimes = append(st.sendTimes, sendTime{message.Frames[0].Id, now})
	}
	return message
}

// validity counts a duration from the sending of a frame. It returns false if that moment is unknown.
func (st *Stream) validity(anchor uint64, durationMs uint32) (driver.Validity, bool) {
	next := sort.Search(len(st.sendTimes), func(i int) bool { return st.sendTimes[i].firstID > anchor })
	if next == 0 || anchor > st.session.lastID {
		return driver.Validity{}, false
	}
	return driver.Validity{Sent: st.sendTimes[next-1].at, Duration: fromMs(durationMs)}, true
}

// Received handles a message. Only the current stream counts, and Opened makes a new stream the current one.
func (st *Stream) Received(frames []*pb.ServerFrame) {
	s := st.session
	if st == s.dialing && len(frames) > 0 {
		s.onOpened(frames[0].GetOpened())
	}
	st.onMessage()
	for _, frame := range frames {
		if st == s.current {
			st.dispatch(frame)
		}
	}
	// This comes last, because a frame may have required the move.
	if st == s.current && s.moving == unlessAnswered {
		s.cancelMove()
	}
}

func (st *Stream) dispatch(frame *pb.ServerFrame) {
	s := st.session
	r := s.sent[frame.Id]
	switch kind := frame.Kind.(type) {
	case *pb.ServerFrame_Queued:
		if r.is(open) {
			r.position, r.rival = kind.Queued.Position, cmp.Or(kind.Queued.Holder, r.rival)
		}
	case *pb.ServerFrame_Granted:
		st.pushSeen = kind.Granted.Push
		st.setInterval(kind.Granted.HeartbeatIntervalMs)
		s.onGranted(frame.Id, kind.Granted)
	case *pb.ServerFrame_Denied:
		s.onDenied(r, kind.Denied)
	case *pb.ServerFrame_Failed:
		failure := FailureOf(s.serverName(), status.FromProto(kind.Failed.Status))
		s.onFailed(r, failure)
		s.onReleased(frame.Id, failure)
	case *pb.ServerFrame_Released:
		if kind.Released.Outcome == pb.Released_OUTCOME_UNKNOWN {
			s.onFailedStoreCall()
		}
		s.onReleased(frame.Id, s.releaseFailure(kind.Released.Outcome))
	case *pb.ServerFrame_Extended:
		st.setInterval(kind.Extended.HeartbeatIntervalMs)
		s.onExtended(kind.Extended)
	case *pb.ServerFrame_HeldListRequested:
		st.listHeld(frame.Id)
	case *pb.ServerFrame_Resumed:
		st.pushSeen = kind.Resumed.Push
		st.setInterval(kind.Resumed.HeartbeatIntervalMs)
		s.onResumed(kind.Resumed)
	case *pb.ServerFrame_Lost:
		st.pushSeen = kind.Lost.Push
		s.onLost(s.sent[kind.Lost.RequestId], kind.Lost.Reason == pb.Lost_REASON_REVOKED)
	case *pb.ServerFrame_RevokeRequested:
		if r := s.sent[kind.RevokeRequested.RequestId]; r.is(held) {
			r.isEnding = true
			r.holder.RevokeRequested()
		}
	case *pb.ServerFrame_Draining:
		s.onDraining()
	}
}

// end closes a stream, which may be nil.
func (st *Stream) end() {
	if st != nil {
		st.heartbeatTimer.stop()
		st.silenceTimer.stop()
		st.overdueTimer.stop()
		st.outbox = nil
		st.connection.End()
	}
}
