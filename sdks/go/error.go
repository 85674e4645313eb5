package holdfast

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// Test for these errors with errors.Is.
var (
	// ErrHeld means that another client still held the lock when the wait ended, or at the context's deadline.
	ErrHeld = errors.New("lock held")
	// ErrLost means that a lease ended before its release, so another client may hold the lock.
	ErrLost = errors.New("lease lost")
	// ErrReleased means that a lease was released.
	ErrReleased error = &Error{How: LossReleased, message: "lease released"}
	// ErrUnavailable means that no server could serve a call in time. A later call may succeed.
	ErrUnavailable = errors.New("server unavailable")
	// ErrRefused means that a call is invalid or not permitted. Repeating it does not help.
	ErrRefused = errors.New("call refused")
	// ErrClosed means that the client was closed.
	ErrClosed = errors.New("client closed")
)

// LossCause says why a lease ended.
type LossCause string

const (
	// LossDeadline means that no extension was confirmed in time, or that the maximum hold has passed.
	LossDeadline LossCause = "deadline"
	// LossExpired means that a server no longer has the lease.
	LossExpired LossCause = "expired"
	// LossRevoked means that an operator revoked the lease.
	LossRevoked LossCause = "revoked"
	// LossDisplaced means that a guard has seen a greater token.
	LossDisplaced LossCause = "displaced"
	// LossReleased means that the lease was used after its release.
	LossReleased LossCause = "released"
	// LossClosed means that the client was closed while it held the lease.
	LossClosed LossCause = "closed"
)

// Error describes a failure. It matches one of the package's Err values and its cause, if it has one.
type Error struct {
	// Reason is the server's error reason, such as "FIELD_INVALID". It is empty if the error arose in the client.
	Reason string
	// How says why a lease ended. It is empty unless the error matches ErrLost or ErrReleased.
	How LossCause

	kind       error
	message    string
	cause      error
	retryAfter time.Duration
	// status is that of the HTTP response, if there was one. A method that gRPC does not know counts as 404.
	status int
	// refused is the lease whose token a guard has refused.
	refused *Lease
	// holder says whether the server knew who has a held lock: "known" or "unknown".
	holder string
}

// refusalOf matches the error of a guard that has refused this lease, however that error is wrapped.
type refusalOf struct{ lease *Lease }

func (refusalOf) Error() string { return "refused by the guard" }

func newError(kind error, format string, args ...any) *Error {
	return &Error{kind: kind, message: kind.Error() + ": " + fmt.Sprintf(format, args...)}
}

// causedBy returns an error that also matches its cause.
func causedBy(cause, kind error, format string, args ...any) *Error {
	err := newError(kind, "%s: %v", fmt.Sprintf(format, args...), cause)
	err.cause = cause
	return err
}

func lost(how LossCause, format string, args ...any) *Error {
	err := newError(ErrLost, format, args...)
	err.How = how
	return err
}

func (e *Error) Error() string { return e.message }

// Is reports whether target is the Err value that classifies this error.
func (e *Error) Is(target error) bool {
	return target == e.kind || e.refused != nil && target == refusalOf{e.refused}
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.cause }

// because returns a copy of the error that also matches cause.
func (e *Error) because(cause error) *Error {
	return &Error{Reason: e.Reason, kind: e.kind, message: fmt.Sprintf("%v (%v)", cause, e), cause: cause}
}

// errorOf classifies an error response. Only Holdfast's own error details can mean held, lost or refused.
func errorOf(server string, status int, body []byte) *Error {
	var parsed struct {
		Code, Message string
		Details       []detail
	}
	if json.Unmarshal(body, &parsed) != nil || parsed.Code == "" {
		parsed.Message, parsed.Details = fmt.Sprintf("HTTP status %d, not from Holdfast", status), nil
	}
	reason, holder, retryAfter := readDetails(parsed.Details)
	code := parsed.Code
	isTransient := reason == "" || code == "unavailable" || code == "deadline_exceeded" ||
		code == "resource_exhausted" || code == "internal"
	err := classify(server, reason, parsed.Message, isTransient)
	err.retryAfter, err.status, err.holder = retryAfter, status, holder
	return err
}

func classify(server, reason, message string, isTransient bool) *Error {
	var err *Error
	switch {
	case isTransient:
		err = newError(ErrUnavailable, "%s: %s", server, message)
	case reason == "HELD":
		err = newError(ErrHeld, "%s", message)
	case reason == "LEASE_LOST":
		err = lost(LossExpired, "%s", message)
	default:
		err = newError(ErrRefused, "%s", message)
	}
	err.Reason = reason
	return err
}
