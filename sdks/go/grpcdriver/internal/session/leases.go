package session

import (
	"cmp"
	"math"
	"strconv"
	"time"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

const never = time.Duration(math.MaxInt64)

// lease is the state of a request after its grant. The holder decides by its own clock when the lease is lost.
type lease struct {
	grant    *pb.Granted
	validity driver.Validity
	// heldSince is the moment from which a resume reports the hold time.
	heldSince time.Duration
	// hash is the lease's part of a heartbeat's hash.
	hash uint64
	// Heartbeats with an id above heldAfter count the lease. It is 0 unless the current stream holds the lease.
	heldAfter uint64
	// isEnding is set if no server will extend the lease, and isLost if one has reported its loss.
	isEnding, isLost bool
	releaseID        uint64
	onReleased       func(*driver.Failure)
	// lossReport is the release's field Lost. It is nil unless the holder has lost the lease.
	lossReport *bool
}

func deadlineOf(v driver.Validity) time.Duration { return v.Sent.Monotonic + v.Duration }

// earliestDeadline returns when the first lease that a move could save has only this share of its TTL left.
func (s *Session) earliestDeadline(share float64) time.Duration {
	earliest, now := never, s.now()
	for _, r := range s.sent {
		if deadline := deadlineOf(r.validity); r.stage == held && !r.isEnding && deadline > now {
			earliest = min(earliest, deadline-time.Duration(share*float64(r.TTL)))
		}
	}
	return earliest
}

func (s *Session) onGranted(id uint64, grant *pb.Granted) {
	s.failover.onStoreAnswer()
	switch r := s.sent[id]; {
	case r.is(open):
		s.begin(r, grant)
	case r.is(held):
		if grant.LeaseId == r.grant.LeaseId {
			s.extend(r, grant.Validity.GetAnchor(), grant.Validity.GetDurationMs())
		}
	case r == nil:
		s.current.sendRelease(&request{id: id, stage: forgotten})
	case r.releaseID == 0:
		r.grant, r.heldSince = grant, s.now()
		s.current.sendRelease(r)
	}
}

func (s *Session) begin(r *request, grant *pb.Granted) {
	now, ttl := s.ports.Now(), fromMs(grant.TtlMs)
	validity, isAnchored := s.current.validity(grant.Validity.GetAnchor(), grant.Validity.GetDurationMs())
	hash, hasID := hashOf(grant.LeaseId)
	margin := driver.AbortMargin(min(ttl, cmp.Or(r.MaxHold, ttl)))
	if !isAnchored || !hasID || len(grant.Tokens) == 0 || validity.Duration-now.Since(validity.Sent) <= margin {
		// The useless grant keeps the id and the secrets, and the caller starts over.
		useless := &request{Request: r.Request, id: r.id, secrets: r.secrets, stage: held}
		useless.grant, useless.heldSince = grant, now.Monotonic
		s.withdraw(r)
		s.sent[r.id], r.secrets = useless, secrets{}
		s.release(useless, nil)
		s.retry(r, s.unavailable("no grant with enough validity left"))
		return
	}
	s.endWait(r)
	r.stage, r.TTL = held, ttl
	r.lease = lease{grant: grant, validity: validity, hash: hash, heldAfter: s.lastID}
	// The grant was made between these two moments. A maximum hold must not end late, nor a minimum hold early.
	if r.heldSince = validity.Sent.Monotonic; r.HoldLeast > 0 {
		r.heldSince = now.Monotonic
	}
	var slots []int
	for _, slot := range grant.Slots.GetIndexes() {
		slots = append(slots, int(slot))
	}
	if slots == nil && grant.Slot != nil {
		slots = []int{int(*grant.Slot)}
	}
	r.holder.Granted(driver.Grant{
		Validity: validity, LeaseID: grant.LeaseId, Token: grant.Tokens[0], Slots: slots, Margin: margin,
		Release: func(isLost bool, done func(*driver.Failure)) {
			if isLost {
				r.lossReport = new(true)
			}
			s.release(r, done)
		},
	})
}

// hashOf returns the last eight bytes of a UUID.
func hashOf(id string) (uint64, bool) {
	if len(id) != 36 {
		return 0, false
	}
	hash, err := strconv.ParseUint(id[19:23]+id[24:], 16, 64)
	return hash, err == nil
}

func (s *Session) onExtended(extended *pb.Extended) {
	if extended.GetStoreUnavailable() {
		s.current.outageAt = s.now()
		s.reportObstacle(s.unavailable("store unavailable"))
		s.onStoreFailure(true)
	}
	for _, group := range extended.Groups {
		s.failover.onStoreAnswer()
		for _, id := range group.RequestIds {
			s.extend(s.sent[id], extended.Anchor, group.DurationMs)
		}
	}
}

// extend never moves a deadline back. A newer answer is passed on even if it ends no later, because its short duration
// shows the holder a maximum hold.
func (s *Session) extend(r *request, anchor uint64, durationMs uint32) {
	validity, isAnchored := s.current.validity(anchor, durationMs)
	if isAnchored && r.is(held) && !r.isLost &&
		(validity.Sent.Monotonic > r.validity.Sent.Monotonic || deadlineOf(validity) > deadlineOf(r.validity)) {
		validity.Duration = max(validity.Duration, r.validity.Duration-validity.Sent.Since(r.validity.Sent))
		r.validity = validity
		r.holder.Extended(validity)
	}
}

func (s *Session) reportObstacle(failure *driver.Failure) {
	for _, r := range s.sent {
		if r.stage == held || r.onReleased != nil {
			r.holder.NotExtended(failure)
		}
	}
}

func (s *Session) onLost(r *request, wasRevoked bool) {
	if !r.is(held) {
		return
	}
	r.heldAfter, r.isEnding, r.isLost = 0, true, true
	// The other names of a lease stay taken until its holder releases it.
	if len(r.Names) == 1 {
		s.forget(r, nil)
	}
	r.holder.Lost(wasRevoked)
}

func (s *Session) release(r *request, done func(*driver.Failure)) {
	if r.stage == forgotten {
		done(s.releaseFailure(pb.Released_OUTCOME_EXPIRED))
		return
	}
	r.onReleased = done
	if s.giveUp(r); s.current != nil {
		s.current.sendRelease(r)
	}
}

// giveUp keeps a request in every resume for as long as it may hold a lock.
func (s *Session) giveUp(r *request) {
	r.stage, r.heldAfter = givenUp, 0
	s.set(&r.endTimer, cmp.Or(r.TTL, fromMs(s.limits.DefaultTtlMs)), func() {
		// The embedded store restores a lease for a whole TTL at a restart, so an outage does not end it.
		if isOutage := s.current == nil && s.linkFailure != nil && s.linkFailure.IsTransient; isOutage && r.grant != nil {
			s.giveUp(r)
		} else {
			s.forget(r, s.unconfirmed())
		}
	})
}

func (st *Stream) sendRelease(r *request) {
	release := &pb.Release{RequestId: r.id, Lost: r.lossReport}
	r.releaseID = st.send(&pb.ClientFrame{Kind: &pb.ClientFrame_Release{Release: release}})
	st.releases[r.releaseID] = r
}

func (s *Session) onReleased(frameID uint64, failure *driver.Failure) {
	r := s.current.releases[frameID]
	if delete(s.current.releases, frameID); r.is(givenUp) {
		s.settle(r, failure)
	}
}

// settle reports a server's answer to a release. After a transient failure, the server may never reach its store
// again, so the request stays listed for the next one. The limit on such requests keeps a resume within the server's
// limit on entries.
func (s *Session) settle(r *request, failure *driver.Failure) {
	delete(s.unsettled, r)
	hasRoom := 2*len(s.unsettled) < int(s.limits.MaxRequestsPerSession)
	if failure == nil || !failure.IsTransient || !hasRoom || s.onClosed != nil {
		s.forget(r, failure)
		return
	}
	done := r.onReleased
	if s.unsettled[r], r.onReleased = (struct{}{}), nil; done != nil {
		done(failure)
	}
}

func (s *Session) forget(r *request, failure *driver.Failure) {
	r.stage = forgotten
	r.endTimer.stop()
	delete(s.unsettled, r)
	if delete(s.sent, r.id); r.onReleased != nil {
		r.onReleased(failure)
	}
	s.continueClose()
}
