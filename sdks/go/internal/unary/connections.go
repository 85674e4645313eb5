package unary

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// The limits of concurrent calls, and so of connections. Extensions and releases are limited in lane.go.
// A waiting call is an Acquire that blocks at the server. A short call is one that the server answers at once.
const (
	maxWaitingCalls = 512
	maxShortCalls   = 32
	MaxWatches      = 50
)

var errGRPCPort = errors.New("this is a gRPC port: give the URL of the server's --http-listen, such as port 7422, " +
	"in Config.Servers or, for FromEnv, in HOLDFAST_HTTP_SERVER; or connect with grpcdriver")

// slots is a semaphore that serves its callers in order of arrival.
type slots struct{ taken chan struct{} }

func (s *slots) init(count int) { s.taken = make(chan struct{}, count) }

// Take waits up to limit for a slot, and reports whether the caller got one.
func (s *slots) Take(ctx context.Context, limit time.Duration) bool {
	select {
	case s.taken <- struct{}{}:
		return true
	default:
	}
	if limit <= 0 {
		return false
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case s.taken <- struct{}{}:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

func (s *slots) Give() { <-s.taken }

// sendShort makes one try of a call that does not wait at the server. It queues for a connection for as long as the
// calls before it get answers.
func (t *Transport) sendShort(ctx context.Context, to *Server, c Call) *Error {
	for {
		answers := t.shortAnswers.Load()
		if t.shortCalls.Take(ctx, CallTimeout) {
			break
		}
		if ctx.Err() != nil || t.shortAnswers.Load() == answers {
			return to.unavailable("no answer to earlier calls")
		}
	}
	defer t.shortCalls.Give()
	err := t.send(ctx, to, c)
	if err == nil || err.Kind != ErrUnavailable {
		t.shortAnswers.Add(1)
	}
	return err
}

// dial connects to a server or a proxy.
func (w *httpWire) dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	connect := func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, network, address) }
	for _, s := range w.transport.Servers {
		if net.JoinHostPort(s.host.name, s.host.port) == address {
			connect = s.host.dial
		}
	}
	connection, err := connect(ctx)
	if err != nil {
		return nil, err
	}
	return &http1Conn{Conn: connection}, nil
}

// http1Conn fails if the server begins with an HTTP/2 SETTINGS frame, which net/http would report as garbage.
type http1Conn struct {
	net.Conn
	hasRead bool
}

func (c *http1Conn) Read(buffer []byte) (int, error) {
	n, err := c.Conn.Read(buffer)
	// The 9-byte header of that frame has a small length, type 4, no flags and stream 0.
	if !c.hasRead && n >= 9 && buffer[0] == 0 && string(buffer[3:9]) == "\x04\x00\x00\x00\x00\x00" {
		return 0, errGRPCPort
	}
	c.hasRead = c.hasRead || n > 0
	return n, err
}

// connectionError describes a call that got no response.
func connectionError(to *Server, err error) *Error {
	// net/http does not wrap every error. With TLS, the gRPC port already refuses HTTP/1.1 in the handshake.
	text := err.Error()
	if !strings.Contains(text, errGRPCPort.Error()) && !strings.Contains(text, "tls: no application protocol") {
		return to.unavailable(text)
	}
	failure := to.unavailable(errGRPCPort.Error())
	failure.mistake = fmt.Sprintf("%s: %v", to.URL, errGRPCPort)
	return failure
}
