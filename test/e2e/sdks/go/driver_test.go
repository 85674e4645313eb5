package servertests

import (
	"context"
	"crypto/tls"
	"flag"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"holdfast"
	"holdfast/grpcdriver"
)

// The arguments are two servers.
func TestMove(t *testing.T) {
	connections, mayConnect := make(chan net.Conn, 100), make(chan struct{}, 1)
	mayConnect <- struct{}{}
	dial := grpc.WithContextDialer(func(_ context.Context, address string) (net.Conn, error) {
		<-mayConnect
		connection, err := net.Dial("tcp", address)
		connections <- connection
		return connection, err
	})
	client := connect(t, holdfast.Config{Servers: flag.Args()}, dial)
	kept := hold(t, client, holdfast.Exclusive("kept"), holdfast.HoldLeast(time.Minute))
	limited := hold(t, client, holdfast.Exclusive("capped"), holdfast.MaxHold(20*time.Second))
	end := time.Now().Add(20 * time.Second)
	var others []*holdfast.Lease
	for _, target := range []holdfast.Target{
		holdfast.Exclusive("m/1", "m/2"), holdfast.Shared("m/read"), holdfast.ResizableSemaphore("m/any", 3),
		holdfast.WeightedSemaphore("m/pool", 2, 5), holdfast.Semaphore("m/pool", 5),
	} {
		others = append(others, hold(t, client, target))
	}
	time.Sleep(2 * time.Second)
	(<-connections).Close()
	time.AfterFunc(200*time.Millisecond, func() { close(mayConnect) })
	expect(t, kept.Release(), nil)

	_, err := client.Acquire(ctx, holdfast.Exclusive("kept"), holdfast.Wait(0))
	expect(t, err, holdfast.ErrHeld)
	if allowed, left := time.Until(end), limited.Remaining(); left == 0 || left > allowed {
		t.Fatalf("%v are left of the maximum hold, but the lease has %v", allowed, left)
	}
	inParallel(t, len(others), func(i int) error { return others[i].Release() })
	hold(t, client, holdfast.WeightedSemaphore("m/pool", 5, 5), holdfast.Wait(0))
}

func TestEndedWatchesKeepTheConnection(t *testing.T) {
	var connections atomic.Int32
	client := connect(t, holdfast.Config{}, grpc.WithContextDialer(func(_ context.Context, to string) (net.Conn, error) {
		connections.Add(1)
		return net.Dial("tcp", to)
	}))
	const lookups = 20
	for range lookups {
		expect(t, client.Observe(ctx, "nobody", func(*holdfast.Holder) error { return io.EOF }), io.EOF)
		_, err := client.Holders(ctx, "nobody")
		expect(t, err, nil)
	}
	// A call that times out on a busy machine also costs a connection.
	if count := connections.Load(); count > 3 {
		t.Fatalf("%d lookups opened %d connections", lookups, count)
	}
}

func TestCloseLeavesNoGoroutine(t *testing.T) {
	defer goleak.VerifyNone(t)
	dead, err := net.Listen("tcp", "127.0.0.1:0")
	expect(t, err, nil)
	dead.Close()
	connect(t, holdfast.Config{}).Close()
	unreachable := connect(t, holdfast.Config{Servers: []string{dead.Addr().String()}})
	expect(t, unreachable.Do(ctx, holdfast.Exclusive("a"), nil, holdfast.Wait(0)), holdfast.ErrUnavailable)
	unreachable.Close()

	servers := []string{dead.Addr().String(), flag.Arg(0)}
	client := connect(t, holdfast.Config{Name: "go", Servers: servers, PreferFirst: true})
	lease, waited := hold(t, client, holdfast.Exclusive("closing")), make(chan error)
	go func() { waited <- client.Campaign(ctx, "closing", nil) }()
	observe(t, client, "closing")(describe(lease, ""))
	inParallel(t, 2, func(int) error { client.Close(); return nil })
	expect(t, <-waited, holdfast.ErrClosed)
}

// The arguments are a server with TLS, the folder of its files, and a URL that replaces the token.
func TestRotatedToken(t *testing.T) {
	t.Setenv("HOLDFAST_SERVER", " dns:///"+flag.Arg(0)+",")
	t.Setenv("HOLDFAST_CA", flag.Arg(1)+"/ca.pem")
	t.Setenv("HOLDFAST_ACCESS_TOKEN_FILE", flag.Arg(1)+"/invoicer.token")
	client, err := grpcdriver.FromEnv(holdfast.Config{})
	expect(t, err, nil)
	defer client.Close()
	lease := hold(t, client, holdfast.Exclusive("a"), holdfast.TTL(6*time.Second))
	expect(t, post(flag.Arg(2), ""), nil)
	_, err = client.Acquire(ctx, holdfast.Exclusive("a"), holdfast.Wait(9*time.Second))
	expect(t, err, holdfast.ErrHeld)
	expect(t, lease.Release(), nil)
}

// The arguments are a gRPC port without TLS, one with TLS, and an HTTP listener.
func TestDriverMistakes(t *testing.T) {
	for text, config := range map[string]holdfast.Config{
		"does not use TLS": {TLS: &tls.Config{}},
		"TLS":              {Servers: []string{flag.Arg(1)}},
		"not trusted":      {Servers: []string{flag.Arg(1)}, TLS: &tls.Config{}},
		"wrong port":       {Servers: []string{strings.TrimPrefix(flag.Arg(2), "http://")}},
		"client_name":      {Name: "a\nb"},
	} {
		err := connect(t, config).Campaign(within(t, 30*time.Second), "a", nil)
		expect(t, err, holdfast.ErrRefused)
		expectText(t, err, text)
	}
	httpPort := strings.TrimPrefix(flag.Arg(2), "http://")
	expectAllRefused(t, holdfast.Config{Servers: []string{httpPort, httpPort}}, "wrong port")
	expectAllRefused(t, holdfast.Config{Servers: []string{flag.Arg(1)}, TLS: &tls.Config{}}, "not trusted")
	token := func(context.Context) (string, error) { return "secret", nil }
	t.Setenv("HOLDFAST_HTTP_SERVER", flag.Arg(2))
	for text, config := range map[string]holdfast.Config{
		"needs HOLDFAST_SERVER": {},
		"no URL":                {Servers: []string{flag.Arg(2)}},
		"host:port":             {Servers: []string{"localhost"}},
		"dial options":          {Transport: http.DefaultTransport},
		"token without TLS":     {Servers: []string{"locks.invalid:7420"}, Token: token},
	} {
		_, err := grpcdriver.FromEnv(config)
		expectText(t, err, text)
	}
}
