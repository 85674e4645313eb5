// Tests of the Go SDK against real servers. ../go.test.ts starts the servers and runs each test with their addresses.
package servertests

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"holdfast"
	"holdfast/grpcdriver"
)

var ctx = context.Background()

// connect uses HTTP for URLs, and otherwise gRPC.
func connect(t *testing.T, config holdfast.Config, options ...grpc.DialOption) *holdfast.Client {
	t.Helper()
	if config.Servers == nil {
		config.Servers = strings.Split(flag.Arg(0), ",")
	}
	client, err := holdfast.New(config)
	if !strings.HasPrefix(config.Servers[0], "http") {
		client, err = grpcdriver.New(config, options...)
	}
	expect(t, err, nil)
	t.Cleanup(client.Close)
	return client
}

func hold(t *testing.T, client *holdfast.Client, target holdfast.Target, options ...holdfast.Option) *holdfast.Lease {
	t.Helper()
	lease, err := client.Acquire(ctx, target, options...)
	expect(t, err, nil)
	return lease
}

func expect(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func expectText(t *testing.T, value any, part string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(value), part) {
		t.Fatalf("got %v, want %q in it", value, part)
	}
}

// post returns the body of a response as an error unless its status is 200.
func post(url, body string) error {
	response, err := http.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return errors.New(string(text))
	}
	return err
}

// inParallel runs a function for each index, and fails the test if one returns an error.
func inParallel(t *testing.T, count int, each func(int) error) {
	t.Helper()
	results := make(chan error, count)
	for i := range count {
		go func(i int) { results <- each(i) }(i)
	}
	for range count {
		expect(t, <-results, nil)
	}
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(ctx, d)
	t.Cleanup(cancel)
	return ctx
}
