package holdfast

import (
	"context"
	"time"

	"holdfast/internal/unary"
)

const resyncTimeout = 30 * time.Second

// Observe calls onChange with the current holder of a name, and then with each new one; with nil while the name is
// free. An older leader never follows a newer one. Otherwise it behaves as Watch does.
func (c *Client) Observe(ctx context.Context, name string, onChange func(*Holder) error) error {
	var last *NameState
	return c.watch(ctx, unary.WatchRequest{Name: &name, LockOnly: true}, name, func(state NameState) error {
		// The change may concern only other readers or permits.
		if last != nil && isSameHolder(last.Holder, state.Holder) {
			return nil
		}
		last = &NameState{Holder: copyOf(state.Holder)}
		return onChange(state.Holder)
	})
}

// Watch calls onChange with all holders of a name, and then after each change. A slow onChange gets only the latest
// state. Watch returns the first error of onChange, or an error when ctx ends or the client is closed. It continues at
// another server after an interruption, and fails with ErrUnavailable if its state has been out of date for 30 seconds.
func (c *Client) Watch(ctx context.Context, name string, onChange func(NameState) error) error {
	return c.watch(ctx, unary.WatchRequest{Name: &name}, name, onChange)
}

// WatchPrefix is like Watch for all names with a prefix. It begins with the names that are held.
func (c *Client) WatchPrefix(ctx context.Context, prefix string, onChange func(NameState) error) error {
	return c.watch(ctx, unary.WatchRequest{NamePrefix: &prefix}, prefix, onChange)
}

func (c *Client) watch(
	ctx context.Context, request unary.WatchRequest, text string, onChange func(NameState) error,
) error {
	if c.closing.Err() != nil {
		return ErrClosed
	}
	if err := checkText(text); err != nil {
		return err
	}
	if !c.transport.Watches.Take(ctx, 0) {
		return newError(ErrRefused, "too many watches: a client has at most %d; watch a prefix instead",
			unary.MaxWatches)
	}
	defer c.transport.Watches.Give()
	// Progress asks for regular responses even without changes, which reveals a frozen server.
	request.Namespace, request.Progress = c.namespace, true
	ctx, cancel := until(ctx, c.closing)
	state := newWatchState()
	if request.Name != nil {
		// This empty update queues the name, so that onChange is called even if the name is free.
		state.update(unary.WatchUpdate{Name: text}, place{})
	}
	var failure error
	go func() {
		defer close(state.wake)
		failure = c.follow(ctx, request, state)
		cancel()
	}()
	defer func() {
		cancel()
		// The channel is closed when the call has ended.
		for range state.wake {
		}
	}()
	for range state.wake {
		for ctx.Err() == nil {
			change, ok := state.next()
			if !ok {
				break
			}
			if err := onChange(change); err != nil {
				return err
			}
		}
	}
	if c.closing.Err() != nil {
		return ErrClosed
	}
	return failure
}

// follow keeps the state current across calls and servers.
func (c *Client) follow(ctx context.Context, request unary.WatchRequest, state *watchState) error {
	retry := c.transport.NewRetry()
	interrupted, wasRefused := c.now(), false
	for ctx.Err() == nil {
		state.begin()
		err := c.transport.Stream(ctx, retry.Begin(), request, state.apply)
		// The state is current if this call got as far as delivering all holders.
		wasCurrent := state.isCurrent()
		if wasCurrent {
			retry.Reset()
			interrupted, wasRefused = c.now(), false
		}
		if ctx.Err() != nil {
			if wasCurrent {
				return ctx.Err()
			}
			break
		}
		if err.Reason == "UNAUTHENTICATED" && !wasRefused {
			// The access token has expired or been rotated, and the next call gets a new one.
			err.Kind, wasRefused = ErrUnavailable, true
		}
		if err := retry.Pause(ctx, err, true); err != nil {
			return errorFrom(err)
		}
		if c.now().Since(interrupted) >= resyncTimeout {
			return newError(ErrUnavailable, "watch out of date: discard its state and watch again (%v)", err)
		}
	}
	return publicError(retry.Interrupted(ctx))
}
