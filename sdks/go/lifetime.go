package holdfast

import (
	"context"
	"sync"
	"time"
)

// lifetime tracks what Shutdown and Close wait for.
type lifetime struct {
	// draining is cancelled when Shutdown begins, closing when Close begins, and closed when Close stops waiting.
	draining, closing, closed       context.Context
	beginDrain, beginClose, abandon context.CancelFunc

	state sync.Mutex
	// running counts the waits, the leases and the calls of Do.
	running int
	// unreleased counts the lock requests that may still have a lock or a place in a queue at a server.
	unreleased sync.WaitGroup
}

func (l *lifetime) init() {
	l.closed, l.abandon = context.WithCancel(context.Background())
	l.closing, l.beginClose = context.WithCancel(context.Background())
	l.draining, l.beginDrain = context.WithCancel(l.closing)
}

// Shutdown closes the client once its running work has finished. It ends all waits and refuses new locks, except under
// the context of a lease, and cancels the contexts of leaders in Campaign. Leases are extended until they are released
// and the functions of Do have returned, and RunScheduled still runs a tick that it has begun to claim.
// If ctx ends first, Shutdown does what Close does and returns ctx's error.
func (c *Client) Shutdown(ctx context.Context) error {
	defer c.Close()
	c.state.Lock()
	c.beginDrain()
	isIdle := c.running == 0
	c.state.Unlock()
	if isIdle {
		return nil
	}
	select {
	case <-c.closing.Done():
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Close ends all leases, waits and watches, and gives the releases up to five seconds to be confirmed. A lock under
// which Do, Campaign, Once or a job runs a function is released only when that has returned. If the function outlasts
// the five seconds, its lock expires instead.
func (c *Client) Close() {
	c.state.Lock()
	c.beginClose()
	c.state.Unlock()
	c.keeper.endAll()
	timer := time.AfterFunc(releaseWait, c.abandon)
	defer timer.Stop()
	c.finishWithdrawals()
	c.unreleased.Wait()
	c.transport.Close()
	c.abandon()
}

// beginWork registers work that Shutdown must wait for. It returns the context that ends the work's wait for a lock.
func (c *Client) beginWork(ctx context.Context) (context.Context, error) {
	stopping := c.draining
	// Work under a held lease, or for a claimed tick of RunScheduled, may still take locks during Shutdown.
	outer, ok := ctx.Value(leaseKey{}).(*Lease)
	if ok && outer.client == c && outer.Err() == nil || ctx.Value(tickKey{}) == c {
		stopping = c.closing
	}
	c.state.Lock()
	defer c.state.Unlock()
	if stopping.Err() != nil {
		return nil, ErrClosed
	}
	c.running++
	return stopping, nil
}

// beginLock is like beginWork, and also registers a lock request whose release Close must wait for.
func (c *Client) beginLock(ctx context.Context) (context.Context, error) {
	stopping, err := c.beginWork(ctx)
	if err != nil {
		return nil, err
	}
	c.state.Lock()
	defer c.state.Unlock()
	if c.closing.Err() != nil {
		c.running--
		return nil, ErrClosed
	}
	c.unreleased.Add(1)
	return stopping, nil
}

func (c *Client) endWork() {
	c.state.Lock()
	defer c.state.Unlock()
	// The last work to end lets a waiting Shutdown go on.
	if c.running--; c.running == 0 && c.draining.Err() != nil {
		c.beginClose()
	}
}
