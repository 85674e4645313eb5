package holdfast

import (
	"context"
	"time"

	"holdfast/internal/driver"
)

// Timers stand still during a suspend, so lease deadlines are checked against the clocks at least this often.
const pollInterval = 250 * time.Millisecond

type instant = driver.Instant

var sleep = driver.Sleep

func (c *Client) now() instant { return c.transport.Now() }

// until returns a context that also ends with other.
func until(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-other.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
