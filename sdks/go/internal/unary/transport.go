// Package unary makes the single calls of a client: it chooses a server, retries, batches extensions and releases, and
// limits the connections. Over HTTP, it carries everything. With a driver, it still carries tick locks, records,
// holders and watches.
package unary

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/internal/driver"
)

const (
	UserAgent        = "holdfast-go/0.18.0"
	CallTimeout      = 3 * time.Second
	maxResponseBytes = 16 << 20
	forever          = time.Duration(math.MaxInt64)
)

type instant = driver.Instant

var now, sleep = driver.Now, driver.Sleep

// wire makes single tries of calls, over HTTP or through a driver.
type wire interface {
	send(ctx context.Context, to *Server, c Call) *Error
	// watch passes on the responses of a Watch call, and returns why it has ended.
	watch(ctx context.Context, to *Server, request WatchRequest, receive func(WatchResponse)) *Error
	isReady(ctx context.Context, s *Server) bool
	// dropIdleUpkeep makes extensions and releases use new connections, which may reach another replica.
	dropIdleUpkeep()
	close()
}

// Transport knows which server last worked. Each kind of call has its own limit, and so cannot block another kind.
type Transport struct {
	Settings
	wire
	preferred atomic.Int32
	// With PreferFirst, nextCheck is when the servers before the preferred one may be checked again.
	nextCheck atomic.Int64
	queues    queues

	// These limit the concurrent calls: Acquire calls that block at a server, calls answered at once, and watches.
	waits               waitSlots
	shortCalls, Watches slots
	// Background calls go one at a time.
	backgroundCalls slots
	// shortAnswers counts the short calls that a server has answered.
	shortAnswers atomic.Int64
}

// Settings has the fields of holdfast.Config that concern calls, and the client's clock.
type Settings struct {
	Servers     []*Server
	PreferFirst bool
	Token       func(context.Context) (string, error)
	InjectTrace func(context.Context, http.Header)
	Log         *log.Logger
	Now         func() driver.Instant
}

// NewTransport returns a transport that still needs UseHTTP or UseDriver.
func NewTransport(settings Settings) *Transport {
	t := &Transport{Settings: settings}
	t.queues.byLock = map[string]*queue{}
	t.waits.free = maxWaitingCalls
	t.shortCalls.init(maxShortCalls)
	t.backgroundCalls.init(1)
	t.Watches.init(MaxWatches)
	return t
}

// Close closes the transport's connections.
func (t *Transport) Close() { t.wire.close() }

// send makes one try of a call. Each request loads the token anew, so one whose token is refused, as after a rotation,
// is repeated once.
func (t *Transport) send(ctx context.Context, to *Server, c Call) *Error {
	err := t.wire.send(ctx, to, c)
	if err != nil && err.Reason == "UNAUTHENTICATED" && t.Token != nil {
		return t.wire.send(ctx, to, c)
	}
	return err
}

func IsLocal(u *url.URL) bool {
	return strings.EqualFold(u.Hostname(), "localhost") || net.ParseIP(u.Hostname()).IsLoopback()
}

func (t *Transport) Logf(format string, args ...any) {
	if t.Log != nil {
		t.Log.Printf("holdfast: "+format, args...)
	}
}

type Call struct {
	// Service defaults to LockService.
	Service, Method string
	// Request is called just before the call is sent. Requests and responses are JSON, unless their type is Protobuf.
	Request  func() any
	Response any
	// TokenWait is how long Repeat goes on after a refused token, which may be in the middle of its rotation.
	TokenWait time.Duration
	timeout   time.Duration
	// serverTimeout, if set, makes the server end the call well before the client gives up.
	serverTimeout time.Duration
	isUpkeep      bool
	// The failure of a background call replaces no connection.
	isBackground bool
}

func (c Call) serviceName() string {
	if c.Service == "" {
		return "LockService"
	}
	return c.Service
}

func (c Call) decode(body []byte) bool {
	if message, isBinary := c.Response.(*Protobuf); isBinary {
		*message = body
		return FieldsOf(body) != nil
	}
	return json.Unmarshal(body, c.Response) == nil
}

// CallerHeader returns the trace context and the credentials for a call.
func (t *Transport) CallerHeader(ctx context.Context) (http.Header, error) {
	header := http.Header{}
	if t.InjectTrace != nil {
		t.InjectTrace(ctx, header)
	}
	if t.Token != nil {
		token, err := t.Token(ctx)
		if err != nil {
			return nil, fmt.Errorf("token unavailable: %w", err)
		}
		if token, err = CheckToken("token", token); err != nil {
			return nil, err
		}
		header.Set("Authorization", "Bearer "+token)
	}
	return header, nil
}

// CheckToken returns a token without the white space around it.
func CheckToken(source, token string) (string, error) {
	token = strings.TrimSpace(token)
	if token == "" || strings.IndexFunc(token, func(r rune) bool { return r < '!' || r > '~' }) >= 0 {
		return "", fmt.Errorf("invalid %s: it must be printable ASCII without spaces, and not empty", source)
	}
	return token, nil
}
