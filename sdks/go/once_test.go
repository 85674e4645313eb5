package holdfast

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestOnceWaitsThroughAnOutage(t *testing.T) {
	defer func(usual time.Duration) { recordRetries = usual }(recordRetries)
	recordRetries = 0
	var failures atomic.Int32
	f := start(t, map[string]http.HandlerFunc{"Get": func(w http.ResponseWriter, r *http.Request) {
		if failures.Add(-1) >= 0 {
			reply(503, `{"code":"unavailable"}`)(w, r)
		} else {
			reply(200, `{"intent":{"state":"STATE_DONE"}}`)(w, r)
		}
	}})
	for wait, want := range map[time.Duration]error{0: ErrUnavailable, time.Hour: nil} {
		failures.Store(int32(f.transport.MinTries() + 1))
		never := func(*Lease) (int, error) { panic("the work ran") }
		_, err := Once(context.Background(), f.Client, Intent[int]{Key: "a"}, never, Wait(wait))
		expect(t, err, want)
	}
}

func TestOnceRefusesAnInvalidIntent(t *testing.T) {
	f := start(t, nil)
	for _, intent := range []Intent[int]{{}, {Key: "\xff"}, {Key: "a", Fingerprint: "\xff"}, {Key: "a", Keep: 30}} {
		_, err := Once(context.Background(), f.Client, intent, func(*Lease) (int, error) { panic("the work ran") })
		expect(t, err, ErrRefused)
	}
}

func TestOnceSendsKeepAndRefusesAServerThatIgnoresIt(t *testing.T) {
	sent := make(chan string, 1)
	f := start(t, map[string]http.HandlerFunc{
		"Get": reply(200, `{}`), "Fail": reply(200, `{"recorded":true}`),
		"Begin": func(w http.ResponseWriter, r *http.Request) {
			var request struct{ KeepMs string }
			json.NewDecoder(r.Body).Decode(&request)
			sent <- request.KeepMs
			reply(200, `{"intent":{"state":"STATE_NEW"}}`)(w, r)
		},
	})
	for keep, want := range map[time.Duration]string{time.Minute: "60000", Forever: "31536000000000"} {
		never := func(*Lease) (int, error) { panic("the work ran") }
		_, err := Once(context.Background(), f.Client, Intent[int]{Key: "a", Keep: keep}, never)
		if expect(t, err, ErrRefused); <-sent != want || !strings.Contains(err.Error(), "Keep not supported") {
			t.Error(keep, err)
		}
	}
}

func TestAnOutcomeIsRepeatedWhileItsLeaseIsValidAndTheClientOpen(t *testing.T) {
	f := start(t, nil)
	lease, err := f.Acquire(context.Background(), Exclusive("a"))
	expect(t, err, nil)
	r := records{client: f.Client, retryFor: recordRetries, writer: lease}
	held := r.retryLimit()
	lease.Release()
	ended := r.retryLimit()
	f.Close()
	if closed := r.retryLimit(); held != 5*time.Minute || ended != 20*time.Second || closed != 0 {
		t.Fatalf("limits: held %v, ended %v, closed %v", held, ended, closed)
	}
}

func TestCloseDoesNotRepeatAnUnansweredWithdrawal(t *testing.T) {
	var tries atomic.Int32
	f := start(t, map[string]http.HandlerFunc{"Fail": func(_ http.ResponseWriter, r *http.Request) {
		tries.Add(1)
		<-r.Context().Done()
	}})
	f.withdrawals.pending = []*withdrawal{{request: records{client: f.Client}.requestFor(&Lease{})}}
	f.Close()
	eventually(t, "the last try", func() bool { return tries.Load() > 0 })
	if tries.Load() != 1 {
		t.Fatalf("Close made %d tries", tries.Load())
	}
}

func TestCloseWithdrawsAnAttemptDuringItsBegin(t *testing.T) {
	begun, withdrawn, ended := make(chan bool, 100), make(chan bool), make(chan error)
	var tries atomic.Int32
	f := start(t, map[string]http.HandlerFunc{
		"Begin": func(w http.ResponseWriter, r *http.Request) {
			begun <- true
			select {
			case <-withdrawn:
				reply(200, `{"intent":{"state":"STATE_UNKNOWN"}}`)(w, r)
			case <-r.Context().Done():
			}
		},
		"Fail": func(w http.ResponseWriter, r *http.Request) {
			// Begin gets its answer while Close waits for this one.
			if tries.Add(1) == 1 {
				close(withdrawn)
				silence(w, r)
			}
			w.Header().Set("Content-Type", "application/proto")
		},
	})
	go func() {
		intent := Intent[int]{Key: "a", IfUnknown: func(*Lease) (int, bool, error) { panic("the attempt went on") }}
		_, err := Once(context.Background(), f.Client, intent, func(*Lease) (int, error) { panic("the work ran") })
		ended <- err
	}()
	<-begun
	f.Close()
	if tries.Load() == 0 || <-ended == nil {
		t.Fatal("Close did not withdraw the attempt")
	}
}
