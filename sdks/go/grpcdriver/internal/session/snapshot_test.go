package session

import (
	"bytes"
	"testing"
	"time"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

// restore returns a session that has taken and released a lock. All calls return copies of one state, whose system
// has other randomness from then on.
func restore(t *testing.T, number byte) *fixture {
	f := start(t, "a")
	f.hold(driver.Request{}).release()
	f.latest().answer(f.latest().last().Id, &pb.Released{Outcome: pb.Released_OUTCOME_RELEASED})
	f.seed[1] = number
	return f
}

func (f *fixture) connectNext() *wire {
	f.pass(10 * ms)
	return f.accept()
}

func TestCopiesOfASnapshotShareNeitherASessionNorASecret(t *testing.T) {
	for name, request := range map[string]func(*fixture){
		"after the stream has ended": func(f *fixture) {
			f.current.Ended(Unavailable("", "cut"))
			f.pass(second)
			f.request(driver.Request{})
			f.accept()
		},
		"when only the wall clock shows the pause": func(f *fixture) {
			f.suspended = time.Minute
			f.request(driver.Request{})
			f.connectNext()
		},
		"when a heartbeat is unanswered": func(f *fixture) {
			f.pass(6*second + ms)
			f.request(driver.Request{})
			f.connectNext()
		},
		"when an answer has waited in the snapshot": func(f *fixture) {
			f.pass(5 * second)
			f.suspended = time.Minute
			f.latest().answer(f.latest().last().Id, &pb.Extended{})
			f.request(driver.Request{})
			f.connectNext()
		},
		"when a move comes before the request": func(f *fixture) {
			f.suspended = time.Minute
			f.current.GoingAway()
			f.connectNext()
			f.request(driver.Request{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := restore(t, 1), restore(t, 2)
			request(a)
			request(b)
			openA, openB := a.latest().frames[0].GetOpen(), b.latest().frames[0].GetOpen()
			equal(a, openA.Resume || openA.SessionId == openB.SessionId, false)
			equal(a, openA.GetFirstSessionId(), a.wires[0].frames[0].GetOpen().SessionId)
			equal(a, bytes.Equal(openA.SessionSecret, openB.SessionSecret), false)
			equal(a, bytes.Equal(a.latest().last().GetAcquire().Secret, b.latest().last().GetAcquire().Secret), false)
		})
	}
}

func TestAnIdleSessionLeavesItsServerAfterAPauseOnlyIfThatIsSilent(t *testing.T) {
	for server, pause := range []func(*fixture){
		func(f *fixture) { f.suspended = time.Minute },
		func(f *fixture) { f.pass(6*second + ms) },
	} {
		f := start(t, "a", "b")
		f.hold(driver.Request{}).release()
		f.latest().answer(f.latest().last().Id, &pb.Released{Outcome: pb.Released_OUTCOME_RELEASED})
		pause(f)
		f.request(driver.Request{})
		f.connectNext()
		equal(f, len(f.wires) == 2 && f.Server() == server, true)
	}
}

func TestAnIdleSessionKeepsAStreamThatAnswers(t *testing.T) {
	f := restore(t, 1)
	f.onFrame = func(w *wire, frame *pb.ClientFrame) {
		if frame.GetHeartbeat() != nil {
			w.Received(nil)
		}
	}
	f.pass(time.Minute - ms)
	f.request(driver.Request{})
	equal(f, len(f.wires) == 1 && f.latest().last().GetAcquire() != nil, true)
}

func TestASessionWithALeaseKeepsItsStreamAndItsIdentityAfterAPause(t *testing.T) {
	f := start(t, "a")
	f.hold(driver.Request{})
	first := f.latest()
	f.suspended = 10 * second
	f.request(driver.Request{})
	equal(f, first.hasEnded, false)
	equal(f, f.reconnect().frames[0].GetOpen().SessionId, first.frames[0].GetOpen().SessionId)
}
