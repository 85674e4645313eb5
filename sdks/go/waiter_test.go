package holdfast

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/internal/unary"
)

// afterWait answers as a server does when a wait ends without a grant.
func afterWait(handler http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		sleep(r.Context(), time.Duration(requestOf(r).WaitMs)*time.Millisecond)
		handler(w, r)
	}
}

var held = reply(409, failure("aborted", "HELD", "holdfast"))

func TestADeadlineTellsAHeldLockFromAnOutage(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var calls atomic.Int64
		var all sync.WaitGroup
		for name, c := range map[string]struct {
			acquire http.HandlerFunc
			want    error
		}{
			"held":       {afterWait(held), ErrHeld},
			"silent":     {silence, ErrUnavailable},
			"no route":   {reply(502, ""), ErrUnavailable},
			"store down": {afterWait(reply(503, failure("unavailable", "STORE_UNAVAILABLE", "holdfast"))), ErrUnavailable},
			"silent after answers": {func(w http.ResponseWriter, r *http.Request) {
				if calls.Add(1) > 20 {
					silence(w, r)
				}
				held(w, r)
			}, ErrUnavailable},
		} {
			f, name, want := startInMemory(t, map[string]http.HandlerFunc{"Acquire": c.acquire}), name, c.want
			ctx, cancel := context.WithTimeout(context.Background(), 2500*time.Millisecond)
			defer cancel()
			// Some of the waiters queue in the process.
			for range 2 * unary.WaitersAtServer {
				all.Go(func() {
					_, err := f.Acquire(ctx, Exclusive("a"))
					isOnlyOne := errors.Is(err, ErrHeld) != errors.Is(err, ErrUnavailable)
					if !errors.Is(err, want) || !errors.Is(err, context.DeadlineExceeded) || !isOnlyOne {
						t.Error(name, err)
					}
				})
			}
		}
		all.Wait()
	})
}

func TestAWaiterReportsItsAgeAndIsNotGrantedByAWaitingAnswer(t *testing.T) {
	var f *fixture
	var seen []string
	var mutex sync.Mutex
	f = start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, r *http.Request) {
		mutex.Lock()
		defer mutex.Unlock()
		request := requestOf(r)
		if seen = append(seen, fmt.Sprint(request.ReportWaiting, request.WaitedMs, request.WaitMs)); len(seen) == 3 {
			io.WriteString(w, granted)
			return
		}
		f.wall.Add(int64(4 * time.Second))
		io.WriteString(w, `{"waiting":{"position":2}}`)
	}})
	f.hold(t)
	if got := strings.Join(seen, ", "); got != "true 0 30000, true 4000 26000, true 8000 22000" {
		t.Fatal(got)
	}
}

func TestTheTraceContextOfTheCallerIsSent(t *testing.T) {
	type key struct{}
	seen := make(chan string, 1)
	f := start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, r *http.Request) {
		seen <- r.Header.Get("Traceparent")
		io.WriteString(w, granted)
	}})
	f.transport.InjectTrace = func(ctx context.Context, header http.Header) {
		header.Set("Traceparent", fmt.Sprint(ctx.Value(key{})))
	}
	_, err := f.Acquire(context.WithValue(context.Background(), key{}, "span"), Exclusive("a"))
	if parent := <-seen; err != nil || parent != "span" {
		t.Fatal(parent, err)
	}
}
