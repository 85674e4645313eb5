package holdfast

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/internal/unary"
)

func TestEitherClockEndsTheLeaseBeforeItsValidity(t *testing.T) {
	for _, clock := range []string{"wall", "monotonic"} {
		f := start(t, map[string]http.HandlerFunc{"Extend": silence})
		ahead, behind := &f.wall, &f.monotonic
		if clock == "monotonic" {
			ahead, behind = behind, ahead
		}
		lease := f.hold(t)
		ctx := lease.Context()
		behind.Store(int64(-time.Hour))
		ahead.Store(int64(59 * time.Second))
		if token, err := lease.Token(); token != 1<<64-1 {
			t.Fatal(token, err)
		}
		ahead.Store(int64(59600 * time.Millisecond))
		expect(t, ctx.Err(), context.Canceled)
		ahead.Store(0)
		_, err := lease.Token()
		expect(t, err, ErrLost)
		if <-f.released != <-f.acquired {
			t.Fatal("released another key")
		}
		expect(t, lease.Release(), ErrLost)
	}
}

func TestASuspendCancelsTheContextWithoutACall(t *testing.T) {
	f := start(t, map[string]http.HandlerFunc{"Extend": silence})
	done := f.hold(t).Context().Done()
	f.wall.Store(int64(time.Hour))
	<-done
}

func TestValidityCountsFromSending(t *testing.T) {
	var f *fixture
	f = start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, _ *http.Request) {
		// The first grant is too late to use.
		f.wall.Add(int64(map[int]time.Duration{1: 59, 2: 10}[len(f.acquired)] * time.Second))
		io.WriteString(w, granted)
	}})
	if remaining := f.hold(t).Remaining(); remaining != 49500*time.Millisecond {
		t.Fatal(remaining)
	}
}

func TestASlowExtensionCounts(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		f := startInMemory(t, map[string]http.HandlerFunc{"Extend": func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Second) // More than a quarter of the time that remains.
			io.WriteString(w, granted)
		}})
		lease := f.hold(t)
		f.wall.Store(int64(57 * time.Second))
		eventually(t, "the extension", func() bool { return lease.Remaining() > 3*time.Second })
	})
}

func TestALateExtensionDoesNotReviveTheLease(t *testing.T) {
	f := start(t, map[string]http.HandlerFunc{"Extend": silence})
	lease := f.hold(t)
	f.wall.Store(int64(61 * time.Second))
	lease.renew(instant{Wall: 50 * time.Second}, unary.Answer{ValidMs: 60_000})
	expect(t, lease.Err(), ErrLost)
}

func TestAnAcquireWithoutAnAnswerIsReleased(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for want, handler := range map[error]http.HandlerFunc{
		context.Canceled: func(w http.ResponseWriter, r *http.Request) { cancel(); silence(w, r) },
		ErrUnavailable:   func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		f, waiting := start(t, map[string]http.HandlerFunc{"Acquire": handler}), context.Background()
		if want == context.Canceled {
			waiting = ctx
		}
		_, err := f.Acquire(waiting, Exclusive("a"), Wait(0))
		expect(t, err, want)
		f.Close()
		if len(f.released) != 1 || <-f.released != <-f.acquired {
			t.Fatal("not released")
		}
	}
}

func TestForeignRepliesAreTransient(t *testing.T) {
	for _, foreign := range []http.HandlerFunc{
		reply(404, "<html>"), reply(409, `{"code":"aborted"}`), reply(200, "<html>"), reply(200, "{}"),
		reply(409, failure("aborted", "HELD", "proxy")),
		reply(400, failure("failed_precondition", "LEASE_LOST", "proxy")),
		http.RedirectHandler("/Moved", http.StatusTemporaryRedirect).ServeHTTP,
	} {
		f := start(t, map[string]http.HandlerFunc{"Acquire": foreign})
		_, err := f.Acquire(context.Background(), Exclusive("a"), Wait(0))
		expect(t, err, ErrUnavailable)

		foreign, calls := foreign, make(chan struct{}, 1000)
		f = start(t, map[string]http.HandlerFunc{"Extend": func(w http.ResponseWriter, r *http.Request) {
			calls <- struct{}{}
			foreign(w, r)
		}})
		lease := f.hold(t)
		f.wall.Store(int64(30 * time.Second))
		for range 2 {
			select {
			case <-calls:
			case <-lease.Context().Done():
			}
		}
		expect(t, lease.Err(), nil)
	}
}

func TestAReplayedAnswerIsNeitherAGrantNorAnExtension(t *testing.T) {
	replay := reply(200, `{"nonce":"earlier","token":"1","validMs":"60000"}`)
	_, err := start(t, map[string]http.HandlerFunc{"Acquire": replay}).Acquire(context.Background(), Exclusive("a"), Wait(0))
	expect(t, err, ErrUnavailable)

	f := start(t, map[string]http.HandlerFunc{"Extend": replay})
	lease := f.hold(t)
	f.wall.Store(int64(30 * time.Second))
	eventually(t, "a failed extension", func() bool { return lease.lastFailure() != nil })
	f.wall.Store(int64(time.Minute))
	if err := lease.Err(); err == nil || !strings.Contains(err.Error(), "replayed") {
		t.Fatal(err)
	}
}

