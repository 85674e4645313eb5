package servertests

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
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

func TestWeightedPermits(t *testing.T) {
	client := connect(t, holdfast.Config{})
	heavy := hold(t, client, holdfast.WeightedSemaphore("gpus", 4, 5))
	_, err := client.Acquire(ctx, holdfast.WeightedSemaphore("gpus", 2, 5), holdfast.Wait(0))
	expect(t, err, holdfast.ErrHeld)
	taken := map[int]bool{}
	for _, slot := range append(heavy.Slots(), hold(t, client, holdfast.Semaphore("gpus", 5)).Slots()...) {
		taken[slot] = true
	}
	if len(taken) != 5 {
		t.Fatalf("the slots are %v", taken)
	}
}

func TestMaximumHold(t *testing.T) {
	lease := hold(t, connect(t, holdfast.Config{}), holdfast.Exclusive("limited"), holdfast.MaxHold(4*time.Second))
	<-lease.Context().Done()
	expect(t, lease.Err(), holdfast.ErrLost)
	expectText(t, lease.Err(), "maximum hold")
}

func TestRevocation(t *testing.T) {
	lease := hold(t, connect(t, holdfast.Config{}), holdfast.Exclusive("revoked"), holdfast.TTL(6*time.Second))
	token, _ := lease.Token()
	order := fmt.Sprintf(`{"name": "revoked", "leaseId": %q, "token": "%d"}`, lease.ID(), token)
	expect(t, post(flag.Arg(0)+"/holdfast.v1.AdminService/RevokeHolder", order), nil)
	select {
	case <-lease.Revoked():
		expect(t, lease.Err(), nil)
	case <-lease.Context().Done():
		t.Fatal("no notice before", lease.Err())
	}
	<-lease.Context().Done()
	expectText(t, lease.Err(), "revoked")
}

// The second argument is the time of a tick that another client has run, in milliseconds since 1970.
func TestScheduled(t *testing.T) {
	earlier, err := strconv.ParseInt(flag.Arg(1), 10, 64)
	expect(t, err, nil)
	tick := holdfast.Tick{At: time.UnixMilli(earlier)}
	outcome, err := connect(t, holdfast.Config{}).RunScheduled(ctx, "job", tick, nil)
	expectText(t, fmt.Sprintf("%s %v", outcome, err), "claimed <nil>")

	var runs atomic.Int32
	tick.At = time.Now().Add(time.Second)
	inParallel(t, 6, func(int) error {
		_, err := connect(t, holdfast.Config{}).RunScheduled(ctx, "job", tick, func(*holdfast.Lease, time.Time) error {
			runs.Add(1)
			return nil
		})
		return err
	})
	expectText(t, runs.Load() == 1, "true")

	client := connect(t, holdfast.Config{})
	hold(t, client, holdfast.Exclusive("job"))
	outcome, err = client.RunScheduled(ctx, "job", holdfast.Tick{Every: time.Second}, nil)
	expectText(t, fmt.Sprintf("%s %v", outcome, err), "overlap <nil>")
	_, err = client.RunScheduled(ctx, "job", holdfast.Tick{Every: time.Second, Tolerance: time.Hour}, nil)
	expect(t, err, holdfast.ErrRefused)
	expectText(t, err, "tolerance")
}

// The arguments are a gRPC port without TLS, one with TLS, its CA's file, and an HTTP listener.
func TestGRPCPort(t *testing.T) {
	ca, err := os.ReadFile(flag.Arg(2))
	expect(t, err, nil)
	secure := &tls.Config{RootCAs: x509.NewCertPool()}
	secure.RootCAs.AppendCertsFromPEM(ca)
	for _, config := range []holdfast.Config{
		{Servers: []string{"http://" + flag.Arg(0)}},
		{Servers: []string{"http://" + flag.Arg(1)}},
		{Servers: []string{"https://" + flag.Arg(1)}, TLS: secure},
	} {
		client := connect(t, config)
		_, holdersErr := client.Holders(ctx, "a")
		for _, err := range []error{holdersErr, client.Campaign(ctx, "a", nil), client.Watch(ctx, "a", nil)} {
			expect(t, err, holdfast.ErrRefused)
			expectText(t, err, "gRPC port")
		}
	}
	oneUsable := holdfast.Config{Servers: []string{"http://" + flag.Arg(0), flag.Arg(3)}}
	hold(t, connect(t, oneUsable), holdfast.Exclusive("a"))
}
