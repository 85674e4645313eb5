package unary

import (
	"container/heap"
	"context"
	"encoding/json"
	"sync"
	"time"
)

const (
	// A lane (a send queue) starts calls while its load is below laneCapacity. A single call has a load of 1.
	LaneCapacity = 32
	batchLoad    = 8
	// Any call with releases has this load, unless a proxy refuses batches. A call costs the server far more than an
	// entry does, and a busy client would otherwise send most of its releases one by one.
	releaseLoad = LaneCapacity / 2
	// A call counts as load only for a multiple of the latest answer's time. Otherwise the calls at a frozen replica
	// would fill the lane. A fixed time would send more calls to servers that are merely overloaded.
	loadTimeFactor = 4
	minLoadTime    = 100 * time.Millisecond
	// A lane has up to this many flights (tries of a batch) that are neither answered nor overdue. A flight is overdue
	// once its server has been silent for so long that the next server is asked.
	maxFlights = 192
	// Up to this many overdue flights stay open, because a slow answer still counts.
	maxOverdue = 64

	// A refused batch is sent again this often before single calls replace it. A proxy may lack its route only briefly,
	// and hundreds of single calls can overload the servers.
	maxRefusedBatches = 10

	maxBatchEntries = 500
	// The server accepts 64 KiB.
	maxBatchBytes = 60_000
)

// Entry is one extension or release.
type Entry struct {
	Request json.RawMessage
	// Rank orders the queue of a lane, lowest first.
	Rank time.Duration
	// Patience returns how long a server may be silent before the next one is asked; 0 if the entry is obsolete.
	// It is called with the lane's mutex held.
	Patience func() time.Duration
	// Finish takes the result of a try, and returns false to have the entry sent again.
	Finish func(sent instant, a Answer, err *Error) bool

	Failures, refusedBatches int
	// overdueTries counts the tries in a row that have met silence.
	overdueTries int
	isFinished   bool
}

// Lane is the queue through which a client sends either its lease extensions or its releases, with retries, over a
// bounded number of connections. An entry is sent at once if the lane has room; entries that had to queue form a batch.
type Lane struct {
	transport *Transport
	// closed ends all calls. overlaps is shared with the client's other lane.
	closed   context.Context
	overlaps *overlapBudget
	// method serves one entry, and field lists the entries in BatchLocks.
	method, field string
	// minLoad is the least load of a call to a server that accepts batches.
	minLoad int
	// problem says what is wrong with a successful response, if anything.
	problem func(Answer) string

	mutex                  sync.Mutex
	queue                  entryHeap
	load, flights, overdue int
	// AnswerTime is how long the latest successful call took, unless another had overtaken it.
	AnswerTime time.Duration
}

// NewLanes returns the two lanes of a client.
func NewLanes(t *Transport, closed context.Context) (extensions, releases *Lane) {
	overlaps := &overlapBudget{}
	extensions = &Lane{transport: t, closed: closed, overlaps: overlaps, method: "Extend", field: "extensions"}
	extensions.minLoad, extensions.problem = 1, func(a Answer) string {
		if a.ValidMs <= 0 {
			return "no validity in the response"
		}
		return ""
	}
	releases = &Lane{transport: t, closed: closed, overlaps: overlaps, method: "Release", field: "releases"}
	releases.minLoad, releases.problem = releaseLoad, func(a Answer) string {
		if a.Outcome != "OUTCOME_RELEASED" {
			return "the store did not confirm the release"
		}
		return ""
	}
	return extensions, releases
}

// flight is one try of some entries. Once every address, and at least two tries, have met silence, it makes two calls at
// once: behind a balancer, each call may reach a frozen replica, and a short TTL leaves too little time for enough tries
// in a row. Sending two calls earlier would triple the load of the remaining servers just when a server's clients move.
//
// A flight is settled once it has freed its room in the lane and queued its unfinished entries again. Its calls may
// still be open then, and a late answer still counts.
type flight struct {
	to      []route
	entries []*Entry
	// load is what the flight still adds to the lane's load, and open counts its calls that have not ended.
	load, open int
	// patience is that of the most urgent entry, and timeout suits the least urgent one.
	patience, timeout    time.Duration
	isSettled, isOverdue bool
}

