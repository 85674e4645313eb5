package session

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

// resume lists every request on a new stream. Once the store has a lease's new secret, the previous server can no
// longer affect that lease.
func (s *Session) resume() {
	frame, size := &pb.Resume{}, 0
	send := func() { s.current.send(&pb.ClientFrame{Kind: &pb.ClientFrame_Resume{Resume: frame}}) }
	for _, r := range slices.SortedFunc(maps.Values(s.sent), byAge) {
		r.heldAfter, r.releaseID = 0, 0
		// This server knows no TTL yet, and may freeze before it has announced a fitting interval.
		if r.stage == held && r.TTL/6 < s.current.interval {
			s.current.setInterval(r.grant.TtlMs / 6)
		}
		entry := s.resumeEntry(r)
		entrySize := proto.Size(entry) + envelopeBytes
		if size += entrySize; size > maxPayloadBytes {
			send()
			frame, size = &pb.Resume{}, entrySize
		}
		frame.Entries = append(frame.Entries, entry)
	}
	frame.Last = true
	send()
}

func (s *Session) resumeEntry(r *request) *pb.ResumeEntry {
	entry := &pb.ResumeEntry{RequestId: r.id, Acquire: s.message(r), Claim: pb.ResumeEntry_CLAIM_GIVEN_UP}
	if r.grant != nil {
		entry.HeldMs, entry.Lost = new(driver.Milliseconds(s.now()-r.heldSince)), r.lossReport
	}
	if r.stage == held {
		entry.Claim, entry.LeaseId, entry.Tokens = pb.ResumeEntry_CLAIM_HELD, r.grant.LeaseId, r.grant.Tokens
	} else if r.stage == open {
		entry.Claim, entry.WaitedMs = pb.ResumeEntry_CLAIM_OPEN, new((s.now() - r.startedAt).Milliseconds())
	}
	return entry
}

func (s *Session) onResumed(resumed *pb.Resumed) {
	for _, result := range resumed.Leases {
		isGone := result.Outcome == pb.ResumedLease_OUTCOME_LOST || result.Outcome == pb.ResumedLease_OUTCOME_RELEASED
		switch r := s.sent[result.RequestId]; {
		// A Release that followed the resume gets an answer of its own.
		case r == nil || r.stage == open || r.releaseID != 0:
		case r.stage == givenUp && isGone:
			s.forget(r, nil)
		case r.stage == givenUp:
			s.settle(r, s.unconfirmed())
		// Lost may have overtaken this frame.
		case isGone || r.isLost:
			s.onLost(r, false)
		default:
			// If the outcome is unknown, the deadline stands, and the server tries again at each heartbeat.
			if r.heldAfter = s.lastID; result.Outcome == pb.ResumedLease_OUTCOME_HELD {
				s.failover.onStoreAnswer()
				r.secrets.confirm(s.now() + 2*r.TTL)
				s.extend(r, result.Validity.GetAnchor(), result.Validity.GetDurationMs())
			}
		}
	}
}
