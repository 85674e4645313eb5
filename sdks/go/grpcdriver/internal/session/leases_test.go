package session

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

func resumedAs(outcome pb.ResumedLease_Outcome, id uint64, validity *pb.Validity) *pb.Resumed {
	return &pb.Resumed{Leases: []*pb.ResumedLease{{RequestId: id, Outcome: outcome, Validity: validity}}}
}

func TestValidityCountsFromTheSendingOfItsAnchor(t *testing.T) {
	f := start(t, "a")
	h, w := f.request(driver.Request{}), f.latest()
	answerLate := func(answer func(anchor uint64) proto.Message) {
		id, sent := w.last().Id, f.clock
		f.pass(900 * ms)
		w.answer(id, answer(id))
		equal(f, deadlineOf(h.Validity), sent+29_695*ms)
	}
	answerLate(func(id uint64) proto.Message { return grantOf(id, 30*second) })
	f.pass(4_100 * ms)
	answerLate(func(id uint64) proto.Message { return extensionOf(validFor(id, 30*second), h.id) })
	w = f.reconnect()
	answerLate(func(id uint64) proto.Message {
		return resumedAs(pb.ResumedLease_OUTCOME_HELD, h.id, validFor(id, 30*second))
	})

	known := h.Validity
	for _, anchor := range []uint64{0, h.id, f.lastID + 1} {
		w.answer(0, extensionOf(validFor(anchor, time.Hour), h.id))
	}
	f.wires[0].answer(0, extensionOf(validFor(f.lastID, time.Hour), h.id))
	equal(f, h.Validity, known)
	f.pass(5 * second)
	w.answer(0, extensionOf(validFor(w.last().Id, second), h.id))
	equal(f, deadlineOf(h.Validity), deadlineOf(known))
}

func TestAResumeReportsHoldAndWaitTimes(t *testing.T) {
	f := start(t, "a")
	limited := f.request(driver.Request{MaxHold: time.Hour})
	released := f.request(driver.Request{HoldLeast: time.Minute, Permit: &driver.Permit{Of: 3}})
	f.request(driver.Request{Wait: time.Minute})
	f.pass(900 * ms)
	permit := grantOf(released.id, 30*second)
	permit.Slot = new(uint32(2))
	f.latest().answer(limited.id, grantOf(limited.id, 30*second))
	f.latest().answer(released.id, permit)
	f.pass(90 * ms)
	released.release()
	resume := f.reconnect().last().GetResume()
	var listed []string
	for _, e := range resume.Entries {
		listed = append(listed, fmt.Sprint(e.Claim, e.GetHeldMs(), e.GetWaitedMs(), e.Acquire.WaitMs, e.Tokens))
	}
	equal(f, strings.Join(listed, "; "), "CLAIM_HELD 1000 0 0 [7]; CLAIM_GIVEN_UP 100 0 0 []; CLAIM_OPEN 0 1000 59000 []")
	equal(f, resume.Entries[0].LeaseId, limited.LeaseID)
	equal(f, resume.Entries[1].Acquire.Permit.GetSlot(), 2)
	f.latest().answer(0, resumedAs(pb.ResumedLease_OUTCOME_RELEASED, released.id, nil))
	equal(f, released.story(), "granted confirmed:true")
}

func TestEachResumeHasANewSecretAndKeepsTheConfirmedOne(t *testing.T) {
	f := start(t, "a")
	h := f.hold(driver.Request{})
	var used [][]byte
	for i := range 12 {
		w := f.reconnect()
		sent := w.last().GetResume().Entries[0].Acquire
		equal(f, bytes.Contains(slices.Concat(used...), sent.Secret), false)
		if used = append(used, sent.Secret); i == 1 {
			w.answer(0, resumedAs(pb.ResumedLease_OUTCOME_HELD, h.id, nil))
		} else if i == 11 {
			equal(f, fmt.Sprint(sent.EarlierSecrets), fmt.Sprint(slices.Concat(used[1:2], used[5:11])))
		}
	}
}

func TestHeartbeatsSummariseOnlyWhatIsHeld(t *testing.T) {
	f := start(t, "a")
	a, b, c := f.hold(driver.Request{}), f.hold(driver.Request{}), f.hold(driver.Request{})
	lost, released, w := f.hold(driver.Request{Names: []string{"x", "y"}}), f.hold(driver.Request{}), f.latest()
	w.answer(0, &pb.Lost{RequestId: lost.id, Push: 99})
	released.release()
	f.pass(second)
	beat := w.last()
	want := &pb.Heartbeat{PushSeen: 99, HeldCount: 3, HeldHash: 0x9f20<<48 | (a.id ^ b.id ^ c.id)}
	equal(f, beat.GetHeartbeat().String(), want.String())

	f.hold(driver.Request{})
	w.answer(beat.Id, &pb.HeldListRequested{})
	equal(f, fmt.Sprint(slices.Sorted(slices.Values(w.last().GetHeldList().RequestIds))), "[2 3 4]")
	// Its other name is still taken.
	lost.release()
	equal(f, w.last().GetRelease().GetRequestId(), lost.id)
}

func TestALossIsReportedInTheReleaseAndInAResume(t *testing.T) {
	f := start(t, "a")
	for _, isLost := range []bool{false, true} {
		h := f.hold(driver.Request{})
		h.Release(isLost, func(*driver.Failure) {})
		equal(f, f.latest().last().GetRelease().GetLost(), isLost)
		equal(f, f.resumeEntry(f.sent[h.id]).GetLost(), isLost)
	}
}

func TestAShorterIntervalCountsFromTheLastHeartbeat(t *testing.T) {
	f := start(t, "a")
	h := f.request(driver.Request{})
	f.pass(600 * ms)
	grant := grantOf(h.id, 3*second)
	grant.HeartbeatIntervalMs = 500
	f.latest().answer(h.id, grant)
	equal(f, f.latest().last().GetHeartbeat().GetHeldCount(), 1)
}