func (f *flight) isNeeded() bool {
	for _, e := range f.entries {
		if !e.isFinished {
			return true
		}
	}
	return false
}

func (l *Lane) Add(entries ...*Entry) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for _, e := range entries {
		heap.Push(&l.queue, e)
	}
	l.dispatchLocked()
}

func (l *Lane) dispatchLocked() {
	for l.load < LaneCapacity && l.flights < maxFlights && len(l.queue) > 0 {
		if f := l.nextFlightLocked(); len(f.entries) > 0 {
			l.load += f.load
			l.flights++
			go l.fly(f, max(minLoadTime, loadTimeFactor*l.AnswerTime))
		}
	}
}

func (l *Lane) nextFlightLocked() *flight {
	first := l.transport.current()
	f := &flight{to: []route{first.route()}, load: 1, patience: forever}
	limit, size := 1, 0
	if first.takesBatches() {
		limit, f.load = maxBatchEntries, l.minLoad
	}
	for len(l.queue) > 0 && len(f.entries) < limit {
		if len(f.entries) > 0 && size+len(l.queue[0].Request) > maxBatchBytes {
			break
		}
		e := heap.Pop(&l.queue).(*Entry)
		if patience := e.Patience(); patience > 0 && !e.isFinished {
			f.entries, size = append(f.entries, e), size+len(e.Request)+len(",")
			f.patience, f.timeout = min(f.patience, patience), max(f.timeout, 4*patience)
			// The second call needs a token from overlaps, the budget for calls beside an unanswered one.
			needsTwo := e.overdueTries >= 2 && e.overdueTries >= len(l.transport.Servers)
			if needsTwo && len(f.to) == 1 && l.overlaps.take(l.transport.Now()) {
				f.to = append(f.to, l.transport.after(first).route())
			}
		}
	}
	f.open = len(f.to)
	if len(f.entries) > 1 && f.load < batchLoad {
		f.load = batchLoad
	}
	return f
}

// fly makes the calls of a flight. The flight stops counting as load after loadTime, and is overdue after its patience.
func (l *Lane) fly(f *flight, loadTime time.Duration) {
	ctx, cancel := context.WithCancel(l.closed)
	defer cancel()
	defer time.AfterFunc(loadTime, func() { l.onSlow(f) }).Stop()
	defer time.AfterFunc(f.patience, func() { l.onOverdue(f, cancel) }).Stop()
	var calls sync.WaitGroup
	for _, to := range f.to {
		calls.Go(func() {
			if sent, results, err := l.send(ctx, f, to.Server); l.onEnd(f, to, sent, results, err) {
				cancel()
			}
		})
	}
	calls.Wait()
}

// onEnd applies the end of one call, and reports whether the flight needs no other answer.
func (l *Lane) onEnd(f *flight, from route, sent instant, results []result, err *Error) bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	f.open--
	if f.open == 0 && f.isOverdue {
		l.overdue--
	}
	if len(f.entries) > 1 && refusesBatches(err) {
		f.countRefusedBatch(from)
		l.settleLocked(f, 0)
		return false
	}
	// The entries of a settled flight are already queued again, so a late outage adds nothing.
	if f.isSettled && err != nil && err.Kind == ErrUnavailable {
		return false
	}
	if err == nil {
		l.recordAnswerTimeLocked(f, l.transport.Now().Since(sent))
	}
	wasNeeded := f.isNeeded()
	failure := l.applyResultsLocked(f, from, sent, results, err)
	l.chooseServerLocked(f, from, wasNeeded, failure)
	if failure == nil || f.open == 0 {
		l.settleLocked(f, f.patience/4)
	}
	return failure == nil
}

// countRefusedBatch changes to single calls at a server that keeps refusing batches.
func (f *flight) countRefusedBatch(from route) {
	for _, e := range f.entries {
		e.refusedBatches++
		if e.refusedBatches >= maxRefusedBatches {
			from.pauseBatches()
		}
	}
}

