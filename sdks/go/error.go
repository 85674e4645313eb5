package holdfast

import (
	"errors"
	"fmt"

	"holdfast/internal/unary"
)

// Test for these errors with errors.Is.
var (
	// ErrHeld means that another client still held the lock when the wait ended, or at the context's deadline.
	ErrHeld = unary.ErrHeld
	// ErrLost means that a lease ended before its release, so another client may hold the lock.
	ErrLost = unary.ErrLost
	// ErrReleased means that a lease was released.
	ErrReleased error = &Error{How: LossReleased, message: "lease released"}
	// ErrUnavailable means that no server could serve a call in time. A later call may succeed.
	ErrUnavailable = unary.ErrUnavailable
	// ErrRefused means that a call is invalid or not permitted. Repeating it does not help.
	ErrRefused = unary.ErrRefused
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

	kind    error
	message string
	cause   error
	// refused is the lease whose token a guard has refused.
	refused *Lease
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

// errorFrom converts the failure of a call, which must not be nil.
func errorFrom(failure *unary.Error) *Error {
	err := &Error{Reason: failure.Reason, kind: failure.Kind, message: failure.Message, cause: failure.Cause}
	if err.kind == ErrLost {
		err.How = LossExpired
	}
	return err
}

// publicError converts an error if it is the failure of a call. A nil *unary.Error becomes nil.
func publicError(err error) error {
	failure, ok := err.(*unary.Error)
	if !ok {
		return err
	} else if failure == nil {
		return nil
	}
	return errorFrom(failure)
}
