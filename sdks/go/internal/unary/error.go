package unary

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// The kinds of errors. The package holdfast exports and describes them.
var (
	ErrHeld        = errors.New("lock held")
	ErrLost        = errors.New("lease lost")
	ErrUnavailable = errors.New("server unavailable")
	ErrRefused     = errors.New("call refused")
)

// Error is the failure of a call. The package holdfast converts it, so applications never see this type.
type Error struct {
	Kind, Cause     error
	Reason, Message string

	retryAfter time.Duration
	// status is that of the HTTP response, if there was one. A method that gRPC does not know counts as 404.
	status int
	// holder says whether the server knew who has a held lock: "known" or "unknown".
	holder string
	// mistake is set if the failure shows a wrong configuration, such as the port of another protocol, and describes it.
	mistake string
}

func newError(kind error, format string, args ...any) *Error {
	return &Error{Kind: kind, Message: kind.Error() + ": " + fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Message }

// IsUnimplemented reports whether the server lacks the method, or a proxy its route.
func (e *Error) IsUnimplemented() bool { return e.status == http.StatusNotFound }

// Because returns a copy of the error that also matches cause.
func (e *Error) Because(cause error) *Error {
	return &Error{Reason: e.Reason, Kind: e.Kind, Message: fmt.Sprintf("%v (%v)", cause, e), Cause: cause}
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
		err = newError(ErrLost, "%s", message)
	default:
		err = newError(ErrRefused, "%s", message)
	}
	err.Reason = reason
	return err
}
