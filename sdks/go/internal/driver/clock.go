package driver

import (
	"context"
	"time"
)

const maxMargin = 500 * time.Millisecond

var origin = time.Now()

// Instant is a reading of the monotonic clock and the wall clock. Lease validity is measured between two instants.
type Instant struct{ Monotonic, Wall time.Duration }

// Now reads both clocks.
func Now() Instant {
	t := time.Now()
	return Instant{Monotonic: t.Sub(origin), Wall: time.Duration(t.UnixNano())}
}

// Since uses whichever clock advanced more: only the wall clock counts a suspend, but it can step back.
func (i Instant) Since(earlier Instant) time.Duration {
	return max(i.Wall-earlier.Wall, i.Monotonic-earlier.Monotonic)
}

// Milliseconds rounds up, and returns 0 for a negative duration.
func Milliseconds(d time.Duration) int64 {
	if d <= 0 {
		return 0
	}
	return (d - 1).Milliseconds() + 1
}

// AbortMargin returns how long before the end of its validity a lease counts as lost.
func AbortMargin(validity time.Duration) time.Duration { return min(validity/20, maxMargin) }

// Sleep returns early if the context ends.
func Sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
