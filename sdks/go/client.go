// Package holdfast provides distributed locks, semaphores and leader election through a Holdfast server. Leases are
// extended automatically, and their contexts are cancelled before their validity ends. New and FromEnv use the server's
// HTTP listener. The module grpcdriver makes the same Client for its gRPC port.
package holdfast

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"holdfast/internal/codec"
	"holdfast/internal/driver"
	"holdfast/internal/unary"
)

// Config configures a Client. Only Servers is required.
type Config struct {
	// Servers lists the URLs of servers that share a store, such as "http://localhost:7422". For grpcdriver, it
	// lists addresses such as "localhost:7420".
	Servers []string
	// PreferFirst returns to the first working server after a failover, so that clients which contend for locks meet at
	// one replica. While the client uses a later server, it checks the health of the earlier ones every five seconds.
	PreferFirst bool
	// Name is shown to other clients and operators. It defaults to the host name and the process id.
	Name string
	// Namespace holds all names of this client. It defaults to "default".
	Namespace string
	// TLS configures https URLs, for example with a private CA or a client certificate.
	TLS *tls.Config
	// Transport sends all requests, for example to measure them or to dial in another way. It replaces the client's own
	// connections, and is therefore responsible for TLS and proxies. It must honour the context of each request, and
	// must neither cache nor follow redirects.
	Transport http.RoundTripper
	// Token returns the access token. It is called for each request, possibly concurrently.
	Token func(context.Context) (string, error)
	// PlaintextToken allows Token with http URLs of other machines.
	PlaintextToken bool
	// ErrorLog reports lost leases, and calls that keep failing while they are retried. Nil logs nothing but
	// mistakes, such as a result that Once cannot record, a leader that Fence refuses, and the errors of Schedule.
	// These then go to the standard logger.
	ErrorLog *log.Logger
	// InjectTrace adds the W3C trace context of a call's context to its headers. With OpenTelemetry, call
	// otel.GetTextMapPropagator().Inject(ctx, propagation.HeaderCarrier(header)).
	InjectTrace func(ctx context.Context, header http.Header)
}

// Client acquires leases. It is safe for concurrent use; create one per process.
type Client struct {
	name      string
	namespace string
	transport *unary.Transport
	// session takes the locks if the client has a driver.
	session     driver.Locker
	keeper      *keeper
	accepted    acceptedTerms
	jobs        jobStates
	withdrawals withdrawals
	lifetime
}

// New validates the configuration and returns a client, which connects on first use.
func New(config Config) (*Client, error) {
	servers, err := serversOf(config)
	if err != nil {
		return nil, err
	}
	if config.Transport != nil && config.TLS != nil {
		return nil, errors.New("invalid configuration: TLS has no effect with Transport; set TLS in that transport")
	}
	c, err := newClient(config, servers)
	if err == nil {
		c.transport.UseHTTP(config.TLS, config.Transport)
	}
	return c, err
}

// newClient returns a client whose transport still needs a wire.
func newClient(config Config, servers []*unary.Server) (*Client, error) {
	if err := checkText(config.Name, config.Namespace); err != nil {
		return nil, err
	}
	c := &Client{name: config.Name, namespace: config.Namespace}
	c.transport = unary.NewTransport(unary.Settings{
		Servers: servers, PreferFirst: config.PreferFirst, Token: config.Token, InjectTrace: config.InjectTrace,
		Log: config.ErrorLog, Now: driver.Now,
	})
	if c.name == "" {
		host, _ := os.Hostname()
		c.name = fmt.Sprintf("%s:%d", host, os.Getpid())
	}
	c.lifetime.init()
	c.keeper = newKeeper(c)
	return c, nil
}

// Acquire waits for a lock and returns its lease, which is extended until Release. The context limits only the wait.
// At its deadline, the error matches context.DeadlineExceeded and either ErrHeld or ErrUnavailable.
func (c *Client) Acquire(ctx context.Context, target Target, options ...Option) (*Lease, error) {
	return c.acquire(ctx, context.Background(), target, options)
}

// Do runs work under a lease and then releases it. The lease's context is also cancelled with ctx, but the lock stays
// held until work returns. If the lease was lost, the error matches ErrLost as well as the error of work.
func (c *Client) Do(ctx context.Context, target Target, work func(*Lease) error, options ...Option) error {
	_, err := c.do(ctx, target, work, options)
	return err
}

// rejoinDelay prevents a busy loop if a guard refuses every term, or every term fails.
const rejoinDelay = time.Second

// Each error doubles the delay up to maxRejoinDelay. An error after a term of that length resets the delay.
const maxRejoinDelay = 30 * time.Second

