package grpcdriver

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"holdfast/grpcdriver/internal/session"
	"holdfast/internal/driver"
)

const (
	maxResponseBytes = 16 << 20
	// A fixed flow-control window spares both sides the pings with which gRPC would estimate one.
	windowBytes = 4 << 20
)

// dialer makes gRPC channels. None is used again after a failure: a new one has no backoff of its own, reads the
// certificates again, and may reach another replica behind the same address.
type dialer struct {
	driver.Settings
	options []grpc.DialOption
	// hasWorked is set once a server has answered. A failed handshake then points to a rotation, not to a mistake.
	hasWorked *atomic.Bool
}

// peer remembers the IP address that a channel has reached.
type peer struct{ address atomic.Value }

func (p *peer) String() string {
	address, _ := p.address.Load().(string)
	return address
}

// newChannel returns a channel that tries the address in reached last, and then stores its own there.
func (d dialer) newChannel(index int, reached *peer) (*grpc.ClientConn, error) {
	config, err := d.TLS()
	if err != nil {
		return nil, err
	}
	security := insecure.NewCredentials()
	if config != nil {
		security = credentials.NewTLS(config)
	}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(security), grpc.WithUserAgent(d.UserAgent),
		grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
	}
	server := d.Servers[index]
	if server.Dial != nil {
		options = append(options, grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			connection, err := server.Dial(ctx, reached.String())
			if err == nil {
				address, _, _ := net.SplitHostPort(connection.RemoteAddr().String())
				reached.address.Store(address)
			}
			return connection, err
		}))
	}
	target := server.Address
	if !strings.HasPrefix(target, "unix:") {
		target = "passthrough:///" + target
	}
	return grpc.NewClient(target, append(options, d.options...)...)
}

// withHeader replaces the context's metadata, which may hold credentials for another service.
func (d dialer) withHeader(ctx context.Context) (context.Context, error) {
	header, err := d.Header(ctx)
	sent := metadata.MD{}
	for name, values := range header {
		sent.Set(name, values...)
	}
	return metadata.NewOutgoingContext(ctx, sent), err
}

// setupProblems has the remedies for errors that grpc-go reports only as text.
var setupProblems = []struct{ text, remedy string }{
	{"HTTP/1.1 header", wrongPort}, {"no application protocol", wrongPort}, {"missing selected ALPN", wrongPort},
	{"failed to verify certificate", "certificate not trusted: check its CA and names in Config.TLS or HOLDFAST_CA"},
	{"does not look like a TLS handshake", "the server does not use TLS: unset Config.TLS, or give it a certificate"},
}

const wrongPort = "wrong port: use the server's --listen port, not its HTTP or metrics port"

// failure describes the end of a call.
func (d dialer) failure(index int, err error) *driver.Failure {
	address := d.Servers[index].Address
	if err == io.EOF {
		return session.Unavailable(address, "the stream has ended")
	}
	failure := session.FailureOf(address, status.Convert(err))
	for _, problem := range setupProblems {
		if failure.Reason == "" && strings.Contains(failure.Message, problem.text) {
			failure.Message = fmt.Sprintf("%s (%s: %s)", problem.remedy, address, failure.Message)
			failure.IsMistake = !d.hasWorked.Load()
			break
		}
	}
	return failure
}