func TestRepeatedCallsDifferInBodyAndNonce(t *testing.T) {
	seen := make(chan string, 4)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		seen <- string(body)
		seen <- r.Header.Get("Holdfast-Nonce")
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"nonce":%q}`, r.Header.Get("Holdfast-Nonce"))
	}))
	defer server.Close()
	client, _ := New(Config{Servers: []string{server.URL}})
	defer client.Close()
	distinct := map[string]bool{}
	for range 2 {
		_, err := client.Holders(context.Background(), "a")
		expect(t, err, nil)
		distinct[<-seen], distinct[<-seen] = true, true
	}
	if len(distinct) != 4 {
		t.Fatal(distinct)
	}
}

func TestDoKeepsTheLockUntilTheWorkReturns(t *testing.T) {
	f := start(t, nil)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	err := f.Do(ctx, Exclusive("a"), func(lease *Lease) error {
		cancel()
		<-lease.Context().Done()
		expect(t, lease.Err(), nil)
		return lease.Context().Err()
	})
	expect(t, err, context.Canceled)
	if len(f.released) != 1 {
		t.Fatal("not released")
	}
}

func TestDoReportsALossAndTheErrorOfTheWork(t *testing.T) {
	for _, result := range []error{nil, io.EOF} {
		f := start(t, map[string]http.HandlerFunc{"Extend": silence})
		err := f.Do(context.Background(), Exclusive("a"), func(*Lease) error {
			f.wall.Add(int64(time.Hour))
			return result
		})
		expect(t, err, ErrLost)
		expect(t, errors.Unwrap(err), result)
		if howOf(err) != LossDeadline {
			t.Fatal(howOf(err))
		}
	}
}

func TestTheContextOfAcquireLimitsOnlyTheWait(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	lease, err := start(t, nil).Acquire(ctx, Exclusive("a"))
	cancel()
	expect(t, err, nil)
	expect(t, lease.Context().Err(), nil)
	var releases sync.WaitGroup
	for range 10 {
		releases.Go(func() {
			if err := lease.Release(); err != nil {
				t.Error(err)
			}
		})
	}
	releases.Wait()
	expect(t, lease.Err(), ErrReleased)
	expect(t, lease.Context().Err(), context.Canceled)
}

func TestCloseEndsLeasesAndWaits(t *testing.T) {
	f := start(t, nil)
	lease := f.hold(t)
	f.Close()
	expect(t, lease.Err(), ErrLost)
	if len(f.released) != 1 {
		t.Fatal("not released")
	}

	f = start(t, map[string]http.HandlerFunc{"Acquire": silence})
	go func() { <-f.acquired; f.Close() }()
	expect(t, f.Campaign(context.Background(), "a", nil), ErrClosed)
	expect(t, f.Campaign(context.Background(), "a", nil), ErrClosed)
}

func TestACrowdWaitsLocallyButEachWaiterGetsATry(t *testing.T) {
	f := start(t, map[string]http.HandlerFunc{"Acquire": silence})
	ctx, cancel := context.WithCancel(context.Background())
	results := make(chan error)
	wait := func(target Target, d time.Duration) {
		_, err := f.Acquire(ctx, target, Wait(d))
		results <- err
	}
	for range 100 {
		go wait(Semaphore("a", 1), Forever)
	}
	keys := map[string]bool{}
	for len(keys) < unary.WaitersAtServer {
		keys[<-f.acquired] = true
	}
	go wait(Semaphore("a", 1), 0)
	go wait(Semaphore("b", 1), Forever)
	for len(keys) < unary.WaitersAtServer+2 {
		keys[<-f.acquired] = true
	}
	cancel()
	for range 102 {
		expect(t, <-results, context.Canceled)
	}
	f.Close()
	if len(f.released) == 102 {
		t.Fatal(len(f.released))
	}
}

func TestInvalidRequestsAreNotSent(t *testing.T) {
	f := start(t, nil)
	for _, target := range []Target{{}, Exclusive(), Shared("a", "\xff"), Semaphore("\xff", 1)} {
		_, err := f.Acquire(context.Background(), target)
		expect(t, err, ErrRefused)
	}
	for _, option := range []Option{TTL(30), HoldLeast(30), MaxHold(-time.Second), Value("\xff")} {
		_, err := f.Acquire(context.Background(), Exclusive("a"), option)
		expect(t, err, ErrRefused)
	}
	if len(f.acquired) != 0 {
		t.Fatal("sent")
	}
}

func TestSecretsStayPrivate(t *testing.T) {
	token := func(context.Context) (string, error) { return "secret\x00", nil }
	for _, config := range []Config{
		{},
		{Servers: []string{"localhost:7422"}},
		{Servers: []string{"https://user:secret@locks.invalid"}},
		{Servers: []string{"http://locks.invalid"}, Token: token},
		{Servers: []string{"http://localhost:7422"}, TLS: &tls.Config{}},
	} {
		if _, err := New(config); err == nil || strings.Contains(err.Error(), "secret") {
			t.Fatal(config.Servers, err)
		}
	}
	f := start(t, nil)
	lease := f.hold(t)
	if text := fmt.Sprintf("%v %+v", lease, lease.Context()); strings.Contains(text, <-f.acquired) {
		t.Fatal(text)
	}
	f = start(t, nil)
	f.transport.Token = token
	if _, err := f.Holders(context.Background(), "a"); err == nil || strings.Contains(err.Error(), "secret") {
		t.Fatal(err)
	}
}
