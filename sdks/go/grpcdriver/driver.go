// Package grpcdriver connects a holdfast.Client to the gRPC port of its servers. The client's leases share one stream,
// which takes much less work than a call for each, and moves to another server when that is needed.
package grpcdriver

import (
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"

	"holdfast"
	"holdfast/internal/driver"
)

// New is like holdfast.New, but Config.Servers lists gRPC addresses such as "localhost:7420", and a Config.TLS that is
// not nil turns TLS on. The dial options apply to every connection, and override the driver's own. Config.Transport is
// refused. The client connects on first use, and keeps its stream until Close or Shutdown.
func New(config holdfast.Config, options ...grpc.DialOption) (*holdfast.Client, error) {
	return newClient(config, false, options)
}

// FromEnv is like New, and reads the variables of holdfast.FromEnv. Servers defaults to HOLDFAST_SERVER, and then to
// localhost:7420. The files of the token and the certificates are read again for each connection.
func FromEnv(config holdfast.Config, options ...grpc.DialOption) (*holdfast.Client, error) {
	return newClient(config, true, options)
}

type grpcDriver struct {
	*locker
	*caller
}

func newClient(config holdfast.Config, fromEnv bool, options []grpc.DialOption) (*holdfast.Client, error) {
	client, err := driver.NewClient(config, fromEnv, func(settings driver.Settings) driver.Driver {
		d := dialer{settings, slices.Clone(options), new(atomic.Bool)}
		c := newCaller(d)
		return grpcDriver{newLocker(d, c), c}
	})
	return client.(*holdfast.Client), err
}
