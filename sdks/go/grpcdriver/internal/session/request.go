package session

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"time"

	pb "holdfast/grpcdriver/holdfastv1"
	"holdfast/internal/driver"
)

// A request goes from unsent to open when its Acquire is sent, and back for a retry. A grant makes it held. A
// cancellation or a release makes it givenUp, until a server confirms that or a TTL has passed outside an outage.
// Then it is forgotten.
type stage int

const (
	unsent stage = iota
	open
	held
	givenUp
	forgotten
)

// request is one call of Acquire, and then its lease.
type request struct {
	driver.Request
	holder driver.Holder
	// number orders the requests. id is that of the latest Acquire frame.
	number, id uint64
	stage      stage
	secrets    secrets
	// endTimer ends the caller's wait, and later the wait for the confirmation of a release.
	endTimer timer
	wait
	lease
}

// is accepts nil, because a server may name a request that the session has forgotten.
func (r *request) is(wanted stage) bool { return r != nil && r.stage == wanted }

func byAge(a, b *request) int { return cmp.Compare(a.number, b.number) }

// problem names what would not fit into a message. Servers check everything else.
func (r *request) problem() string {
	size := len(r.Value) + len(r.Traceparent) + len(r.Tracestate)
	for _, name := range r.Names {
		size += len(name) + 2*envelopeBytes + binary.MaxVarintLen64
	}
	if size > maxPayloadBytes {
		return fmt.Sprintf("request too large: its names, value and trace context exceed %d bytes", maxPayloadBytes)
	}
	return ""
}

// message returns the request with a new secret, for an Acquire frame or a resume.
func (s *Session) message(r *request) *pb.Acquire {
	r.secrets.add(s.newSecret(), s.now())
	m := &pb.Acquire{
		Secret: r.secrets.current, EarlierSecrets: r.secrets.earlier, Value: optional(r.Value),
		TtlMs: optionalMs(r.TTL), MaxHoldMs: optionalMs(r.MaxHold), HoldLeastMs: optionalMs(r.HoldLeast),
		Traceparent: r.Traceparent, Tracestate: r.Tracestate,
	}
	for _, name := range r.Names {
		m.Resources = append(m.Resources, &pb.ResourceClaim{Name: name})
	}
	if r.stage == open {
		m.WaitMs = driver.Milliseconds(s.nextWait(r))
	}
	if r.IsShared {
		m.Mode = pb.LockMode_LOCK_MODE_SHARED.Enum()
	}
	if p := r.Permit; p != nil {
		m.Permit = &pb.Permit{
			Of: uint32(p.Of), Resizable: optional(p.Resizable), Slots: r.grant.GetSlots(),
			Weight: optional(uint32(p.Weight)), Capacity: optional(uint32(p.Capacity)),
		}
		if r.grant != nil && p.Weight == 0 {
			m.Permit.Slot = r.grant.Slot
		}
	}
	return m
}

func optional[T comparable](value T) *T {
	var zero T
	if value == zero {
		return nil
	}
	return new(value)
}

func optionalMs(d time.Duration) *int64 { return optional(driver.Milliseconds(d)) }
