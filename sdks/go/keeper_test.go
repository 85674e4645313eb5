package holdfast

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/internal/unary"
)

func batchOf(r *http.Request) (batch struct{ Extensions, Releases []unary.LockFields }) {
	json.NewDecoder(r.Body).Decode(&batch)
	return batch
}

func TestAnExtensionWithAnotherTokenEndsTheLeaseWithoutARelease(t *testing.T) {
	for answer, want := range map[string]error{`{"token":"7","validMs":"60000"}`: ErrLost, granted: nil} {
		for _, count := range []int{1, 2} {
			f := start(t, map[string]http.HandlerFunc{
				"Extend":     reply(200, answer),
				"BatchLocks": reply(200, `{"extensions":[`+results(count, answer)+`]}`),
			})
			leases := f.holdMany(t, count, "a")
			f.extendAll(t, leases)
			for _, lease := range leases {
				expect(t, lease.Release(), want)
			}
			if wasReleased := len(f.released) > 0; wasReleased != (want == nil) {
				t.Fatal(len(f.released), "releases after", answer)
			}
		}
	}
}

func TestManyLeasesShareATimerAndBatchesWithinTheServersLimits(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		for _, prefix := range []string{"a", strings.Repeat("<", 200)} {
			var calls atomic.Int64
			f := startInMemory(t, map[string]http.HandlerFunc{"BatchLocks": func(w http.ResponseWriter, r *http.Request) {
				batch := batchOf(r)
				if count := len(batch.Extensions) + len(batch.Releases); count > 500 || r.ContentLength > 64<<10 {
					t.Error(count, r.ContentLength)
				}
				calls.Add(1)
				fmt.Fprintf(w, `{"extensions":[%s],"releases":[%s]}`,
					results(len(batch.Extensions), granted), results(len(batch.Releases), released))
			}})
			before := runtime.NumGoroutine()
			leases := f.holdMany(t, 700, prefix)
			eventually(t, "no goroutine per lease", func() bool { return runtime.NumGoroutine() < before+50 })
			f.extendAll(t, leases)
			if count := calls.Load(); count < 2 || count > 20 {
				t.Fatal(count)
			}
			for _, lease := range leases {
				expect(t, lease.Err(), nil)
			}
			f.Close()
		}
	})
}

func TestManyLeasesNeedFewConnections(t *testing.T) {
	for _, prefix := range []string{"a", strings.Repeat("<", 200)} {
		f := start(t, nil)
		f.extendAll(t, f.holdMany(t, 700, prefix))
		f.Close()
		if count := f.connections.Load(); count > 200 {
			t.Fatal(count)
		}
	}
}

func TestEachEntryOfABatchHasItsOwnResult(t *testing.T) {
	f := start(t, map[string]http.HandlerFunc{"BatchLocks": func(w http.ResponseWriter, r *http.Request) {
		var answers []string
		for _, lock := range batchOf(r).Extensions {
			answers = append(answers, map[string]string{
				"a0": results(1, granted),
				"a1": `{"error":{"reason":"LEASE_LOST"}}`,
				"a2": `{"error":{"reason":"STORE_UNAVAILABLE"}}`,
				"a3": results(1, `{`+token+`,"validMs":"40000","revokeRequested":true}`),
			}[lock.Names[0]])
		}
		if answers == nil {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprintf(w, `{"extensions":[%s]}`, strings.Join(answers, ","))
	}})
	leases := f.holdMany(t, 4, "a")
	f.extendAll(t, leases)
	for i, want := range []error{nil, ErrLost, nil, nil} {
		expect(t, leases[i].Err(), want)
	}
	<-leases[3].Revoked()
	select {
	case <-leases[0].Revoked():
		t.Fatal("revoked")
	default:
	}
}

func TestAFailedBatchNeitherExtendsNorEndsALease(t *testing.T) {
	for _, handler := range []http.HandlerFunc{
		reply(200, `{"extensions":[`+results(1, granted)+`]}`),
		reply(200, `{"extensions":[{},{}]}`),
		reply(400, failure("failed_precondition", "LEASE_LOST", "holdfast")),
	} {
		f := start(t, map[string]http.HandlerFunc{"BatchLocks": handler})
		leases := f.holdMany(t, 2, "a")
		f.wall.Store(int64(30 * time.Second))
		for _, lease := range leases {
			eventually(t, "a failure", func() bool { return lease.lastFailure() != nil })
			if remaining := lease.Remaining(); remaining != 29500*time.Millisecond {
				t.Fatal(remaining)
			}
		}
		// After one release, the other lease is extended in a single call, which succeeds.
		for _, lease := range leases {
			expect(t, lease.Release(), nil)
		}
	}
}

func TestSingleCallsReplaceARefusedBatch(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		f := startInMemory(t, map[string]http.HandlerFunc{"BatchLocks": reply(http.StatusRequestEntityTooLarge, "<html>")})
		leases := f.holdMany(t, 100, "a")
		f.extendAll(t, leases)
		for _, lease := range leases {
			expect(t, lease.Err(), nil)
		}
		if f.Close(); len(f.released) != 100 {
			t.Fatal(len(f.released))
		}
	})
}

