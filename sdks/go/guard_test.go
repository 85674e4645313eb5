package holdfast

import (
	"context"
	"fmt"
	"log"
	"math"
	"strings"
	"testing"
	"time"
)

type guardLog chan string

func (lines guardLog) Write(line []byte) (int, error) {
	lines <- string(line)
	return len(line), nil
}

func TestOnlyABlockedGuardWarnsAndOnlyOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		f, lines := startInMemory(t, nil), make(guardLog, 10)
		f.transport.Log = log.New(lines, "", 0)
		lease := f.hold(t)
		for _, isBlocked := range []bool{false, true} {
			expect(t, lease.Fence(context.Background(), Pgx(func(_ context.Context, query string, _ ...any) (any, error) {
				if isBlocked && strings.Contains(query, "holdfast_guard.pass") {
					if time.Sleep(3 * guardPatience); len(lines) == 0 {
						t.Fatal("no warning while the guard is blocked")
					}
				}
				return nil, nil
			})), nil)
		}
		time.Sleep(2 * guardPatience)
		if line := <-lines; len(lines) > 0 || !strings.Contains(line, "guard blocked") {
			t.Fatal(line, len(lines))
		}
	})
}

type stateError string

func (e stateError) Error() string    { return "SQLSTATE " + string(e) }
func (e stateError) SQLState() string { return string(e) }

func TestFenceWaitsThreeTimesAsLongAsItsLimitOrTheTTL(t *testing.T) {
	lease, sent := start(t, nil).hold(t), ""
	tx := Pgx(func(_ context.Context, query string, _ ...any) (any, error) {
		sent += query + ";"
		return nil, nil
	})
	ttl := lease.fullValidity
	check := func(err error, limit, wait time.Duration) {
		t.Helper()
		expect(t, err, nil)
		before, after, _ := strings.Cut(sent, "holdfast_guard.pass")
		want := fmt.Sprintf("session_timeout = %[1]d;set local tcp_user_timeout = %[1]d;set local statement_timeout = %d;",
			limit.Milliseconds(), wait.Milliseconds())
		if !strings.Contains(before, want) || !strings.HasSuffix(after, fmt.Sprintf("timeout = %d;", limit.Milliseconds())) {
			t.Fatal(limit, wait, sent)
		}
		sent = ""
	}
	ctx := context.Background()
	check(lease.Fence(ctx, tx), ttl, 3*ttl)
	check(lease.FenceWithin(ctx, tx, time.Millisecond), time.Millisecond, 3*ttl)
	check(lease.FenceWithin(ctx, tx, time.Hour), time.Hour, 3*time.Hour)
	check(lease.FenceWithin(ctx, tx, math.MaxInt64), maxTimeout, maxTimeout)
	expect(t, lease.FenceWithin(ctx, tx, 5000), ErrRefused)
}

func TestFenceReportsTheEndOfItsWaitButNotACancellation(t *testing.T) {
	lease := start(t, nil).hold(t)
	tx := Pgx(func(_ context.Context, query string, _ ...any) (any, error) {
		if strings.Contains(query, "holdfast_guard.pass") {
			return nil, stateError("57014")
		}
		return nil, nil
	})
	ctx, cancel := context.WithCancel(context.Background())
	expect(t, lease.Fence(ctx, tx), ErrUnavailable)
	cancel()
	if err := lease.Fence(ctx, tx); err != stateError("57014") {
		t.Fatal(err)
	}
}
