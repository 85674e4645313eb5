package holdfast

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestOverlappingTriesStopAtTheBudgetUntilTimeOrPromptAnswersRestoreIt(t *testing.T) {
	var calls atomic.Int64
	f := start(t, map[string]http.HandlerFunc{"BatchLocks": func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		silence(w, r)
	}})
	settlesAt := func(want int64) {
		t.Helper()
		eventually(t, "the calls", func() bool { return calls.Load() >= want })
		if time.Sleep(3 * minExtendPatience); calls.Load() != want {
			t.Fatal(calls.Load(), want)
		}
	}
	quick := &entry{request: []byte(`{"key":"k"}`), patience: func() time.Duration { return 10 * time.Millisecond }}
	// The most patient entry of a batch sets its timeout.
	patient := &entry{request: quick.request, patience: func() time.Duration { return time.Hour }}
	quick.finish = func(instant, answer, *Error) bool { return f.closed.Err() != nil }
	patient.finish = quick.finish
	f.keeper.extensions.add(quick, patient)
	settlesAt(1 + maxOverlaps)
	f.monotonic.Add(int64(overlapInterval))
	settlesAt(2 + maxOverlaps)
	expect(t, f.hold(t).Release(), nil)
	settlesAt(2 + maxOverlaps + overlapsPerPromptAnswer)
}

func TestAClientReturnsToASlowServerThatAnswersBeforeTheNext(t *testing.T) {
	moved, done := make(chan struct{}), make(chan struct{})
	var once sync.Once
	f := start(t, map[string]http.HandlerFunc{"Extend": func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/frozen") {
			once.Do(func() { close(moved) })
			silence(w, r)
		}
		<-moved
		io.WriteString(w, granted)
	}})
	slow := f.transport.servers[0]
	f.transport.servers = append(f.transport.servers, &server{index: 1, url: slow.url + "/frozen", host: slow.host})
	f.keeper.extensions.add(&entry{
		request:  []byte(`{"key":"k"}`),
		patience: func() time.Duration { return time.Second },
		finish: func(_ instant, _ answer, err *Error) bool {
			if err == nil {
				close(done)
			}
			return err == nil
		},
	})
	<-done
	f.keeper.extensions.mutex.Lock()
	defer f.keeper.extensions.mutex.Unlock()
	if f.transport.current() != slow {
		t.Error(f.transport.current().url)
	}
}

func TestTheFirstTryOfAnExtensionGetsMoreTimeWhileAnswersAreSlow(t *testing.T) {
	f := start(t, nil)
	lease := f.hold(t)
	e := f.keeper.extension(lease, nil, f.now())
	for answerTime, want := range map[time.Duration]time.Duration{
		0: callTimeout, 4 * time.Second: 8 * time.Second, time.Hour: lease.Remaining() / 2,
	} {
		if f.keeper.extensions.answerTime = answerTime; e.patience() != want {
			t.Error(answerTime, e.patience())
		}
	}
	if e.failures = 1; e.patience() != callTimeout {
		t.Error(e.patience())
	}
}

func TestCallsThatAFullServerRefusesAreRepeated(t *testing.T) {
	const retryIn300ms = `,{"type":"google.rpc.RetryInfo","value":"CgYQgMaGjwE"}]`
	refusing := func(status int, body, then string) http.HandlerFunc {
		var calls atomic.Int64
		return func(w http.ResponseWriter, r *http.Request) {
			if calls.Add(1) > 4 {
				io.WriteString(w, then)
			} else {
				reply(status, strings.Replace(body, "]", retryIn300ms, 1))(w, r)
			}
		}
	}
	f := start(t, map[string]http.HandlerFunc{
		"Acquire": refusing(429, failure("resource_exhausted", "LIMIT_REACHED", "holdfast"), granted),
		"Begin":   refusing(503, failure("unavailable", "STORE_UNAVAILABLE", "holdfast"), `{"intent":{"state":"STATE_NEW"}}`),
	})
	started := time.Now()
	lease := f.hold(t)
	if time.Since(started) < 4*300*time.Millisecond {
		t.Error(time.Since(started))
	}
	intents := records{client: f.Client, key: "a", retryFor: recordRetries}
	if begun, err := intents.begin(context.Background(), lease, false); begun.State != stateNew {
		t.Fatal(begun, err)
	}
}
