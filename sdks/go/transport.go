package holdfast

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	callTimeout      = 3 * time.Second
	maxResponseBytes = 16 << 20
)

// transport sends each call to the server that last worked, and moves on when that server fails. It speaks HTTP/1.1
// without a connection limit, so waiting calls cannot block extensions or releases.
type transport struct {
	servers   []string
	preferred atomic.Int32
	http      *http.Transport
	token     func(context.Context) (string, error)
	log       *log.Logger
}

func newTransport(config Config) (*transport, error) {
	if len(config.Servers) == 0 {
		return nil, errors.New("invalid servers: give at least one URL, such as http://localhost:7422")
	}
	t := &transport{token: config.Token, log: config.ErrorLog}
	for _, server := range config.Servers {
		u, err := url.Parse(strings.TrimSpace(server))
		switch {
		case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
			return nil, errors.New("invalid servers: give URLs of --http-listen, such as http://localhost:7422")
		case u.User != nil || u.RawQuery != "" || u.Fragment != "":
			return nil, errors.New("invalid servers: a URL must have no credentials, query or fragment")
		case u.Scheme == "http" && config.TLS != nil:
			return nil, fmt.Errorf("invalid servers: TLS is set, but %s does not use https", u)
		case u.Scheme == "http" && config.Token != nil && !config.PlaintextToken && !isLocal(u):
			return nil, fmt.Errorf("token without TLS: use https for %s, or set PlaintextToken", u)
		}
		t.servers = append(t.servers, strings.TrimRight(u.String(), "/"))
	}
	t.http = &http.Transport{
		Proxy: func(request *http.Request) (*url.URL, error) {
			if isLocal(request.URL) {
				return nil, nil
			}
			return http.ProxyFromEnvironment(request)
		},
		// A custom dialer also turns HTTP/2 off.
		DialContext:         (&net.Dialer{Timeout: callTimeout}).DialContext,
		TLSClientConfig:     config.TLS.Clone(),
		TLSHandshakeTimeout: callTimeout,
		MaxIdleConnsPerHost: 100,
		IdleConnTimeout:     time.Minute,
	}
	return t, nil
}

func isLocal(u *url.URL) bool {
	return strings.EqualFold(u.Hostname(), "localhost") || net.ParseIP(u.Hostname()).IsLoopback()
}

func (t *transport) closeIdle() { t.http.CloseIdleConnections() }

// avoid sends later calls to the next server, and returns it.
func (t *transport) avoid(server int32) int32 {
	next := (server + 1) % int32(len(t.servers))
	t.preferred.CompareAndSwap(server, next)
	return next
}

type call struct {
	method string
	// request is called just before each try.
	request  func() any
	response any
	// accept, if set, can turn a response into a transient failure by returning what is wrong with it.
	accept func() string
	// persist, if set, keeps the call going after every server has had a try.
	persist func() bool
	timeout func() time.Duration
}

func fixed(d time.Duration) func() time.Duration { return func() time.Duration { return d } }

// call repeats a call after transient failures.
func (t *transport) call(ctx context.Context, c call) error {
	server, failures, patience := t.preferred.Load(), 0, len(t.servers)+2
	var last *Error
	for ctx.Err() == nil {
		err := t.send(ctx, t.servers[server], c)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			break
		}
		if err.kind != ErrUnavailable {
			return err
		}
		persist := c.persist != nil && c.persist()
		if err.Reason == "ASK_AGAIN" && persist {
			last, failures = nil, 0
			continue
		}
		last = err
		if failures++; failures >= patience && !persist {
			return err
		}
		if failures == patience && t.log != nil {
			t.log.Printf("holdfast: %v; still trying", err)
		}
		pause := shorter(time.Duration(failures)*50*time.Millisecond, c.timeout()/4)
		pause -= time.Duration(rand.Int63n(int64(pause/2) + 1))
		if err.Reason == "LIMIT_REACHED" {
			pause += shorter(err.retryAfter, c.timeout())
		} else if err.Reason != "ASK_AGAIN" {
			server = t.avoid(server)
		}
		sleep(ctx, pause)
	}
	if last != nil {
		return fmt.Errorf("%w (%v)", ctx.Err(), last)
	}
	return ctx.Err()
}

func (t *transport) send(ctx context.Context, server string, c call) *Error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	response, body, err := t.post(ctx, server+"/holdfast.v1.LockService/"+c.method, c)
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			// A new connection may reach another replica behind the same address.
			t.closeIdle()
		}
		return newError(ErrUnavailable, "%s: %v", server, err)
	}
	if response.StatusCode != http.StatusOK {
		return errorOf(server, response.StatusCode, body)
	}
	isJSON := strings.HasPrefix(response.Header.Get("Content-Type"), "application/json")
	if !isJSON || json.Unmarshal(body, c.response) != nil {
		return newError(ErrUnavailable, "%s: the response is not from Holdfast", server)
	}
	if c.accept != nil {
		if problem := c.accept(); problem != "" {
			return newError(ErrUnavailable, "%s: %s", server, problem)
		}
	}
	return nil
}

// post follows no redirects, which would pass the lock's key to another address.
func (t *transport) post(ctx context.Context, address string, c call) (*http.Response, []byte, error) {
	header := http.Header{"Content-Type": {"application/json"}, "Connect-Protocol-Version": {"1"}}
	if t.token != nil {
		token, err := t.token(ctx)
		if err != nil {
			return nil, nil, fmt.Errorf("token unavailable: %w", err)
		}
		token = strings.TrimSpace(token)
		if token == "" || strings.IndexFunc(token, func(r rune) bool { return r < '!' || r > '~' }) >= 0 {
			return nil, nil, errors.New("invalid token: it must be printable ASCII without spaces")
		}
		header.Set("Authorization", "Bearer "+token)
	}
	deadline, _ := ctx.Deadline()
	header.Set("Connect-Timeout-Ms", strconv.FormatInt(milliseconds(time.Until(deadline))+1, 10))
	object, err := json.Marshal(c.request())
	if err != nil {
		return nil, nil, err
	}
	nonce, body, err := withNonce(object)
	if err != nil {
		return nil, nil, err
	}
	header.Set("Holdfast-Nonce", nonce)
	header.Set("Cache-Control", "no-store")
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	request.Header = header
	response, err := t.http.RoundTrip(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if isReplayed(body, nonce) {
		return nil, nil, errors.New("replayed response: it answers another request; turn off caching")
	}
	return response, body, err
}

// errorOf classifies an error response. Only Holdfast's own error details can mean held, lost or refused.
func errorOf(server string, status int, body []byte) *Error {
	var parsed struct {
		Code, Message string
		Details       []detail
	}
	if json.Unmarshal(body, &parsed) != nil || parsed.Code == "" {
		return newError(ErrUnavailable, "%s: HTTP status %d, not from Holdfast", server, status)
	}
	reason, retryAfter := readDetails(parsed.Details)
	var err *Error
	switch code := parsed.Code; {
	case reason == "", code == "unavailable", code == "deadline_exceeded", code == "resource_exhausted",
		code == "internal":
		err = newError(ErrUnavailable, "%s: %s", server, parsed.Message)
	case reason == "HELD":
		err = newError(ErrHeld, "%s", parsed.Message)
	case reason == "LEASE_LOST":
		err = newError(ErrLost, "%s", parsed.Message)
	default:
		err = newError(ErrRefused, "%s", parsed.Message)
	}
	err.Reason, err.retryAfter = reason, retryAfter
	return err
}
