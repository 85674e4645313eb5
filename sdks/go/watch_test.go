package holdfast

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"holdfast/internal/unary"
)

func TestAWatchMergesCallsAndNeverGoesBack(t *testing.T) {
	state := newWatchState()
	for _, step := range []struct{ response, want string }{
		{"", ""},
		{`{"names":[{"name":"a","token":"5","holder":{}}],
			"parts":[{"name":"s","token":"1","slot":0,"holder":{}}]}`, ""},
		{`{"complete":true}`, "s 0 1, a 5 0"},
		{`{"names":[{"name":"a","token":"5"},{"name":"a","token":"7","holder":{}}]}`, "a 7 0"},
		{"", ""},
		{`{"names":[{"name":"a","token":"6","holder":{}}],"complete":true}`, "s 0 0"},
		{"", ""},
		{`{"complete":true}`, "a 0 0"},
		{`{"names":[{"name":"a","token":"6","holder":{}}]}`, ""},
		{`{"parts":[{"name":"s","token":"3","slot":0,"holder":{}}]}`, "s 0 1"},
		{`{"parts":[{"name":"s","token":"3","slot":0}]}`, "s 0 0"},
		{`{"parts":[{"name":"s","token":"2","slot":0,"holder":{}}]}`, ""},
	} {
		if step.response == "" {
			state.begin()
			continue
		}
		var response unary.WatchResponse
		expect(t, json.Unmarshal([]byte(step.response), &response), nil)
		state.apply(response)
		var changes []string
		for change, ok := state.next(); ok; change, ok = state.next() {
			if change.Holder == nil {
				change.Holder = &Holder{}
			}
			changes = append(changes, fmt.Sprint(change.Name, " ", change.Holder.Token, len(change.Permits)))
		}
		if got := strings.Join(changes, ", "); got != step.want {
			t.Fatalf("%s: got %q, want %q", step.response, got, step.want)
		}
	}
}

func streamed(w http.ResponseWriter, flags byte, message string) {
	w.Header().Set("Content-Type", "application/connect+json")
	w.Write(append(binary.BigEndian.AppendUint32([]byte{flags}, uint32(len(message))), message...))
	w.(http.Flusher).Flush()
}

func TestAWatchEnds(t *testing.T) {
	var f *fixture
	current := func(w http.ResponseWriter, r *http.Request) { streamed(w, 0, `{"complete":true}`); silence(w, r) }
	for _, c := range []struct {
		watch    http.HandlerFunc
		onChange func() error
		want     error
	}{
		{current, func() error { return io.EOF }, io.EOF},
		{current, func() error { f.Close(); return nil }, ErrClosed},
		{func(w http.ResponseWriter, _ *http.Request) {
			const endOfStream = 2
			streamed(w, endOfStream, `{"error":`+failure("permission_denied", "NOT_PERMITTED", "holdfast")+"}")
		}, nil, ErrRefused},
		{func(w http.ResponseWriter, _ *http.Request) { f.wall.Add(int64(10 * time.Second)) }, nil, ErrUnavailable},
	} {
		f = start(t, map[string]http.HandlerFunc{"Watch": c.watch})
		expect(t, f.Observe(context.Background(), "a", func(*Holder) error { return c.onChange() }), c.want)
		for range unary.MaxWatches {
			if !f.transport.Watches.Take(context.Background(), 0) {
				t.Fatal("the connection is still counted")
			}
		}
	}
}
