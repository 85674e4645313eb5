package session

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

// replicas plays servers that renew a lease as late as the protocol allows.
type replicas struct {
	*fixture
	ttl, answerTime time.Duration
	isFirstFrozen   bool
	renewedAt       map[uint64]time.Duration
	holders         []*holder
}

func holdAtReplicas(t *testing.T, count int, ttl, answerTime time.Duration) *replicas {
	r := &replicas{fixture: start(t, "a", "b"), ttl: ttl, answerTime: answerTime, renewedAt: map[uint64]time.Duration{}}
	r.onDial = func(w *wire) { r.later(w, w.Connected) }
	r.onFrame = func(w *wire, frame *pb.ClientFrame) {
		answer := r.answerTo(w, frame)
		r.later(w, func() { w.answer(frame.Id, answer) })
	}
	for i := range count {
		if r.holders = append(r.holders, r.request(driver.Request{})); i < 40 {
			r.pass(ttl / 100)
		}
	}
	r.pass(3 * answerTime)
	return r
}

func (r *replicas) later(w *wire, action func()) {
	if w.Server > 0 || !r.isFirstFrozen {
		r.After(r.answerTime, action)
	}
}

func (r *replicas) answerTo(w *wire, frame *pb.ClientFrame) proto.Message {
	switch {
	case frame.GetOpen() != nil:
		return w.opened(r.ttl / 6)
	case frame.GetAcquire() != nil:
		r.renewedAt[frame.Id] = r.clock
		return grantOf(frame.Id, r.ttl)
	case frame.GetResume() != nil:
		resumed := &pb.Resumed{}
		for _, entry := range frame.GetResume().Entries {
			r.renewedAt[entry.RequestId] = r.clock
			proto.Merge(resumed, resumedAs(pb.ResumedLease_OUTCOME_HELD, entry.RequestId, validFor(frame.Id, r.ttl)))
		}
		return resumed
	}
	var due []uint64
	for id, at := range r.renewedAt {
		if r.clock+r.ttl/6-at > r.ttl/2 {
			due, r.renewedAt[id] = append(due, id), r.clock
		}
	}
	return extensionOf(validFor(frame.Id, r.ttl), due...)
}

func (r *replicas) expectLeasesToKeep(left, during time.Duration) {
	for end := r.clock + during; r.clock < end; r.pass(r.ttl / 200) {
		for _, h := range r.holders {
			if got := deadlineOf(h.Validity) - r.clock; got <= left {
				r.Fatalf("one of %d leases of %v has only %v left", len(r.holders), r.ttl, got)
			}
		}
	}
}

func TestASessionThatListsAFrozenAndAHealthyReplicaLosesNoLease(t *testing.T) {
	for _, ttl := range []time.Duration{second, 5 * second, 30 * second, 90 * second} {
		for count, moments := range map[int]time.Duration{1: 24, 40: 6, 2000: 1} {
			for moment := range moments {
				r := holdAtReplicas(t, count, ttl, min(ttl/30, second))
				r.pass(ttl / 2 * moment / moments)
				r.isFirstFrozen = true
				r.expectLeasesToKeep(ttl/5, 2*ttl)
			}
		}
	}
}

func TestAnswersThatAreAThirdOfTheTTLLateCostNoLease(t *testing.T) {
	for _, ttl := range []time.Duration{second, 6 * second, 30 * second} {
		r := holdAtReplicas(t, 16, ttl, ms)
		r.answerTime = ttl / 3
		r.expectLeasesToKeep(driver.AbortMargin(ttl), 10*ttl)
	}
}

func TestAnUnansweredRequestLeavesOnlyASilentServer(t *testing.T) {
	for _, isAlive := range []bool{false, true} {
		f := start(t, "a", "b")
		if isAlive {
			f.answerHeartbeats(&pb.Extended{})
		}
		h := f.request(driver.Request{})
		f.pass(2_500 * ms)
		equal(f, f.latest().Server == 0, isAlive)
		f.pass(2_500 * ms)
		equal(f, h.story(), "failed:")
	}
}

