package holdfast

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestATickIsClaimedAndThenRunUnderTheJobsLock(t *testing.T) {
	const tickLock, run = "job/tick/60000 42000 42000 1000", "job 5000 0 0"
	var f *fixture
	grant := reply(200, granted)
	passTolerance := func(then http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { f.wall.Store(int64(81 * time.Second)); then(w, r) }
	}
	heldAfterWait := func(w http.ResponseWriter, r *http.Request) { f.wall.Add(int64(tickLockWait)); held(w, r) }
	for _, c := range []struct {
		now        time.Duration
		claim, run http.HandlerFunc
		want       TickOutcome
		err        error
		calls      string
	}{
		{time.Minute, grant, grant, TickRan, ErrHeld, tickLock + ", " + run},
		{time.Minute, heldAfterWait, nil, TickClaimed, nil, tickLock},
		{time.Minute, grant, held, TickOverlap, nil, tickLock + ", " + run},
		{81 * time.Second, nil, nil, TickLate, nil, ""},
		{time.Minute, passTolerance(grant), nil, TickLate, nil, tickLock},
		{time.Minute, passTolerance(reply(502, "")), nil, "", ErrUnavailable, tickLock},
	} {
		var mutex sync.Mutex
		var calls []string
		f = start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, r *http.Request) {
			mutex.Lock()
			defer mutex.Unlock()
			request := requestOf(r)
			if request.WaitedMs == 0 {
				terms := fmt.Sprint(request.TTLMs, request.HoldLeastMs, request.WaitMs)
				calls = append(calls, request.Names[0]+" "+terms)
			}
			map[bool]http.HandlerFunc{false: c.claim, true: c.run}[request.Names[0] == "job"](w, r)
		}})
		f.wall.Store(int64(c.now))
		// The function's own ErrHeld is no overlap.
		work := func(*Lease, time.Time) error { return ErrHeld }
		tick := Tick{At: time.Unix(60, 0)}
		outcome, err := f.RunScheduled(context.Background(), "job", tick, work, TTL(5*time.Second))
		expect(t, err, c.err)
		f.Close()
		if got := strings.Join(calls, ", "); outcome != c.want || got != c.calls {
			t.Fatalf("got %q after %q, want %q", outcome, got, c.want)
		}
	}
}

func TestATickIsNotClaimedEarlyOrByAnInvalidCall(t *testing.T) {
	f := start(t, nil)
	ctx := context.Background()
	for _, tick := range []Tick{{}, {At: time.Now(), Every: time.Second}, {Every: 60}, {Every: 1e9, Tolerance: 20}} {
		_, err := f.RunScheduled(ctx, "job", tick, nil)
		expect(t, err, ErrRefused)
	}
	_, err := f.RunScheduled(ctx, "job", Tick{At: time.Unix(0, 0)}, nil, TTL(30))
	expect(t, err, ErrRefused)
	brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err = f.RunScheduled(brief, "job", Tick{Every: time.Millisecond}, nil)
	expect(t, err, context.DeadlineExceeded)
	go f.Shutdown(ctx)
	_, err = f.RunScheduled(ctx, "job", Tick{Every: time.Hour}, func(*Lease, time.Time) error { return io.EOF })
	expect(t, err, ErrClosed)
	if len(f.acquired) != 0 {
		t.Fatal("claimed")
	}
}
