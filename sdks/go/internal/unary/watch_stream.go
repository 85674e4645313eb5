package unary

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	firstResponseTimeout = 5 * time.Second
	// A call is abandoned after this many progress intervals without a response.
	silentIntervals = 5
	// endOfStream marks the last message of a Connect stream.
	endOfStream = 2
)

type WatchRequest struct {
	Namespace  string  `json:"namespace,omitempty"`
	Name       *string `json:"name,omitempty"`
	NamePrefix *string `json:"namePrefix,omitempty"`
	LockOnly   bool    `json:"lockOnly,omitempty"`
	Progress   bool    `json:"progress"`
}

// WatchResponse reports locks in Names, and readers and permits in Parts. Complete marks the end of the initial state.
type WatchResponse struct {
	Names, Parts       []WatchUpdate
	Complete           bool
	ProgressIntervalMs int64
}

// WatchUpdate is the state of a lock, or of one reader or permit.
type WatchUpdate struct {
	Name   string
	Holder *Holder
	Token  uint64 `json:"token,string"`
	Slot   *int
}

// Holder has the fields of holdfast.Holder, to which it converts.
type Holder struct {
	ClientName, Value, LeaseID string
	Token                      uint64 `json:"token,string"`
	Shared                     bool
	Slot                       *int
	RemainingMs                int64
}

// Stream makes one Watch call, passes on its responses, and returns why it has ended.
func (t *Transport) Stream(ctx context.Context, to *Server, request WatchRequest, apply func(WatchResponse)) *Error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(firstResponseTimeout, cancel)
	defer silence.Stop()
	err := t.watch(ctx, to, request, func(response WatchResponse) {
		interval := time.Duration(response.ProgressIntervalMs) * time.Millisecond
		silence.Reset(max(firstResponseTimeout, silentIntervals*interval))
		apply(response)
	})
	if ctx.Err() != nil {
		return to.unavailable("no answer")
	}
	return err
}

func (w *httpWire) watch(ctx context.Context, to *Server, request WatchRequest, receive func(WatchResponse)) *Error {
	response, err := w.openStream(ctx, to, request)
	if err != nil {
		return connectionError(to, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
		return errorOf(to.URL, response.StatusCode, body)
	}
	foreign := to.unavailable("the response is not from Holdfast")
	if !strings.HasPrefix(response.Header.Get("Content-Type"), "application/connect+json") {
		return foreign
	}
	for {
		// Each message of a Connect stream follows one byte of flags and four bytes of length.
		var envelope [5]byte
		if _, err := io.ReadFull(response.Body, envelope[:]); err != nil {
			return connectionError(to, err)
		}
		size := binary.BigEndian.Uint32(envelope[1:])
		if size > maxResponseBytes {
			return foreign
		}
		body := make([]byte, size)
		if _, err := io.ReadFull(response.Body, body); err != nil {
			return connectionError(to, err)
		}
		var message struct {
			WatchResponse
			Error json.RawMessage
		}
		switch {
		case json.Unmarshal(body, &message) != nil:
			return foreign
		case envelope[0]&endOfStream != 0 && message.Error != nil:
			return errorOf(to.URL, response.StatusCode, message.Error)
		case envelope[0]&endOfStream != 0:
			return to.unavailable("the watch has ended")
		}
		receive(message.WatchResponse)
	}
}

func (w *httpWire) openStream(ctx context.Context, to *Server, request WatchRequest) (*http.Response, error) {
	header, err := w.header(ctx, "application/connect+json")
	if err != nil {
		return nil, err
	}
	_, message, err := withNonce(request)
	if err != nil {
		return nil, err
	}
	envelope := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message)))
	return w.post(ctx, to, Call{Method: "Watch"}, header, append(envelope, message...))
}
