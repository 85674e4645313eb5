package servertests

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"

	"holdfast"
)

func TestManyLocks(t *testing.T) {
	const ttl = 10 * time.Second
	name := func(i int) holdfast.Target { return holdfast.Exclusive(fmt.Sprint("many/", i)) }
	client, leases := connect(t, holdfast.Config{}), make([]*holdfast.Lease, 50)
	inParallel(t, len(leases), func(i int) (err error) {
		leases[i], err = client.Acquire(ctx, name(i), holdfast.TTL(ttl))
		return err
	})
	other := connect(t, holdfast.Config{})
	// Each of these waits outlasts the TTL, and takes several calls.
	inParallel(t, 5, func(i int) error {
		if _, err := other.Acquire(ctx, name(i), holdfast.Wait(ttl+time.Second)); !errors.Is(err, holdfast.ErrHeld) {
			return fmt.Errorf("not held: %v; its holder says: %v", err, leases[i].Err())
		}
		return nil
	})
	for _, lease := range leases {
		expect(t, lease.Err(), nil)
	}
	client.Close()
	inParallel(t, len(leases), func(i int) error {
		return other.Do(ctx, name(i), (*holdfast.Lease).Err, holdfast.Wait(0))
	})
}

func TestDeadline(t *testing.T) {
	hold(t, connect(t, holdfast.Config{Name: "first"}), holdfast.Exclusive("deadline"))
	_, err := connect(t, holdfast.Config{}).Acquire(within(t, 4*time.Second), holdfast.Exclusive("deadline"))
	expect(t, err, context.DeadlineExceeded)
	expect(t, err, holdfast.ErrHeld)
	expectText(t, err, `held by "first"`)
}

func TestMaximumHold(t *testing.T) {
	lease := hold(t, connect(t, holdfast.Config{}), holdfast.Exclusive("limited"), holdfast.MaxHold(4*time.Second))
	<-lease.Context().Done()
	expect(t, lease.Err(), holdfast.ErrLost)
	expectText(t, lease.Err(), "maximum hold")
}

func TestTickTolerance(t *testing.T) {
	tick := holdfast.Tick{Every: time.Second, Tolerance: time.Hour}
	_, err := connect(t, holdfast.Config{}).RunScheduled(ctx, "job", tick, func(*holdfast.Lease, time.Time) error {
		return nil
	})
	expect(t, err, holdfast.ErrRefused)
	expectText(t, err, "tolerance")
}

// expectAllRefused makes every kind of call with a wrong configuration.
func expectAllRefused(t *testing.T, config holdfast.Config, text string) {
	t.Helper()
	client, ctx := connect(t, config), within(t, time.Minute)
	run := func(*holdfast.Lease, time.Time) error { return nil }
	_, holdersErr := client.Holders(ctx, "a")
	_, onceErr := holdfast.Once(ctx, client, holdfast.Intent[int]{Key: "a"}, func(*holdfast.Lease) (int, error) {
		return 0, nil
	})
	_, tickErr := client.RunScheduled(ctx, "a", holdfast.Tick{At: time.Now()}, run)
	for _, err := range []error{
		holdersErr, onceErr, tickErr, client.Campaign(ctx, "a", nil), client.Watch(ctx, "a", nil),
		client.Schedule(ctx, "a", holdfast.Job{Every: time.Hour, CatchUp: holdfast.NoCatchUp}, run),
		client.Schedule(ctx, "a", holdfast.Job{Cron: "0 3 * * *", TimeZone: "UTC", CatchUp: holdfast.NoCatchUp}, run),
	} {
		expect(t, err, holdfast.ErrRefused)
		expectText(t, err, text)
	}
}

// The arguments are a gRPC port without TLS, one with TLS, its CA's file, and an HTTP listener.
func TestGRPCPort(t *testing.T) {
	ca, err := os.ReadFile(flag.Arg(2))
	expect(t, err, nil)
	secure := &tls.Config{RootCAs: x509.NewCertPool()}
	secure.RootCAs.AppendCertsFromPEM(ca)
	for _, config := range []holdfast.Config{
		{Servers: []string{"http://" + flag.Arg(0)}},
		{Servers: []string{"http://" + flag.Arg(1), "http://" + flag.Arg(0)}},
		{Servers: []string{"https://" + flag.Arg(1)}, TLS: secure},
	} {
		expectAllRefused(t, config, "gRPC port")
	}
	t.Setenv("HOLDFAST_SERVER", flag.Arg(0))
	client, err := holdfast.FromEnv(holdfast.Config{})
	expect(t, err, nil)
	_, err = client.Holders(ctx, "a")
	expectText(t, err, "HOLDFAST_HTTP_SERVER")
	oneUsable := holdfast.Config{Servers: []string{"http://" + flag.Arg(0), flag.Arg(3)}}
	hold(t, connect(t, oneUsable), holdfast.Exclusive("a"))
}
