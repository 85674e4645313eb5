package servertests

import (
	"context"
	"flag"
	"io"
	"sync/atomic"
	"testing"

	"holdfast"
)

// The second argument is the server's access token.
func TestRefusedToken(t *testing.T) {
	var staleLoads atomic.Int32
	client := connect(t, holdfast.Config{Token: func(context.Context) (string, error) {
		if staleLoads.Add(-1) >= 0 {
			return "withdrawn", nil
		}
		return flag.Arg(1), nil
	}})
	for _, call := range []func() error{
		func() error {
			_, err := client.Holders(ctx, "rotated")
			return err
		},
		func() error {
			if err := client.Observe(ctx, "rotated", func(*holdfast.Holder) error { return io.EOF }); err != io.EOF {
				return err
			}
			return nil
		},
		func() error {
			lease, err := client.Acquire(ctx, holdfast.Exclusive("rotated"))
			if err != nil {
				return err
			}
			return lease.Release()
		},
	} {
		staleLoads.Store(2)
		expect(t, call(), holdfast.ErrRefused)
		staleLoads.Store(1)
		expect(t, call(), nil)
	}
}
