package holdfast

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/driver"
	"holdfast/internal/unary"
)

const token = `"token":"18446744073709551615"`
const granted = `{` + token + `,"validMs":"60000"}`
const released = `{"outcome":"OUTCOME_RELEASED"}`

// fixture is a client with adjustable clocks, and a scripted server for replies that a real one gives only rarely.
type fixture struct {
	*Client
	wall, monotonic atomic.Int64
	connections     atomic.Int64
	acquired        chan string
	released        chan string
}

// inVirtualTime runs a test that a slow machine could otherwise fail. Time passes only while all goroutines wait, so
// the test must not use sockets.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		// Virtual time starts in 2000, and the client's clock counts from the start of the process.
		time.Sleep(-driver.Now().Monotonic)
		// The client's goroutines must end before virtual time does.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}

// start connects the client through sockets.
func start(t *testing.T, replies map[string]http.HandlerFunc) *fixture {
	return newFixture(t, replies, func(server *httptest.Server) Config {
		server.Start()
		return Config{Servers: []string{server.URL}}
	})
}

// startInMemory is start for a test in virtual time.
func startInMemory(t *testing.T, replies map[string]http.HandlerFunc) *fixture {
	return newFixture(t, replies, func(server *httptest.Server) Config {
		return Config{Servers: []string{"http://server"}, Transport: server.Client().Transport}
	})
}

func newFixture(t *testing.T, replies map[string]http.HandlerFunc, connect func(*httptest.Server) Config) *fixture {
	f := &fixture{acquired: make(chan string, 20_000), released: make(chan string, 20_000)}
	server := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct {
			unary.LockFields
			Extensions, Releases []unary.LockFields
		}
		data, _ := io.ReadAll(r.Body)
		json.Unmarshal(data, &body)
		r.Body = io.NopCloser(bytes.NewReader(data))
		w.Header().Set("Content-Type", "application/json")
		method, reply := path.Base(r.URL.Path), granted
		if method == "Acquire" {
			f.acquired <- body.Key
		} else if method == "Release" {
			f.released <- body.Key
			reply = released
		} else if method == "BatchLocks" && replies[method] == nil {
			for _, lock := range body.Releases {
				f.released <- lock.Key
			}
			reply = fmt.Sprintf(`{"extensions":[%s],"releases":[%s]}`,
				results(len(body.Extensions), granted), results(len(body.Releases), released))
		}
		if handler := replies[method]; handler != nil {
			handler(w, r)
		} else {
			io.WriteString(w, reply)
		}
	}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			f.connections.Add(1)
		}
	}
	var err error
	if f.Client, err = New(connect(server)); err != nil {
		t.Fatal(err)
	}
	f.transport.Now = func() instant {
		return instant{Monotonic: time.Duration(f.monotonic.Load()), Wall: time.Duration(f.wall.Load())}
	}
	t.Cleanup(f.Close)
	return f
}

func (f *fixture) hold(t *testing.T) *Lease {
	t.Helper()
	lease, err := f.Acquire(context.Background(), Exclusive("a"))
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func results(count int, response string) string {
	return strings.TrimSuffix(strings.Repeat(`{"response":`+response+"},", count), ",")
}

func requestOf(r *http.Request) (request unary.AcquireRequest) {
	json.NewDecoder(r.Body).Decode(&request)
	return request
}

// eventually waits until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for", what)
		}
	}
}

func reply(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

// failure returns the body of an error. metadata has further fields of its ErrorInfo, in protobuf.
func failure(code, reason, domain string, metadata ...string) string {
	info := fmt.Sprintf("\x0a%c%s\x12%c%s", len(reason), reason, len(domain), domain) + strings.Join(metadata, "")
	value := base64.RawStdEncoding.EncodeToString([]byte(info))
	return fmt.Sprintf(`{"code":%q,"message":"no","details":[{"type":"google.rpc.ErrorInfo","value":%q}]}`, code, value)
}

func silence(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func expect(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func howOf(err error) LossCause {
	if failure, ok := errors.AsType[*Error](err); ok {
		return failure.How
	}
	return ""
}

func (f *fixture) holdMany(t *testing.T, count int, prefix string) []*Lease {
	t.Helper()
	leases := make([]*Lease, count)
	for i := range leases {
		var err error
		if leases[i], err = f.Acquire(context.Background(), Exclusive(fmt.Sprint(prefix, i))); err != nil {
			t.Fatal(err)
		}
	}
	return leases
}

// extendAll lets half of the validity pass, and waits until every lease has been extended or has ended.
func (f *fixture) extendAll(t *testing.T, leases []*Lease) {
	t.Helper()
	f.wall.Add(int64(30 * time.Second))
	for _, lease := range leases {
		eventually(t, "an extension", func() bool { return lease.Err() != nil || lease.Remaining() > 30*time.Second })
	}
}