// queue starts a long wait, which the server reports as queued.
func (f *fixture) queue() {
	h := f.request(driver.Request{Wait: never})
	f.latest().answer(h.id, &pb.Queued{Position: 1})
}

func TestAQueuedRequestLeavesAFrozenServerSoonAfterItsNextHeartbeat(t *testing.T) {
	for _, servers := range [][]string{{"a", "b"}, {"balancer"}} {
		for moment := range time.Duration(12) {
			f := start(t, servers...)
			f.pass(moment * 70 * ms)
			f.answerHeartbeats(&pb.Extended{})
			f.queue()
			f.pass(time.Minute + ms + moment*400*ms)
			// Open, Acquire and the regular heartbeats.
			equal(f, len(f.latest().frames), 2+12)
			f.onFrame = nil
			f.pass(7_499*ms - ms - moment*400*ms)
			equal(f, len(f.wires), 1)
			f.pass(ms)
			equal(f, len(f.wires), 2)
		}
	}
}

func TestAQueuedRequestMovesLeasesOnlyFromASilentServerToAnother(t *testing.T) {
	for _, c := range []struct {
		servers      []string
		answersProbe bool
		streams      int
	}{{[]string{"a", "b"}, false, 2}, {[]string{"a", "b"}, true, 1}, {[]string{"a"}, false, 1}} {
		f := start(t, c.servers...)
		f.hold(driver.Request{})
		f.queue()
		f.pass(5_500 * ms)
		// The regular heartbeat waits for the store.
		if c.answersProbe {
			f.answerHeartbeats(&pb.Extended{})
		}
		f.pass(4 * second)
		equal(f, len(f.wires), c.streams)
	}
}

func TestACancelledMoveGoesOnOnlyAtTheSameServer(t *testing.T) {
	for _, other := range []string{"a", "b"} {
		f := start(t, "a", other)
		f.request(driver.Request{})
		f.pass(2_500 * ms)
		old, next := f.wires[0], f.wires[1]
		next.Connected()
		old.Received(nil)
		next.answer(0, next.opened(second))
		equal(f, old.hasEnded, other == "a")
		equal(f, next.hasEnded, other == "b")
	}
}

func TestADrainingStreamStaysInUseUntilAnotherIsAccepted(t *testing.T) {
	f := start(t, "a", "b")
	h, old := f.hold(driver.Request{}), f.latest()
	old.answer(0, &pb.Draining{})
	next := f.latest()
	next.Connected()
	h.release()
	equal(f, old.last().Id < next.last().Id, true)
	old.answer(old.last().Id, &pb.Released{Outcome: pb.Released_OUTCOME_RELEASED})
	equal(f, h.story(), "granted confirmed:true")
	next.answer(0, next.opened(second))
	equal(f, old.hasEnded && proto.Equal(next.last().GetResume(), &pb.Resume{Last: true}), true)

	next.answer(0, &pb.Draining{})
	f.latest().Ended(Unavailable("a", "refused"))
	equal(f, next.hasEnded, true)
}

func TestADrainingStreamOutlastsAttemptsThatTimeOut(t *testing.T) {
	// The last server is slow, and any other refuses.
	for _, servers := range [][]string{{"balancer"}, {"a", "b"}, {"a", "b", "c"}} {
		for _, prefersFirst := range []bool{false, true} {
			for _, connects := range []bool{false, true} {
				f := start(t, servers...)
				f.options.PreferFirst = prefersFirst
				h, old := f.hold(driver.Request{}), f.latest()
				f.answerHeartbeats(&pb.Extended{})
				f.pass(stableAfter)
				refuse := func(w *wire) { w.Ended(Unavailable("", "refused")) }
				f.onDial = func(w *wire) {
					if w.Server < len(servers)-1 {
						refuse(w)
					} else if connects {
						w.Connected()
					}
				}
				old.answer(0, &pb.Draining{})
				f.pass(20 * second)
				equal(f, old.hasEnded, false)
				equal(f, len(f.wires) > 4, true)
				equal(f, h.story(), "granted")

				f.onDial = refuse
				f.pass(2*attemptTimeout + time.Duration(len(servers)+1)*maxPause)
				equal(f, old.hasEnded, true)
			}
		}
	}
}

