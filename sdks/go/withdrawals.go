package holdfast

import (
	"context"
	"sync"
	"time"

	"holdfast/internal/unary"
)

const (
	maxWithdrawals    = 10_000
	withdrawalRetries = 5 * time.Minute
	withdrawalPause   = 500 * time.Millisecond
	// This exceeds the deadline of a Begin, which can still write the record after an early withdrawal has found none.
	beginEndsWithin = 6 * time.Second
	// Close waits this long for the answer to a withdrawal.
	lastTryWait = time.Second
)

// withdrawals is a client's queue of abandoned attempts, whose records would report an unknown outcome for work that
// never began.
type withdrawals struct {
	sync.Mutex
	pending   []*withdrawal
	isRunning bool
	// beginning is the set of *withdrawal for the attempts whose first Begin is in flight. Only Close sends them.
	beginning sync.Map
}

type withdrawal struct {
	leaseID                string
	request                unary.Protobuf
	added                  time.Time
	isAcknowledged, isDone bool
}

// withdraw deletes the record of an attempt, and repeats that in the background. The attempt must not have called its
// work or sent a takeover, and must never be used again.
func (r records) withdraw(ctx context.Context, lease *Lease) {
	queue := &r.client.withdrawals
	entry := &withdrawal{leaseID: lease.id, request: r.requestFor(lease), added: time.Now()}
	queue.Lock()
	if len(queue.pending) < maxWithdrawals {
		queue.pending = append(queue.pending, entry)
	}
	if !queue.isRunning {
		queue.isRunning = true
		go r.client.repeatWithdrawals()
	}
	queue.Unlock()
	// The next holder of the key's lease should find no record.
	ctx, cancel := context.WithTimeout(ctx, releaseWait)
	defer cancel()
	r.fail(ctx, lease, nil)
}

// beginAfresh begins without a takeover. If the record is that of an attempt which this client has withdrawn, it
// completes that withdrawal first. older has withdrawals, by lease id, that may have left the client's queue.
func (r records) beginAfresh(ctx context.Context, lease *Lease, older map[string]unary.Protobuf) (record, error) {
	known, err := r.beginUnlessClosed(ctx, lease)
	if known.State != stateUnknown {
		return known, err
	}
	request := older[known.LeaseID]
	if request == nil {
		request = r.client.withdrawals.find(known.LeaseID)
	}
	if request == nil {
		return known, nil
	} else if err := r.call(ctx, "Fail", request, &unary.Protobuf{}); err != nil {
		return record{}, err
	}
	return r.beginUnlessClosed(ctx, lease)
}

// beginUnlessClosed fails if Close may have withdrawn the attempt, which then must neither work nor take over.
func (r records) beginUnlessClosed(ctx context.Context, lease *Lease) (record, error) {
	entry := &withdrawal{request: r.requestFor(lease)}
	r.client.withdrawals.beginning.Store(entry, nil)
	known, err := r.begin(ctx, lease, false)
	r.client.withdrawals.beginning.Delete(entry)
	if err == nil && !known.isFinished() && r.client.closing.Err() != nil {
		return record{}, errLostByClose
	}
	return known, err
}

// find returns the request that withdraws the attempt under this lease, or nil if none is pending.
func (q *withdrawals) find(leaseID string) unary.Protobuf {
	q.Lock()
	defer q.Unlock()
	for _, w := range q.pending {
		if w.leaseID == leaseID {
			return w.request
		}
	}
	return nil
}

func (c *Client) repeatWithdrawals() {
	for sleep(c.closing, withdrawalPause); c.closing.Err() == nil; sleep(c.closing, withdrawalPause) {
		pending := c.withdrawals.prune()
		if len(pending) == 0 {
			return
		}
		for _, w := range pending {
			isLast := time.Since(w.added) >= beginEndsWithin
			if (isLast || !w.isAcknowledged) && !c.tryWithdrawal(c.closing, w) {
				break
			}
			w.isAcknowledged, w.isDone = true, isLast
		}
	}
}

// prune returns the withdrawals that remain. If there are none, the next one starts a new goroutine.
func (q *withdrawals) prune() (kept []*withdrawal) {
	q.Lock()
	defer q.Unlock()
	for _, w := range q.pending {
		if !w.isDone && time.Since(w.added) < withdrawalRetries {
			kept = append(kept, w)
		}
	}
	q.pending, q.isRunning = kept, len(kept) > 0
	return kept
}

// finishWithdrawals makes a last try for each pending withdrawal, until one fails.
func (c *Client) finishWithdrawals() {
	var pending []*withdrawal
	c.withdrawals.beginning.Range(func(entry, _ any) bool {
		pending = append(pending, entry.(*withdrawal))
		return true
	})
	c.withdrawals.Lock()
	pending = append(pending, c.withdrawals.pending...)
	c.withdrawals.Unlock()
	for _, w := range pending {
		ctx, cancel := context.WithTimeout(c.closed, lastTryWait)
		isAcknowledged := c.tryWithdrawal(ctx, w)
		cancel()
		if !isAcknowledged {
			return
		}
	}
}

func (c *Client) tryWithdrawal(ctx context.Context, w *withdrawal) bool {
	return records{client: c}.call(ctx, "Fail", w.request, &unary.Protobuf{}) == nil
}
