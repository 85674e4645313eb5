package holdfast

import (
	"container/heap"
	"context"
	"encoding/json"
	"sync"
	"time"
)

const (
	// A lane starts calls while its load is below laneCapacity. A single call has a load of 1.
	laneCapacity = 32
	batchLoad    = 8
	// Up to this many overdue calls stay open, because a slow answer still counts.
	maxOverdue = 64

	maxBatchEntries = 500
	// The server accepts 64 KiB.
	maxBatchBytes = 60_000
)

// entry is one extension or release.
type entry struct {
	request json.RawMessage
	// rank orders the queue of a lane, lowest first.
	rank time.Duration
	// patience returns how long a server may be silent before the next one is asked; 0 if the entry is obsolete.
	patience func() time.Duration
	// finish takes the result of a try, and returns false to have the entry sent again.
	finish func(sent instant, a answer, err *Error) bool

	failures   int
	isFinished bool
}

// lane sends extensions or releases over a bounded number of connections. An entry leaves at once if the lane has room,
// and entries that have queued meanwhile leave as one batch.
type lane struct {
	*Client
	// method serves one entry, and field lists the entries in BatchLocks.
	method, field string
	// problem says what is wrong with a successful response, if anything.
	problem func(answer) string

	mutex         sync.Mutex
	queue         entryHeap
	load, overdue int
}

// flight is one call of a lane.
type flight struct {
	to      *server
	entries []*entry
	load    int
	// patience is that of the most urgent entry, and timeout suits the least urgent one.
	patience, timeout time.Duration
	isSettled         bool
}

func (l *lane) add(entries ...*entry) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for _, e := range entries {
		heap.Push(&l.queue, e)
	}
	l.dispatchLocked()
}

func (l *lane) dispatchLocked() {
	for l.load < laneCapacity && len(l.queue) > 0 {
		if f := l.nextFlightLocked(); len(f.entries) > 0 {
			l.load += f.load
			go l.fly(f)
		}
	}
}

func (l *lane) nextFlightLocked() *flight {
	f := &flight{to: l.transport.current(), load: 1, patience: callTimeout}
	limit, size := maxBatchEntries, 0
	if !f.to.batches.isUsable() {
		limit = 1
	}
	for len(l.queue) > 0 && len(f.entries) < limit {
		if len(f.entries) > 0 && size+len(l.queue[0].request) > maxBatchBytes {
			break
		}
		e := heap.Pop(&l.queue).(*entry)
		if patience := e.patience(); patience > 0 && !e.isFinished {
			f.entries, size = append(f.entries, e), size+len(e.request)+len(",")
			f.patience, f.timeout = shorter(f.patience, patience), longer(f.timeout, 3*patience)
		}
	}
	if len(f.entries) > 1 {
		f.load = batchLoad
	}
	return f
}

func (l *lane) fly(f *flight) {
	ctx, cancel := context.WithCancel(l.closed)
	defer cancel()
	timer := time.AfterFunc(f.patience, func() { l.onOverdue(f, cancel) })
	sent, results, err := l.send(ctx, f)
	timer.Stop()

	l.mutex.Lock()
	defer l.mutex.Unlock()
	wasOverdue := f.isSettled
	if wasOverdue {
		l.overdue--
	}
	if len(f.entries) > 1 && refusesBatches(err) {
		f.to.batches.noteMissing()
		l.settleLocked(f, 0)
		return
	}
	if wasOverdue && err != nil && err.kind == ErrUnavailable {
		return
	}
	var failure *Error
	for i, e := range f.entries {
		r := result{err: err}
		if err == nil {
			r = results[i]
		}
		if r.err == nil {
			if problem := l.problem(r.answer); problem != "" {
				r.err = f.to.unavailable(problem)
			}
		}
		if !e.apply(sent, r) {
			failure = r.err
		}
	}
	if wasOverdue {
		return
	}
	if failure != nil && failure.kind == ErrUnavailable && failure.Reason != "LIMIT_REACHED" {
		l.transport.avoid(f.to)
	}
	l.settleLocked(f, f.patience/4)
}

// apply passes a result to the entry's owner, and reports whether the entry is finished.
func (e *entry) apply(sent instant, r result) bool {
	if !e.isFinished {
		if r.err != nil {
			e.failures++
		}
		e.isFinished = e.finish(sent, r.answer, r.err)
	}
	return e.isFinished
}

// onOverdue sends the entries of an unanswered call to the next server.
func (l *lane) onOverdue(f *flight, cancel context.CancelFunc) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if f.isSettled {
		return
	}
	if l.overdue++; l.overdue > maxOverdue {
		cancel()
	}
	l.transport.avoid(f.to)
	l.transport.upkeep.CloseIdleConnections()
	silence := result{err: f.to.unavailable("no answer")}
	for _, e := range f.entries {
		e.apply(instant{}, silence)
	}
	l.settleLocked(f, 0)
}

// settleLocked frees the room of a call, and queues its unfinished entries again after at most maxPause.
func (l *lane) settleLocked(f *flight, maxPause time.Duration) {
	if f.isSettled {
		return
	}
	f.isSettled = true
	l.load -= f.load
	var unfinished []*entry
	for _, e := range f.entries {
		if !e.isFinished {
			unfinished = append(unfinished, e)
		}
	}
	if len(unfinished) > 0 {
		time.AfterFunc(backoff(unfinished[0].failures, maxPause), func() { l.add(unfinished...) })
	}
	l.dispatchLocked()
}

type entryHeap []*entry

func (h entryHeap) Len() int           { return len(h) }
func (h entryHeap) Less(i, j int) bool { return h[i].rank < h[j].rank }
func (h entryHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *entryHeap) Push(e any)        { *h = append(*h, e.(*entry)) }

func (h *entryHeap) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return e
}