func TestABatchThatIsRefusedOnlyBrieflyStaysABatch(t *testing.T) {
	var calls atomic.Int64
	f := start(t, map[string]http.HandlerFunc{"BatchLocks": func(w http.ResponseWriter, r *http.Request) {
		batch := batchOf(r)
		if calls.Add(1) <= 2 {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprintf(w, `{"extensions":[%s],"releases":[%s]}`,
			results(len(batch.Extensions), granted), results(len(batch.Releases), released))
	}, "Extend": func(http.ResponseWriter, *http.Request) { t.Error("a single call") }})
	f.extendAll(t, f.holdMany(t, 10, "a"))
	if calls.Load() < 3 {
		t.Fatal(calls.Load())
	}
}

func TestAReleaseOutlastsAnOutageButNotAServerThatGrants(t *testing.T) {
	f := start(t, map[string]http.HandlerFunc{"Release": reply(502, "")})
	lease := f.hold(t)
	lease.end(ErrReleased)
	<-f.released
	f.wall.Store(int64(time.Hour))
	for tries := 0; tries < f.transport.MinTries()+2; tries++ {
		select {
		case <-f.released:
		case <-lease.released:
			t.Fatal("given up during the outage")
		}
	}
	f.hold(t)
	<-lease.released
	expect(t, lease.releaseErr, ErrUnavailable)
	f.abandon()
}

func TestUnansweredReleasesDoNotHoldUpExtensions(t *testing.T) {
	var started atomic.Int64
	answer := make(chan struct{})
	release := func(w http.ResponseWriter, _ *http.Request) {
		started.Add(1)
		<-answer
		io.WriteString(w, released)
	}
	f := start(t, map[string]http.HandlerFunc{"BatchLocks": reply(404, ""), "Release": release})
	defer close(answer)
	leases := f.holdMany(t, 201, "a")
	for _, lease := range leases[1:] {
		go lease.Release()
	}
	eventually(t, "a full lane", func() bool { return started.Load() >= unary.LaneCapacity })
	f.extendAll(t, leases[:1])
	expect(t, leases[0].Err(), nil)
}

func TestALossNamesItsReason(t *testing.T) {
	for want, c := range map[string]struct {
		extend  http.HandlerFunc
		maxHold time.Duration
		how     LossCause
	}{
		"reached its maximum hold": {reply(200, `{`+token+`,"validMs":"20000"}`), time.Minute, LossDeadline},
		"server's maximum hold":    {reply(200, `{`+token+`,"validMs":"20000"}`), 0, LossDeadline},
		"revoked by an operator":   {reply(200, `{`+token+`,"validMs":"20000","revokeRequested":true}`), time.Hour, LossRevoked},
		"HTTP status 502":          {reply(502, ""), time.Hour, LossDeadline},
	} {
		f := start(t, map[string]http.HandlerFunc{"Extend": c.extend})
		lease, err := f.Acquire(context.Background(), Exclusive("a"), MaxHold(c.maxHold))
		expect(t, err, nil)
		f.wall.Store(int64(39 * time.Second))
		eventually(t, "an answer", func() bool { return lease.isEnding() || lease.lastFailure() != nil })
		f.wall.Store(int64(time.Hour))
		if err := lease.Err(); !strings.Contains(err.Error(), want) || howOf(err) != c.how {
			t.Fatal(err)
		}
	}
}

func TestTheCauseOfALossThatIsNoDeadline(t *testing.T) {
	gone := reply(400, failure("failed_precondition", "LEASE_LOST", "holdfast"))
	for want, end := range map[LossCause]func(*fixture, *Lease){
		LossReleased: func(_ *fixture, lease *Lease) { lease.Release() },
		LossClosed:   func(f *fixture, _ *Lease) { f.Close() },
		LossExpired:  func(f *fixture, _ *Lease) { f.wall.Store(int64(30 * time.Second)) },
		LossRevoked: func(f *fixture, lease *Lease) {
			lease.renew(instant{}, unary.Answer{ValidMs: 60_000, RevokeRequested: true})
			f.wall.Store(int64(30 * time.Second))
		},
	} {
		f := start(t, map[string]http.HandlerFunc{"Extend": gone})
		lease := f.hold(t)
		end(f, lease)
		if <-lease.Context().Done(); howOf(lease.Err()) != want {
			t.Fatal(want, lease.Err())
		}
	}
}

func TestTheFirstTryOfAnExtensionGetsMoreTimeWhileAnswersAreSlow(t *testing.T) {
	f := start(t, nil)
	lease := f.hold(t)
	e := f.keeper.extension(lease, nil, f.now())
	for answerTime, want := range map[time.Duration]time.Duration{
		0: unary.CallTimeout, 4 * time.Second: 8 * time.Second, time.Hour: lease.Remaining() / 2,
	} {
		if f.keeper.extensions.AnswerTime = answerTime; e.Patience() != want {
			t.Error(answerTime, e.Patience())
		}
	}
	if e.Failures = 1; e.Patience() != unary.CallTimeout {
		t.Error(e.Patience())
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