func TestAGrantThatIsUnwantedOrNearlyOverIsReleased(t *testing.T) {
	f := start(t, "a")
	cancelled, late, w := f.request(driver.Request{}), f.request(driver.Request{}), f.latest()
	cancelled.cancel()
	equal(f, w.last().GetCancel().GetRequestId(), cancelled.id)
	f.pass(940 * ms)
	for _, id := range []uint64{cancelled.id, late.id, 999} {
		w.answer(id, grantOf(id, second))
		equal(f, w.last().GetRelease().GetRequestId(), id)
	}
	equal(f, cancelled.story()+late.story(), "failed:")
	f.pass(50 * ms)
	equal(f, len(w.last().GetAcquire().EarlierSecrets), 0)
	w.answer(w.last().Id, grantOf(w.last().Id, second))
	w.answer(0, &pb.RevokeRequested{RequestId: w.last().Id})
	equal(f, late.story(), "granted revoked")
}

func TestAHolderThatAwaitsItsReleaseLearnsOfAnOutage(t *testing.T) {
	f := start(t, "a")
	h, outage := f.hold(driver.Request{}), &driver.Failure{IsTransient: true}
	h.release()
	f.onDial = func(w *wire) { w.Ended(outage) }
	f.latest().Ended(outage)
	f.pass(second)
	equal(f, h.failure, outage)
}

func TestAnUnconfirmedReleaseIsForgottenAfterATTL(t *testing.T) {
	f := start(t, "a")
	h := f.hold(driver.Request{})
	h.release()
	f.onDial = func(w *wire) { w.Ended(&driver.Failure{Reason: "SESSION_SECRET_MISMATCH"}) }
	f.pass(29 * second)
	equal(f, h.story(), "granted")
	f.pass(10 * second)
	equal(f, h.story(), "granted confirmed:false")
	equal(f, len(f.alarms), 0)
}

// releaseInVain releases a lease at a server whose store does not confirm that.
func (f *fixture) releaseInVain() *holder {
	h, w := f.hold(driver.Request{HoldLeast: 20 * second}), f.latest()
	f.pass(500 * ms)
	h.release()
	w.answer(w.last().Id, &pb.Released{Outcome: pb.Released_OUTCOME_UNKNOWN})
	equal(f, h.story(), "granted confirmed:false")
	return h
}

func TestAReleaseThatTheStoreDidNotConfirmIsTakenToTheNextServer(t *testing.T) {
	f := start(t, "a", "b")
	h := f.releaseInVain()
	w := f.accept()
	entry := w.last().GetResume().Entries[0]
	equal(f, fmt.Sprint(w.Server, entry.Claim, entry.GetHeldMs()), "1 CLAIM_GIVEN_UP 500")
	w.answer(0, resumedAs(pb.ResumedLease_OUTCOME_UNKNOWN, h.id, nil))
	w = f.reconnect()
	equal(f, len(w.last().GetResume().GetEntries()), 1)
	w.answer(0, resumedAs(pb.ResumedLease_OUTCOME_RELEASED, h.id, nil))
	equal(f, f.isIdle(), true)
	equal(f, h.story(), "granted confirmed:false")
}

func TestAnUnsettledReleaseCausesNoTrafficAndIsForgottenAfterATTL(t *testing.T) {
	f := start(t, "a")
	f.releaseInVain()
	f.answerHeartbeats(&pb.Extended{})
	f.pass(30 * second)
	// Open, Acquire, Release and the regular heartbeats.
	equal(f, len(f.latest().frames), 3+6)
	equal(f, f.isIdle(), true)
}

func TestAnUnsettledReleaseDoesNotProlongAClose(t *testing.T) {
	f := start(t, "a")
	f.releaseInVain()
	f.Close(func() {})
	equal(f, f.latest().last().GetClose() != nil, true)
}

func TestUnsettledReleasesAreBoundedAndTakeNoRoomFromRequests(t *testing.T) {
	f := start(t, "a")
	f.releaseInVain()
	f.limits.MaxRequestsPerSession = 2
	f.releaseInVain()
	f.hold(driver.Request{})
	equal(f, f.hold(driver.Request{}).story(), "granted")
	equal(f, len(f.reconnect().last().GetResume().Entries), 3)
}

func TestAReleaseOutlastsAnOutage(t *testing.T) {
	f := start(t, "a")
	h, waiter := f.hold(driver.Request{}), f.request(driver.Request{Wait: time.Minute})
	h.release()
	waiter.cancel()
	f.pass(time.Hour)
	for f.dialing == nil {
		f.pass(10 * ms)
	}
	w := f.accept()
	entries := w.last().GetResume().GetEntries()
	equal(f, len(entries), 1)
	equal(f, entries[0].Claim, pb.ResumeEntry_CLAIM_GIVEN_UP)
	w.answer(0, resumedAs(pb.ResumedLease_OUTCOME_RELEASED, h.id, nil))
	equal(f, h.story(), "granted confirmed:true")
}

func TestCloseReconnectsToWithdrawARequest(t *testing.T) {
	f := start(t, "a")
	h, isClosed := f.request(driver.Request{}), false
	h.cancel()
	f.Close(func() { isClosed = true })
	w := f.reconnect()
	w.answer(0, resumedAs(pb.ResumedLease_OUTCOME_RELEASED, h.id, nil))
	equal(f, w.last().GetClose() != nil && !isClosed, true)
	w.answer(0, &pb.Closed{})
	equal(f, w.hasEnded, false)
	w.Ended(Unavailable("", "the stream has ended"))
	equal(f, isClosed, true)
}
