package unary

import (
	"context"
	"encoding/json"
	"net/http"
)

type result struct {
	answer Answer
	err    *Error
}

// send delivers a flight, a group of lease extensions or releases, to one server: as a single call if it has one entry,
// and otherwise as BatchLocks. It returns a result for each entry, or the error of the whole call.
func (l *Lane) send(ctx context.Context, f *flight, to *Server) (sent instant, results []result, err *Error) {
	requests := make([]json.RawMessage, len(f.entries))
	for i, e := range f.entries {
		requests[i] = e.Request
	}
	results = make([]result, len(f.entries))
	send := func(method string, request, response any) *Error {
		// The request function runs just before the call is sent. A lease's validity counts from that moment.
		stamped := func() any { sent = l.transport.Now(); return request }
		c := Call{Method: method, Request: stamped, Response: response, timeout: f.timeout, isUpkeep: true}
		return l.transport.send(ctx, to, c)
	}
	if len(f.entries) == 1 {
		err = send(l.method, requests[0], &results[0].answer)
		return sent, results, err
	}
	var response struct{ Extensions, Releases []batchResult }
	if err := send("BatchLocks", map[string]any{l.field: requests}, &response); err != nil {
		if err.Kind == ErrLost {
			// An error of the whole batch must not end its leases: only the result for one lease says that it is lost.
			err.Kind = ErrUnavailable
		}
		return sent, nil, err
	}
	// A batch has only one kind of entry, so one of the two lists is empty.
	answers := append(response.Extensions, response.Releases...)
	if len(answers) != len(results) {
		return sent, nil, to.unavailable("the response does not answer every lock")
	}
	for i, a := range answers {
		if results[i].answer = a.Response; a.Error != nil {
			isFinal := a.Error.Reason == "LEASE_LOST" || a.Error.Reason == "FIELD_INVALID"
			results[i].err = classify(to.URL, a.Error.Reason, a.Error.Message, !isFinal)
		}
	}
	return sent, results, nil
}

type batchResult struct {
	Response Answer
	Error    *struct{ Reason, Message string }
}

// refusesBatches recognizes a proxy that passes only the single calls, or only small bodies.
func refusesBatches(err *Error) bool {
	if err == nil {
		return false
	}
	switch err.status {
	case http.StatusForbidden, http.StatusNotFound, http.StatusRequestEntityTooLarge:
		return true
	}
	return false
}