// Campaign joins a leader election and calls lead each time this client becomes leader. It rejoins after a lost term,
// and if lead returns or wraps the error with which Fence has refused the term. If lead returns anything else with the
// lease still held, Campaign resigns and returns that result, unless OnError takes the error.
func (c *Client) Campaign(ctx context.Context, name string, lead func(*Lease) error, options ...Option) error {
	// Limiting the capacity makes append copy, so the caller's slice stays unchanged.
	options = append(options[:len(options):len(options)], Wait(Forever))
	// A term has no end of its own that Shutdown could wait for.
	leading, cancel := until(ctx, c.draining)
	defer cancel()
	// Invalid options fail the first request.
	settings, _ := termsOf(Exclusive(name), options)
	for delay := rejoinDelay; ; {
		var term *Lease
		var began instant
		wasLost, err := c.do(leading, Exclusive(name), func(lease *Lease) error {
			term, began = lease, c.now()
			return lead(lease)
		}, options)
		if wasLost {
			continue
		}
		// The term's lease is still held, but Fence has refused its fencing token.
		if errors.Is(err, refusalOf{term}) {
			c.warn("%v; rejoining the election", err)
			sleep(leading, rejoinDelay)
			continue
		}
		isStop := leading.Err() != nil && (errors.Is(err, leading.Err()) || errors.Is(err, ErrClosed))
		if err != nil && term != nil && settings.onError != nil && !isStop {
			if c.now().Since(began) >= maxRejoinDelay {
				delay = rejoinDelay
			}
			(*settings.onError)(err)
			sleep(leading, delay)
			delay = min(2*delay, maxRejoinDelay)
			continue
		}
		if errors.Is(err, context.Canceled) && ctx.Err() == nil && c.draining.Err() != nil {
			return ErrClosed
		}
		return err
	}
}

// do implements Do, and also reports whether the lease was lost.
func (c *Client) do(
	ctx context.Context, target Target, work func(*Lease) error, options []Option,
) (wasLost bool, err error) {
	if _, err := c.beginWork(ctx); err != nil {
		return false, err
	}
	defer c.endWork()
	lease, err := c.acquire(ctx, ctx, target, forWork(options))
	if err != nil {
		return false, err
	}
	defer func() {
		validFor, ended := lease.Remaining()+lease.margin, c.now()
		// The answer to the release can be the first news of a loss, unless it is so late that the lease may have run
		// out after the work. An unconfirmed release does not undo the work, and the lock expires by itself.
		loss := lossWith(lease.finish(), err)
		if loss != nil && !errors.Is(err, ErrLost) && c.now().Since(ended) < validFor {
			wasLost, err = true, loss
		}
	}()
	err = work(lease)
	if loss := lease.lossAfter(err); loss != nil {
		return true, loss
	}
	return false, err
}

// lossAfter returns nil unless the lease was lost. Otherwise its result also matches the error of the work.
func (l *Lease) lossAfter(err error) error { return lossWith(l.Err(), err) }

// lossWith returns nil unless end, which says how a lease has ended, is a loss. The result also matches err.
func lossWith(end, err error) error {
	loss, ok := errors.AsType[*Error](end)
	if !ok || loss.kind != ErrLost {
		return nil
	}
	if err == nil || errors.Is(err, loss) {
		return loss
	}
	message := fmt.Sprintf("%v; the work returned: %v", loss, err)
	return &Error{How: loss.How, kind: ErrLost, message: message, cause: err}
}

// warn reports a mistake that no error tells of yet, so it is logged even without an ErrorLog.
func (c *Client) warn(format string, args ...any) { warnTo(c.transport.Log, format, args...) }

func warnTo(logger *log.Logger, format string, args ...any) {
	if logger == nil {
		logger = log.Default()
	}
	logger.Printf("holdfast: "+format, args...)
}

// checkText refuses invalid UTF-8, which JSON would replace, so that two names would become one lock.
func checkText(texts ...string) error {
	for _, text := range texts {
		if err := codec.CheckText(text); err != nil {
			return newError(ErrRefused, "%v", err)
		}
	}
	return nil
}

func serversOf(config Config) (servers []*unary.Server, _ error) {
	if len(config.Servers) == 0 {
		return nil, errors.New("invalid servers: give at least one URL, such as http://localhost:7422")
	}
	for _, address := range config.Servers {
		u, err := url.Parse(strings.TrimSpace(address))
		switch {
		case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
			return nil, errors.New("invalid servers: give URLs of --http-listen, such as http://localhost:7422")
		case u.User != nil || u.RawQuery != "" || u.Fragment != "":
			return nil, errors.New("invalid servers: a URL must have no credentials, query or fragment")
		case u.Scheme == "http" && config.TLS != nil:
			return nil, fmt.Errorf("invalid servers: TLS is set, but %s does not use https", u)
		case u.Scheme == "http" && config.Token != nil && !config.PlaintextToken && !unary.IsLocal(u):
			return nil, fmt.Errorf(
				"token without TLS: use https for %s, or set PlaintextToken or, for FromEnv, HOLDFAST_TLS=false", u)
		}
		servers = append(servers, unary.NewServer(len(servers), strings.TrimRight(u.String(), "/"), unary.NewHost(u)))
	}
	return servers, nil
}
