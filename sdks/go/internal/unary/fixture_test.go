package unary

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	granted  = `{"token":"1","validMs":"60000"}`
	released = `{"outcome":"OUTCOME_RELEASED"}`
	heldBody = `{"code":"aborted","details":[{"type":"google.rpc.ErrorInfo","value":"CgRIRUxEEghob2xkZmFzdA"}]}`
)

// inVirtualTime runs a test in which time passes only while all goroutines wait, so that a slow machine cannot fail it.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		// Virtual time starts in 2000, and the clock counts from the start of the process.
		time.Sleep(-now().Monotonic)
		// The transport's goroutines must end before virtual time does.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}

// fixture is a transport with its lanes, a clock that stands still, and a scripted server on a network in memory.
type fixture struct {
	transport            *Transport
	extensions, releases *Lane
	closed               context.Context
	monotonic            atomic.Int64
}

func start(t *testing.T, replies map[string]http.HandlerFunc) *fixture {
	server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A server notices a cancellation only once it has read the body.
		data, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(data))
		w.Header().Set("Content-Type", "application/json")
		if method := path.Base(r.URL.Path); replies[method] != nil {
			replies[method](w, r)
		} else if method == "Release" {
			io.WriteString(w, released)
		} else {
			io.WriteString(w, granted)
		}
	}))
	dial := server.Client().Transport.(*http.Transport).DialContext
	closed, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	address, _ := url.Parse("http://localhost")
	f := &fixture{closed: closed}
	f.transport = NewTransport(Settings{
		Servers: []*Server{NewServer(0, address.String(), NewHost(address))},
		Now:     func() instant { return instant{Monotonic: time.Duration(f.monotonic.Load())} },
	})
	f.transport.UseHTTP(nil, nil)
	t.Cleanup(f.transport.Close)
	pools := f.transport.wire.(*httpWire)
	pools.http.DialContext, pools.upkeep.DialContext = dial, dial
	f.extensions, f.releases = NewLanes(f.transport, closed)
	return f
}

func (f *fixture) acquire(ctx context.Context, name string) error {
	lock := LockFields{Key: name, Names: []string{name}}
	_, err := f.transport.Acquire(ctx, Terms{Lock: lock, Wait: forever})
	return err
}

// await sends one entry until a server has confirmed it.
func (f *fixture) await(queue *Lane) {
	done := make(chan struct{})
	e := &Entry{Request: []byte(`{"key":"k"}`), Patience: func() time.Duration { return time.Hour }}
	e.Finish = func(_ instant, _ Answer, err *Error) bool {
		if err == nil {
			close(done)
		}
		return err == nil
	}
	queue.Add(e)
	<-done
}

func silence(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// eventually waits until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for", what)
		}
	}
}
