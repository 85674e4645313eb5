package unary

import (
	"time"

	"holdfast/internal/driver"
)

// LockFields identify a lock in every request. They include the secret key.
type LockFields struct {
	Namespace   string         `json:"namespace,omitempty"`
	Key         string         `json:"key"`
	Names       []string       `json:"names,omitempty"`
	SharedNames []string       `json:"sharedNames,omitempty"`
	Permit      *driver.Permit `json:"permit,omitempty"`
}

type ReleaseRequest struct {
	LockFields
	Lost bool `json:"lost,omitempty"`
}

type ExtendRequest struct {
	LockFields
	TTLMs int64 `json:"ttlMs,omitempty,string"`
}

// AcquireRequest is one call of a wait. ReportWaiting asks for a response with Waiting, instead of an error, while the
// wait is not over. WaitedMs, the time since the first call, keeps the caller's place in the queue at any server.
type AcquireRequest struct {
	ExtendRequest
	WaitMs        int64  `json:"waitMs,omitempty,string"`
	MaxHoldMs     int64  `json:"maxHoldMs,omitempty,string"`
	HoldLeastMs   int64  `json:"holdLeastMs,omitempty,string"`
	ClientName    string `json:"clientName,omitempty"`
	Value         string `json:"value,omitempty"`
	ReportWaiting bool   `json:"reportWaiting,omitempty"`
	WaitedMs      int64  `json:"waitedMs,omitempty,string"`
}

// Answer has the fields of the responses to Acquire, Extend and Release.
type Answer struct {
	Token           uint64 `json:"token,string"`
	ValidMs         int64  `json:"validMs,string"`
	Slot            int
	Slots           struct{ Indexes []int }
	LeaseID         string
	RevokeRequested bool
	Waiting         *struct{ Position int }
	Outcome         string
}

func (a Answer) Validity() time.Duration { return time.Duration(a.ValidMs) * time.Millisecond }
