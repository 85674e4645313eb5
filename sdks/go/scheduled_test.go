package holdfast

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/internal/unary"
)

func idle(*Lease, time.Time) error { return nil }

func isCheck(request unary.AcquireRequest) bool {
	return strings.Contains(request.Names[0], "/tick/check-")
}

func TestATickIsClaimedAndThenRunUnderTheJobsLock(t *testing.T) {
	const tickLock, run = "job/tick/60000 42000 42000 1000", "job 5000 0 0"
	var f *fixture
	grant := reply(200, granted)
	passTolerance := func(then http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { f.wall.Store(int64(81 * time.Second)); then(w, r) }
	}
	slowly := func(then http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { f.wall.Add(int64(tickLockWait)); then(w, r) }
	}
	for _, c := range []struct {
		now        time.Duration
		claim, run http.HandlerFunc
		want       TickOutcome
		err        error
		calls      string
	}{
		{time.Minute, grant, grant, TickRan, ErrHeld, tickLock + ", " + run},
		{time.Minute, slowly(held), nil, TickClaimed, nil, tickLock},
		{time.Minute, grant, held, TickOverlap, nil, tickLock + ", " + run},
		{time.Minute, slowly(grant), slowly(held), TickOverlap, nil, tickLock + ", " + run + ", job 5000 0 1000"},
		{81 * time.Second, nil, nil, TickLate, nil, ""},
		{time.Minute, passTolerance(grant), nil, TickLate, nil, tickLock},
		{time.Minute, passTolerance(reply(502, "")), nil, "", ErrUnavailable, tickLock},
	} {
		var mutex sync.Mutex
		var calls []string
		keys := map[string]bool{}
		f = start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, r *http.Request) {
			mutex.Lock()
			defer mutex.Unlock()
			request := requestOf(r)
			if isCheck(request) {
				grant(w, r)
				return
			}
			if !keys[request.Key] {
				keys[request.Key] = true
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
	_, err := f.RunScheduled(ctx, "job", Tick{At: time.Unix(0, 0)}, nil)
	expect(t, err, ErrRefused)
	for _, tick := range []Tick{
		{}, {At: time.Now(), Every: time.Second}, {Every: 60}, {Every: 1e9, Tolerance: 20}, {Every: time.Hour},
	} {
		_, err := f.RunScheduled(ctx, "job", tick, idle)
		expect(t, err, ErrRefused)
	}
	_, err = f.RunScheduled(ctx, "job", Tick{At: time.Unix(0, 0)}, idle, TTL(30))
	expect(t, err, ErrRefused)
	brief, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err = f.RunScheduled(brief, "job", Tick{Every: time.Millisecond}, idle)
	expect(t, err, context.DeadlineExceeded)
	go f.Shutdown(ctx)
	_, err = f.RunScheduled(ctx, "job", Tick{Every: time.Hour, CatchUp: NoCatchUp}, idle)
	expect(t, err, ErrClosed)
	if len(f.acquired) != 0 {
		t.Fatal("claimed")
	}
}

func TestATickKeepsEachKeyThroughAnOutage(t *testing.T) {
	var f *fixture
	var mutex sync.Mutex
	tries := map[string]int{}
	noHolder := failure("aborted", "HELD", "holdfast", "\x1a\x11\x0a\x06holder\x12\x07unknown")
	f = start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, r *http.Request) {
		mutex.Lock()
		defer mutex.Unlock()
		key := requestOf(r).Key
		f.wall.Add(int64(tickLockWait))
		if tries[key]++; tries[key] <= f.transport.MinTries() {
			reply(502, "")(w, r)
		} else if tries[key] == f.transport.MinTries()+1 {
			reply(409, noHolder)(w, r)
		} else {
			io.WriteString(w, granted)
		}
	}})
	outcome, err := f.RunScheduled(context.Background(), "job", Tick{At: time.Unix(0, 0)}, idle, TTL(time.Minute))
	if outcome != TickRan || err != nil || len(tries) != 3 {
		t.Fatal(outcome, err, tries)
	}
}

