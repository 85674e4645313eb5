package holdfast

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/internal/unary"
)

func (f *fixture) beginShutdown(ctx context.Context) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f.Shutdown(ctx) }()
	<-f.draining.Done()
	return done
}

func TestShutdownWaitsForRunningWork(t *testing.T) {
	f := start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, r *http.Request) {
		if requestOf(r).Names[0] == "busy" {
			silence(w, r)
		}
		io.WriteString(w, granted)
	}})
	ctx, waited := context.Background(), make(chan error)
	go func() { waited <- f.Do(ctx, Exclusive("busy"), nil) }()
	<-f.acquired
	kept := f.hold(t)
	var done <-chan error
	err := f.Do(ctx, Exclusive("b"), func(lease *Lease) error {
		done = f.beginShutdown(ctx)
		expect(t, <-waited, ErrClosed)
		expect(t, f.Do(ctx, Exclusive("new"), nil), ErrClosed)
		f.extendAll(t, []*Lease{lease, kept})
		expect(t, lease.Context().Err(), nil)
		return f.Do(lease.Context(), Exclusive("nested"), (*Lease).Err)
	})
	expect(t, err, nil)
	expect(t, f.closing.Err(), nil)
	expect(t, kept.Release(), nil)
	expect(t, <-done, nil)
	if len(f.released) != 4 {
		t.Fatal(len(f.released))
	}
}

func TestShutdownWaitsForWorkThatHasLostItsLease(t *testing.T) {
	f := start(t, map[string]http.HandlerFunc{"Extend": silence})
	var done <-chan error
	err := f.Do(context.Background(), Exclusive("a"), func(lease *Lease) error {
		done = f.beginShutdown(context.Background())
		f.wall.Store(int64(time.Hour))
		<-f.released
		expect(t, f.closing.Err(), nil)
		return nil
	})
	expect(t, err, ErrLost)
	expect(t, <-done, nil)
}

func TestShutdownEndsTheLeasesWhenItsContextEnds(t *testing.T) {
	f := start(t, nil)
	lease := f.hold(t)
	ctx, cancel := context.WithCancel(context.Background())
	done := f.beginShutdown(ctx)
	cancel()
	expect(t, <-done, context.Canceled)
	expect(t, lease.Err(), ErrLost)
	if len(f.released) != 1 {
		t.Fatal("not released")
	}
	expect(t, f.Shutdown(context.Background()), nil)
}

func TestCloseReleasesNoLockWhoseFunctionStillRuns(t *testing.T) {
	ctx := context.Background()
	for name, call := range map[string]func(*fixture, func(*Lease) error){
		"Do":       func(f *fixture, work func(*Lease) error) { f.Do(ctx, Exclusive("a"), work) },
		"Campaign": func(f *fixture, work func(*Lease) error) { f.Campaign(ctx, "a", work) },
		"Once": func(f *fixture, work func(*Lease) error) {
			Once(ctx, f.Client, Intent[int]{Key: "a"}, func(lease *Lease) (int, error) { return 0, work(lease) })
		},
	} {
		for _, outlasts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, outlasts), func(t *testing.T) {
				t.Parallel()
				f := start(t, map[string]http.HandlerFunc{"Begin": reply(200, `{"intent":{"state":"STATE_NEW"}}`)})
				idle, closed := f.hold(t), make(chan struct{})
				call(f, func(lease *Lease) error {
					go func() { f.Close(); close(closed) }()
					<-lease.Context().Done()
					// A lease without a function is released after its margin.
					if <-idle.released; outlasts {
						<-closed
					}
					if len(f.released) != 1 {
						t.Error(len(f.released), "releases while the function runs")
					}
					return nil
				})
				if <-closed; (len(f.released) == 1) != outlasts {
					t.Error(len(f.released), "releases")
				}
			})
		}
	}
}

func TestALeaderWithOnErrorResignsAndRejoinsAfterAGrowingDelay(t *testing.T) {
	f := start(t, nil)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	failure, began, reports := errors.New("the database is away"), time.Now(), 0
	err := f.Campaign(ctx, "a", func(*Lease) error {
		if reports < 2 {
			return failure
		}
		cancel()
		return ctx.Err()
	}, OnError(func(err error) {
		expect(t, err, failure)
		if reports++; len(f.released) != reports {
			t.Error("the leader has not resigned")
		}
	}))
	if expect(t, err, context.Canceled); time.Since(began) < 3*rejoinDelay {
		t.Fatal("rejoined twice in", time.Since(began))
	}
	expect(t, f.Campaign(context.Background(), "a", func(*Lease) error { return failure }), failure)
}

func TestDoLeavesAFailingReleaseToTheBackground(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var isBack atomic.Bool
		f := startInMemory(t, map[string]http.HandlerFunc{"Release": func(w http.ResponseWriter, r *http.Request) {
			if isBack.Load() {
				reply(200, released)(w, r)
			} else {
				reply(502, "")(w, r)
			}
		}})
		var lease *Lease
		began := time.Now()
		expect(t, f.Do(context.Background(), Exclusive("a"), func(l *Lease) error { lease = l; return nil }), nil)
		if isBack.Store(true); time.Since(began) >= releaseWait {
			t.Fatal("Do waited as long as Release does")
		}
		expect(t, lease.Release(), nil)
	})
}

func TestALossThatShowsAfterTheWorkHasReturnedIsLogged(t *testing.T) {
	f := start(t, nil)
	logged, output := io.Pipe()
	defer time.AfterFunc(time.Minute, func() { output.Close() }).Stop()
	f.transport.Log = log.New(output, "", 0)
	lease := f.newLease(context.Background(), Exclusive("a"), unary.Answer{ValidMs: 60_000}, f.now())
	lease.onEnd = func() { lease.noteFailure(ErrUnavailable) }
	expect(t, lease.finish(), ErrUnavailable)
	lease.releaseErr = ErrLost
	close(lease.released)
	if line, _ := bufio.NewReader(logged).ReadString('\n'); !strings.Contains(line, "without its lease on a") {
		t.Fatal("logged:", line)
	}
}

func TestShutdownAsksALeaderToResign(t *testing.T) {
	f := start(t, nil)
	var done <-chan error
	err := f.Campaign(context.Background(), "a", func(term *Lease) error {
		done = f.beginShutdown(context.Background())
		<-term.Context().Done()
		expect(t, term.Err(), nil)
		return term.Context().Err()
	})
	expect(t, err, ErrClosed)
	expect(t, <-done, nil)
}