func TestOpenSaysWhetherThereAreOtherServers(t *testing.T) {
	for _, servers := range [][]string{{"a"}, {"a", "b"}} {
		f := start(t, servers...)
		f.request(driver.Request{Wait: never})
		w := f.accept()
		f.pass(10 * ms)
		equal(f, w.frames[0].GetOpen().GetKnowsOtherServers(), len(servers) > 1)
	}
}

func TestAPinnedLeaseStaysWithItsServer(t *testing.T) {
	f := start(t, "a", "b")
	f.hold(driver.Request{})
	f.leasesPinned = true
	f.pass(21 * second)
	equal(f, len(f.wires), 2)
	equal(f, f.latest().Server, 0)
}

func TestMovesDuringAnOutageLeaveTheConfirmedSecret(t *testing.T) {
	f := start(t, "balancer")
	f.hold(driver.Request{})
	f.answerHeartbeats(&pb.Extended{StoreUnavailable: new(true)})
	f.onDial = func(*wire) { f.accept() }
	f.pass(30 * second)
	equal(f, len(f.wires), 1+6)
}

func TestARefusalEndsWaitsUnlessCredentialsHaveWorked(t *testing.T) {
	f := start(t, "a", "b")
	refuse := func(w *wire) { w.Ended(&driver.Failure{Reason: "UNAUTHENTICATED"}) }
	f.onDial = refuse
	h := f.request(driver.Request{Wait: never})
	f.pass(time.Minute)
	equal(f, h.story(), "failed:UNAUTHENTICATED")
	equal(f, len(f.wires), 2)

	f.onDial = nil
	h = f.request(driver.Request{Wait: never})
	f.onDial = refuse
	refuse(f.latest())
	f.pass(time.Minute)
	equal(f, h.story(), "")
}

func TestTheOnlyServerGetsASecondAttemptAfterARefusedToken(t *testing.T) {
	f := start(t, "a")
	f.onDial = func(w *wire) { w.Ended(&driver.Failure{Reason: "UNAUTHENTICATED"}) }
	for requests := 1; requests <= 2; requests++ {
		h := f.request(driver.Request{Wait: never})
		for h.failure == nil {
			f.pass(ms)
		}
		equal(f, h.story(), "failed:UNAUTHENTICATED")
		equal(f, len(f.wires), 2*requests)
	}
}

func TestAServerThatWouldIgnoreFieldsGetsNoRequest(t *testing.T) {
	f := start(t, "a")
	f.onDial = func(w *wire) {
		w.Connected()
		w.answer(0, &pb.Opened{ProtocolVersion: 1, Limits: &pb.Limits{}})
	}
	equal(f, f.request(driver.Request{IsShared: true}).failure.IsTransient, false)
	equal(f, len(f.latest().frames), 1)
}

func TestAServerThatFreezesDuringAResumeIsLeftInTime(t *testing.T) {
	f := start(t, "a", "b", "c")
	h := f.request(driver.Request{})
	f.latest().answer(h.id, grantOf(h.id, 3*second))
	f.reconnect()
	f.pass(2 * second)
	equal(f, f.latest().Server, 2)
}

func TestRepeatedGoawaysFollowTheBackoff(t *testing.T) {
	f := start(t, "a")
	f.onDial = func(*wire) { f.After(ms, f.accept().GoingAway) }
	f.request(driver.Request{Wait: never})
	f.pass(5 * second)
	equal(f, 5 < len(f.wires) && len(f.wires) < 16, true)
}

func TestAnotherIdentityGetsANewSessionOnceNothingIsHeld(t *testing.T) {
	f := start(t, "a")
	h, id := f.hold(driver.Request{}), f.id
	f.onDial = func(w *wire) {
		if w.Connected(); f.id == id {
			w.Ended(&driver.Failure{Reason: "SESSION_SECRET_MISMATCH"})
		}
	}
	f.onDial(f.latest())
	f.pass(second)
	equal(f, h.failure.Reason, "SESSION_SECRET_MISMATCH")
	h.release()
	f.pass(time.Minute)
	next := f.request(driver.Request{})
	equal(f, f.id != id && next.failure == nil, true)
}
