package holdfast

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

const (
	userAgent        = "holdfast-go/0.9.0"
	callTimeout      = 3 * time.Second
	maxResponseBytes = 16 << 20
)

// wire makes single tries of calls, over HTTP or through a driver.
type wire interface {
	send(ctx context.Context, to *server, c call) *Error
	// watch passes on the responses of a Watch call, and returns why it has ended.
	watch(ctx context.Context, to *server, request watchRequest, receive func(watchResponse)) *Error
	isReady(ctx context.Context, s *server) bool
	// dropIdleUpkeep makes extensions and releases use new connections, which may reach another replica.
	dropIdleUpkeep()
	close()
}

// transport knows which server last worked. Each kind of call has its own limit, and so cannot block another kind.
type transport struct {
	wire
	servers   []*server
	preferred atomic.Int32
	// With prefersFirst, nextCheck is when the servers before the preferred one may be checked again.
	prefersFirst bool
	nextCheck    atomic.Int64
	token        func(context.Context) (string, error)
	injectTrace  func(context.Context, http.Header)
	log          *log.Logger

	// These limit the concurrent calls: Acquire calls that block at a server, calls answered at once, and watches.
	waits               waitSlots
	shortCalls, watches slots
	// shortAnswers counts the short calls that a server has answered.
	shortAnswers atomic.Int64
}

func newTransport(config Config, servers []*server) *transport {
	t := &transport{servers: servers, token: config.Token, log: config.ErrorLog}
	t.injectTrace, t.prefersFirst = config.InjectTrace, config.PreferFirst
	t.waits.free = maxWaitingCalls
	t.shortCalls.init(maxShortCalls)
	t.watches.init(maxWatches)
	return t
}

func isLocal(u *url.URL) bool {
	return strings.EqualFold(u.Hostname(), "localhost") || net.ParseIP(u.Hostname()).IsLoopback()
}

func (t *transport) logf(format string, args ...any) {
	if t.log != nil {
		t.log.Printf("holdfast: "+format, args...)
	}
}

type call struct {
	// service defaults to LockService.
	service, method string
	// request is called just before the call is sent. Requests and responses are JSON, unless their type is protobuf.
	request  func() any
	response any
	timeout  time.Duration
	// serverTimeout, if set, makes the server end the call well before the client gives up.
	serverTimeout time.Duration
	isUpkeep      bool
}

func (c call) serviceName() string {
	if c.service == "" {
		return "LockService"
	}
	return c.service
}

func (c call) decode(body []byte) bool {
	if message, isBinary := c.response.(*protobuf); isBinary {
		*message = body
		return fieldsOf(body) != nil
	}
	return json.Unmarshal(body, c.response) == nil
}

// callerHeader returns the trace context and the credentials for a call.
func (t *transport) callerHeader(ctx context.Context) (http.Header, error) {
	header := http.Header{}
	if t.injectTrace != nil {
		t.injectTrace(ctx, header)
	}
	if t.token != nil {
		token, err := t.token(ctx)
		if err != nil {
			return nil, fmt.Errorf("token unavailable: %w", err)
		}
		if token, err = checkToken("token", token); err != nil {
			return nil, err
		}
		header.Set("Authorization", "Bearer "+token)
	}
	return header, nil
}

// checkToken returns a token without the white space around it.
func checkToken(source, token string) (string, error) {
	token = strings.TrimSpace(token)
	if token == "" || strings.IndexFunc(token, func(r rune) bool { return r < '!' || r > '~' }) >= 0 {
		return "", fmt.Errorf("invalid %s: it must be printable ASCII without spaces, and not empty", source)
	}
	return token, nil
}
