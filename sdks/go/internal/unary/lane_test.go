package unary

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestOverlappingTriesStopAtTheBudgetUntilTimeOrPromptAnswersRestoreIt(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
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
		quick := &Entry{Request: []byte(`{"key":"k"}`), Patience: func() time.Duration { return 10 * time.Millisecond }}
		// The most patient entry of a batch sets its timeout.
		patient := &Entry{Request: quick.Request, Patience: func() time.Duration { return time.Hour }}
		quick.Finish = func(instant, Answer, *Error) bool { return f.closed.Err() != nil }
		patient.Finish = quick.Finish
		f.extensions.Add(quick, patient)
		settlesAt(1 + maxOverlaps)
		f.monotonic.Add(int64(overlapInterval))
		settlesAt(2 + maxOverlaps)
		f.await(f.releases)
		settlesAt(2 + maxOverlaps + overlapsPerPromptAnswer)
	})
}

func TestAClientReturnsToASlowServerThatAnswersBeforeTheNext(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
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
		slow := f.transport.Servers[0]
		f.transport.Servers = append(f.transport.Servers, &Server{index: 1, URL: slow.URL + "/frozen", host: slow.host})
		f.extensions.Add(&Entry{
			Request:  []byte(`{"key":"k"}`),
			Patience: func() time.Duration { return time.Second },
			Finish: func(_ instant, _ Answer, err *Error) bool {
				if err == nil {
					close(done)
				}
				return err == nil
			},
		})
		<-done
		f.extensions.mutex.Lock()
		defer f.extensions.mutex.Unlock()
		if f.transport.current() != slow {
			t.Error(f.transport.current().URL)
		}
	})
}

func TestReleasesBehindTwoOpenCallsFormABatch(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		proceed, sizes := make(chan struct{}), make(chan int, 6)
		f := start(t, map[string]http.HandlerFunc{
			"Release": func(w http.ResponseWriter, _ *http.Request) {
				<-proceed
				io.WriteString(w, released)
			},
			"BatchLocks": func(w http.ResponseWriter, r *http.Request) {
				var batch struct{ Releases []LockFields }
				json.NewDecoder(r.Body).Decode(&batch)
				size := len(batch.Releases)
				sizes <- size
				fmt.Fprintf(w, `{"releases":[%s]}`, strings.Repeat(`,{"response":`+released+"}", size)[1:])
			},
		})
		lane, done := f.releases, make(chan struct{}, 6)
		lane.AnswerTime = time.Minute
		for i := 0; i < cap(done); i++ {
			lane.Add(&Entry{
				Request:  []byte(`{"key":"k"}`),
				Patience: func() time.Duration { return time.Hour },
				Finish:   func(instant, Answer, *Error) bool { done <- struct{}{}; return true },
			})
		}
		close(proceed)
		for i := 0; i < cap(done); i++ {
			<-done
		}
		if len(sizes) != 1 || <-sizes != 4 {
			t.Fatal("want two single calls and a batch of four")
		}
	})
}

func TestAnExtensionThatWasOverdueTwiceIsSentInTwoCallsAtOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var calls atomic.Int64
		f := start(t, map[string]http.HandlerFunc{"Extend": func(w http.ResponseWriter, r *http.Request) {
			if calls.Add(1) < 4 {
				silence(w, r)
			}
			io.WriteString(w, granted)
		}})
		var failures atomic.Int64
		done := make(chan struct{})
		e := &Entry{Request: []byte(`{"key":"k"}`)}
		// Only two tries become overdue, so the fourth call must be sent beside the third.
		e.Patience = func() time.Duration { return time.Duration(1+failures.Load()/2*100) * time.Second }
		e.Finish = func(_ instant, _ Answer, err *Error) bool {
			if err != nil {
				failures.Add(1)
				return false
			}
			close(done)
			return true
		}
		f.extensions.Add(e)
		if <-done; failures.Load() != 2 {
			t.Fatal(failures.Load())
		}
	})
}

func TestSilentCallsFillALaneOnlyIfAnswersAreSlow(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		checkSilentCalls(t, 0, maxFlights, 0)
		checkSilentCalls(t, time.Minute, LaneCapacity, LaneCapacity)
	})
}

func checkSilentCalls(t *testing.T, answerTime time.Duration, flights, load int) {
	f := start(t, map[string]http.HandlerFunc{"Extend": silence})
	f.transport.current().pauseBatches()
	lane := f.extensions
	lane.AnswerTime = answerTime
	for range 2 * maxFlights {
		lane.Add(&Entry{
			Request:  []byte(`{"key":"k"}`),
			Patience: func() time.Duration { return time.Hour },
			Finish:   func(instant, Answer, *Error) bool { return true },
		})
	}
	time.Sleep(2 * minLoadTime)
	eventually(t, "the limit of flights", func() bool {
		lane.mutex.Lock()
		defer lane.mutex.Unlock()
		return lane.flights == flights && lane.load == load
	})
}
