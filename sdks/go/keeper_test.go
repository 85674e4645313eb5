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
)

func batchOf(r *http.Request) (batch struct{ Extensions, Releases []lockFields }) {
	json.NewDecoder(r.Body).Decode(&batch)
	return batch
}

func TestManyLeasesShareATimerAndBatchesWithinTheServersLimits(t *testing.T) {
	for _, prefix := range []string{"a", strings.Repeat("<", 200)} {
		var calls atomic.Int64
		f := start(t, map[string]http.HandlerFunc{"BatchLocks": func(w http.ResponseWriter, r *http.Request) {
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
				"a3": results(1, `{"validMs":"40000","revokeRequested":true}`),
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
			eventually(t, "a failure", func() bool { return lastFailure(lease) != nil })
			if remaining := lease.Remaining(); remaining != 29500*time.Millisecond {
				t.Fatal(remaining)
			}
			expect(t, lease.Release(), nil)
		}
	}
}

func TestSingleCallsReplaceARefusedBatch(t *testing.T) {
	f := start(t, map[string]http.HandlerFunc{"BatchLocks": reply(http.StatusRequestEntityTooLarge, "<html>")})
	leases := f.holdMany(t, 100, "a")
	f.extendAll(t, leases)
	for _, lease := range leases {
		expect(t, lease.Err(), nil)
	}
	if f.Close(); len(f.released) != 100 {
		t.Fatal(len(f.released))
	}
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
	}})
	f.extendAll(t, f.holdMany(t, 10, "a"))
	if !f.transport.current().takesBatches() || calls.Load() < 3 {
		t.Fatal(calls.Load())
	}
}

func TestReleasesBehindTwoOpenCallsFormABatch(t *testing.T) {
	proceed, sizes := make(chan struct{}), make(chan int, 6)
	f := start(t, map[string]http.HandlerFunc{
		"Release": func(w http.ResponseWriter, _ *http.Request) {
			<-proceed
			io.WriteString(w, released)
		},
		"BatchLocks": func(w http.ResponseWriter, r *http.Request) {
			size := len(batchOf(r).Releases)
			sizes <- size
			fmt.Fprintf(w, `{"releases":[%s]}`, results(size, released))
		},
	})
	lane, done := &f.keeper.releases, make(chan struct{}, 6)
	lane.answerTime = time.Minute
	for i := 0; i < cap(done); i++ {
		lane.add(&entry{
			request:  []byte(`{"key":"k"}`),
			patience: func() time.Duration { return time.Hour },
			finish:   func(instant, answer, *Error) bool { done <- struct{}{}; return true },
		})
	}
	close(proceed)
	for i := 0; i < cap(done); i++ {
		<-done
	}
	if len(sizes) != 1 || <-sizes != 4 {
		t.Fatal("want two single calls and a batch of four")
	}
}

func TestAReleaseOutlastsAnOutageButNotAServerThatGrants(t *testing.T) {
	f := start(t, map[string]http.HandlerFunc{"Release": reply(502, "")})
	lease := f.hold(t)
	lease.end(ErrReleased)
	<-f.released
	f.wall.Store(int64(time.Hour))
	for tries := 0; tries < f.transport.minTries()+2; tries++ {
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
	eventually(t, "a full lane", func() bool { return started.Load() >= laneCapacity })
	f.extendAll(t, leases[:1])
	expect(t, leases[0].Err(), nil)
}

func TestALossNamesItsReason(t *testing.T) {
	for want, c := range map[string]struct {
		extend  http.HandlerFunc
		maxHold time.Duration
		how     LossCause
	}{
		"reached its maximum hold": {reply(200, `{"validMs":"20000"}`), time.Minute, LossDeadline},
		"server's maximum hold":    {reply(200, `{"validMs":"20000"}`), 0, LossDeadline},
		"revoked by an operator":   {reply(200, `{"validMs":"20000","revokeRequested":true}`), time.Hour, LossRevoked},
		"HTTP status 502":          {reply(502, ""), time.Hour, LossDeadline},
	} {
		f := start(t, map[string]http.HandlerFunc{"Extend": c.extend})
		lease, err := f.Acquire(context.Background(), Exclusive("a"), MaxHold(c.maxHold))
		expect(t, err, nil)
		f.wall.Store(int64(39 * time.Second))
		eventually(t, "an answer", func() bool { return lease.isEnding() || lastFailure(lease) != nil })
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
			lease.renew(instant{}, answer{ValidMs: 60_000, RevokeRequested: true})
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

func TestAnExtensionThatWasOverdueTwiceIsSentInTwoCallsAtOnce(t *testing.T) {
	var calls atomic.Int64
	f := start(t, map[string]http.HandlerFunc{"Extend": func(w http.ResponseWriter, r *http.Request) {
		if calls.Add(1) < 4 {
			silence(w, r)
		}
		io.WriteString(w, granted)
	}})
	var failures atomic.Int64
	done := make(chan struct{})
	e := &entry{request: []byte(`{"key":"k"}`)}
	// Only two tries become overdue, so the fourth call must be sent beside the third.
	e.patience = func() time.Duration { return time.Duration(1+failures.Load()/2*100) * time.Second }
	e.finish = func(_ instant, _ answer, err *Error) bool {
		if err != nil {
			failures.Add(1)
			return false
		}
		close(done)
		return true
	}
	f.keeper.extensions.add(e)
	if <-done; failures.Load() != 2 {
		t.Fatal(failures.Load())
	}
}

func TestSilentCallsFillALaneOnlyIfAnswersAreSlow(t *testing.T) {
	checkSilentCalls(t, 0, maxFlights, 0)
	checkSilentCalls(t, time.Minute, laneCapacity, laneCapacity)
}

func checkSilentCalls(t *testing.T, answerTime time.Duration, flights, load int) {
	f := start(t, map[string]http.HandlerFunc{"Extend": silence})
	defer f.Close()
	f.transport.current().pauseBatches()
	lane := &f.keeper.extensions
	lane.answerTime = answerTime
	for i := 0; i < 2*maxFlights; i++ {
		lane.add(&entry{
			request:  []byte(`{"key":"k"}`),
			patience: func() time.Duration { return time.Hour },
			finish:   func(instant, answer, *Error) bool { return true },
		})
	}
	time.Sleep(2 * minLoadTime)
	eventually(t, "the limit of flights", func() bool {
		lane.mutex.Lock()
		defer lane.mutex.Unlock()
		return lane.flights == flights && lane.load == load
	})
}
