package driver

import "time"

// Locker acquires leases, and keeps them until they are released.
type Locker interface {
	// Acquire starts a request. By the time cancel returns, the holder has been told Granted or Failed.
	Acquire(Request, Holder) (cancel func())
}

// Request describes a lock and the wait for it. A zero field is not set.
type Request struct {
	Names                          []string
	IsShared                       bool
	Permit                         *Permit
	TTL, Wait, MaxHold, HoldLeast  time.Duration
	Value, Traceparent, Tracestate string
	// DecideWithin is for how long an outage does not end the request, even after the wait.
	DecideWithin time.Duration
	// CancelAfter announces a cancellation, at which the failure should tell a held lock from an outage.
	CancelAfter time.Duration
}

// Permit is the protocol's form of a semaphore request. The limit is in Of, or in Capacity if Weight permits are taken.
type Permit struct {
	Name      string `json:"name"`
	Of        int    `json:"of,omitempty"`
	Weight    int    `json:"weight,omitempty"`
	Capacity  int    `json:"capacity,omitempty"`
	Resizable bool   `json:"resizable,omitempty"`
}

// Holder is told either Failed, or Granted and then what happens to the lease. Its methods are called one at a time,
// and must neither block nor call the driver.
type Holder interface {
	Failed(*Failure)
	Granted(Grant)
	Extended(Validity)
	// NotExtended names an obstacle, in case the lease runs out or its release is not answered.
	NotExtended(*Failure)
	RevokeRequested()
	Lost(wasRevoked bool)
}

// Grant is a new lease.
type Grant struct {
	Validity
	LeaseID string
	Token   uint64
	Slots   []int
	// Margin is how long before the end of its validity the lease counts as lost.
	Margin time.Duration
	// Release must be called once, also for a lost lease. It calls done once, which must not block.
	Release func(isLost bool, done func(*Failure))
}

// Validity says that a lease can be relied on for Duration from the moment at which the client sent a request.
type Validity struct {
	Sent     Instant
	Duration time.Duration
}
