package session

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

var rival = &pb.Holder{ClientName: "rival"}

func expired(holder *pb.Holder) *pb.Denied {
	return &pb.Denied{Reason: pb.Denied_REASON_WAIT_EXPIRED, Holder: holder}
}

func (f *fixture) answerHeartbeats(answer *pb.Extended) {
	f.onFrame = func(w *wire, frame *pb.ClientFrame) {
		if frame.GetHeartbeat() != nil {
			f.After(ms, func() { w.answer(frame.Id, answer) })
		}
	}
}

func TestADenialWithoutAHolderIsCheckedWithoutAWait(t *testing.T) {
	f := start(t, "a")
	h, w := f.request(driver.Request{Wait: 500 * ms}), f.latest()
	f.pass(500 * ms)
	w.answer(h.id, expired(nil))
	equal(f, h.story(), "")
	equal(f, w.last().GetAcquire().WaitMs, 0)
	w.answer(w.last().Id, &pb.Denied{Reason: pb.Denied_REASON_HELD})
	equal(f, h.story(), "failed:HELD")
}

func TestAWaitOutlastsTheLimitOfTheServer(t *testing.T) {
	f := start(t, "a")
	h, w := f.request(driver.Request{Wait: never}), f.latest()
	w.answer(h.id, expired(rival))
	equal(f, w.last().Id > h.id && w.last().GetAcquire().WaitMs == 86_400_000, true)
	f.pass(time.Hour)
	equal(f, h.story(), "")
}

func TestAnOutageEndsARequestOnlyAfterItsTime(t *testing.T) {
	problem := expired(rival)
	problem.StoreProblem = new("down")
	for _, answer := range []proto.Message{problem, failed(codes.Unavailable, "STORE_UNAVAILABLE")} {
		for _, request := range []driver.Request{{Wait: 20 * second}, {DecideWithin: 20 * second}} {
			f := start(t, "a")
			f.onFrame = func(w *wire, frame *pb.ClientFrame) { f.After(ms, func() { w.answer(frame.Id, answer) }) }
			h := f.request(request)
			f.pass(19 * second)
			equal(f, h.story(), "")
			f.pass(3 * second)
			equal(f, h.story(), "failed:STORE_UNAVAILABLE")
		}
	}
}

func TestACancellationTellsAHeldLockFromAnOutage(t *testing.T) {
	for answer, story := range map[*pb.Extended]string{
		{}: "failed:HELD", {StoreUnavailable: new(true)}: "failed:", nil: "failed:",
	} {
		f := start(t, "a")
		if answer != nil {
			f.answerHeartbeats(answer)
		}
		h := f.request(driver.Request{Wait: time.Minute, CancelAfter: 4 * second})
		f.latest().answer(h.id, &pb.Queued{Position: 1, Holder: rival})
		f.pass(4 * second)
		h.cancel()
		equal(f, h.story(), story)
	}
}

func TestAnEarlyCancellationReliesOnADenial(t *testing.T) {
	f := start(t, "a")
	h, w := f.request(driver.Request{Wait: time.Minute, CancelAfter: 60 * ms}), f.latest()
	equal(f, w.last().GetAcquire().WaitMs, 30)
	w.answer(h.id, expired(rival))
	equal(f, w.last().GetAcquire().WaitMs, 60_000)
	h.cancel()
	equal(f, h.failure.Message, `a is held by "rival"`)
	// A longer wait keeps its place in the queue.
	f.request(driver.Request{Wait: time.Minute, CancelAfter: 900 * ms})
	equal(f, w.last().GetAcquire().WaitMs, 60_000)
}

func TestRequestsBeyondTheLimitsAreNotSentUntilThereIsRoom(t *testing.T) {
	f := start(t, "a")
	first := f.hold(driver.Request{})
	f.limits.MaxRequestsPerSession = 1
	w, id := f.latest(), f.lastID
	impatient, patient := f.request(driver.Request{}), f.request(driver.Request{Wait: never})
	equal(f, f.request(driver.Request{Value: strings.Repeat("x", 70_000)}).story(), "failed:FIELD_INVALID")
	f.pass(400 * ms)
	equal(f, impatient.story(), "failed:LIMIT_REACHED")
	equal(f, f.lastID, id)

	first.release()
	w.answer(w.last().Id, &pb.Released{Outcome: pb.Released_OUTCOME_RELEASED})
	f.pass(400 * ms)
	id = w.last().Id
	w.answer(id, grantOf(id, 30*second))
	equal(f, patient.story(), "granted")
}