func TestTheTermsOfARunAreCheckedOnceAndAgainAfterARefusal(t *testing.T) {
	var refuses atomic.Bool
	asked := make(chan string, 100)
	f := start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, r *http.Request) {
		request := requestOf(r)
		asked <- strings.Split(request.Names[0], "-")[0]
		if refuses.Load() && request.TTLMs == 5_000 {
			reply(400, failure("invalid_argument", "FIELD_INVALID", "holdfast"))(w, r)
		} else {
			io.WriteString(w, granted)
		}
	}})
	for i, want := range []string{"job/tick/check job/tick/0 job", "job/tick/0 job", "job/tick/0 job", "job/tick/check"} {
		refuses.Store(i >= 2)
		_, err := f.RunScheduled(context.Background(), "job", Tick{At: time.Unix(0, 0)}, idle, TTL(5*time.Second))
		var names []string
		for len(asked) > 0 {
			names = append(names, <-asked)
		}
		if strings.Join(names, " ") != want || errors.Is(err, ErrRefused) != refuses.Load() {
			t.Fatal(i, names, err)
		}
	}
}

func TestRefusedTermsAreReportedOnlyWhenTheTickIsDue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		refusal := reply(400, failure("invalid_argument", "FIELD_INVALID", "holdfast"))
		f := startInMemory(t, map[string]http.HandlerFunc{"Acquire": refusal})
		brief, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
		defer cancel()
		_, err := f.RunScheduled(brief, "job", Tick{Every: time.Hour, CatchUp: NoCatchUp}, idle, TTL(time.Hour))
		expect(t, err, context.DeadlineExceeded)
	})
}

func TestARefusedToleranceIsLoggedOnceBeforeTheTick(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		refusal := strings.Replace(failure("invalid_argument", "FIELD_INVALID", "holdfast"), `"no"`, `"TTL too long"`, 1)
		f := startInMemory(t, map[string]http.HandlerFunc{"Acquire": reply(400, refusal)})
		var logged strings.Builder
		f.transport.Log = log.New(&logged, "", 0)
		for range 3 {
			brief, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
			tick := Tick{Every: time.Hour, Tolerance: 3 * time.Minute, CatchUp: NoCatchUp}
			_, err := f.RunScheduled(brief, "job", tick, idle)
			cancel()
			expect(t, err, context.DeadlineExceeded)
		}
		if text := logged.String(); strings.Count(text, "job cannot run") != 1 || !strings.Contains(text, "tolerance") {
			t.Fatal(text)
		}
	})
}

func TestOnlyTheNewestTickOfAJobWaits(t *testing.T) {
	var job jobState
	older, endOlder := context.WithCancel(context.Background())
	newer, endNewer := context.WithCancel(context.Background())
	defer endNewer()
	got := fmt.Sprint([]TickOutcome{
		job.takeTurn(time.Unix(1, 0), older, endOlder), job.takeTurn(time.Unix(2, 0), newer, endNewer),
		job.takeTurn(time.Unix(2, 0), nil, nil), job.takeTurn(time.Unix(1, 0), nil, nil),
	})
	if got != "[  claimed late]" || older.Err() == nil || newer.Err() != nil {
		t.Fatal(got, older.Err(), newer.Err())
	}
}

func TestShutdownWaitsForATickThatIsBeingClaimed(t *testing.T) {
	var f *fixture
	shutDown := make(chan (<-chan error), 1)
	f = start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, r *http.Request) {
		if requestOf(r).Names[0] != "job" {
			shutDown <- f.beginShutdown(context.Background())
		}
		io.WriteString(w, granted)
	}})
	if outcome, err := f.RunScheduled(context.Background(), "job", Tick{At: time.Unix(0, 0)}, idle); outcome != TickRan {
		t.Fatal(outcome, err)
	}
	expect(t, <-<-shutDown, nil)
}

func TestAnOwedTickRetriesARefusedTokenFor30Seconds(t *testing.T) {
	// The second refusal is a new fault, so the fourth is the last.
	seconds := []time.Duration{60, 100, 129, 130, 9000}
	var f *fixture
	var tries atomic.Int32
	f = start(t, map[string]http.HandlerFunc{"Get": func(w http.ResponseWriter, r *http.Request) {
		f.wall.Store(int64(seconds[tries.Add(1)-1] * time.Second))
		reply(401, failure("unauthenticated", "UNAUTHENTICATED", "holdfast"))(w, r)
	}})
	f.wall.Store(int64(time.Minute))
	tick := Tick{At: time.Unix(60, 0), CatchUp: &CatchUp{Within: time.Hour, Since: time.Unix(1, 0)}}
	_, err := f.RunScheduled(context.Background(), "job", tick, idle)
	if !isRefusedToken(err) || tries.Load() != 4 {
		t.Fatalf("got %v after %d tries", err, tries.Load())
	}
}