// recordAnswerTimeLocked must run before the answer is applied, to tell whether another answer has overtaken it.
func (l *Lane) recordAnswerTimeLocked(f *flight, took time.Duration) {
	if f.isNeeded() {
		l.AnswerTime = took
	}
	if took <= f.patience {
		l.overlaps.notePromptAnswer()
	}
}

// applyResultsLocked gives each entry its result, or else the call's error. It returns the error of the last entry that
// stays unfinished.
func (l *Lane) applyResultsLocked(f *flight, from route, sent instant, results []result, err *Error) (failure *Error) {
	for i, e := range f.entries {
		r := result{err: err}
		if err == nil {
			r = results[i]
		}
		if r.err == nil {
			if problem := l.problem(r.answer); problem != "" {
				r.err = from.unavailable(problem)
			}
		}
		if !e.apply(sent, r) {
			failure = r.err
		}
	}
	return failure
}

// chooseServerLocked decides from the end of one call where later calls go.
func (l *Lane) chooseServerLocked(f *flight, from route, wasNeeded bool, failure *Error) {
	switch {
	case f.isSettled:
		if wasNeeded && failure == nil {
			// This server is slow, but the next has not answered at all.
			l.transport.preferred.Store(from.index)
		}
	case failure == nil && from != f.to[0]:
		// The second server has answered before the first.
		l.transport.avoid(f.to[0])
	case failure != nil && failure.Kind == ErrUnavailable && failure.Reason != "LIMIT_REACHED":
		l.transport.avoid(from)
	}
}

// apply passes a result to the entry's owner, and reports whether the entry is finished.
func (e *Entry) apply(sent instant, r result) bool {
	if !e.isFinished {
		if r.err != nil {
			e.Failures++
		}
		e.isFinished = e.Finish(sent, r.answer, r.err)
	}
	return e.isFinished
}

// onSlow makes room for further calls beside an unanswered one.
func (l *Lane) onSlow(f *flight) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.load, f.load = l.load-f.load, 0
	l.dispatchLocked()
}

// onOverdue sends the entries of an unanswered flight to the next server, once overlapBudget allows that.
func (l *Lane) onOverdue(f *flight, cancel context.CancelFunc) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if f.isSettled {
		return
	}
	if f.isNeeded() && !l.overlaps.take(l.transport.Now()) {
		time.AfterFunc(minExtendPatience, func() { l.onOverdue(f, cancel) })
		return
	}
	f.isOverdue = true
	l.overdue++
	if l.overdue > maxOverdue {
		cancel()
	}
	if f.isNeeded() {
		l.transport.avoid(f.to[0])
		l.transport.dropIdleUpkeep()
	}
	silence := result{err: f.to[0].unavailable("no answer")}
	for _, e := range f.entries {
		e.apply(instant{}, silence)
	}
	l.settleLocked(f, 0)
}

// settleLocked frees the room of a flight, and queues its unfinished entries again after at most maxPause.
func (l *Lane) settleLocked(f *flight, maxPause time.Duration) {
	if f.isSettled {
		return
	}
	f.isSettled = true
	l.load, f.load = l.load-f.load, 0
	l.flights--
	var unfinished []*Entry
	for _, e := range f.entries {
		if !e.isFinished {
			// Only overdue tries in a row count.
			if f.isOverdue {
				e.overdueTries++
			} else {
				e.overdueTries = 0
			}
			unfinished = append(unfinished, e)
		}
	}
	if len(unfinished) > 0 {
		time.AfterFunc(backoff(unfinished[0].Failures, maxPause), func() { l.Add(unfinished...) })
	}
	l.dispatchLocked()
}

type entryHeap []*Entry

func (h entryHeap) Len() int           { return len(h) }
func (h entryHeap) Less(i, j int) bool { return h[i].Rank < h[j].Rank }
func (h entryHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *entryHeap) Push(e any)        { *h = append(*h, e.(*Entry)) }

func (h *entryHeap) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return e
}
