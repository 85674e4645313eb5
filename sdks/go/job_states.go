package holdfast

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const maxJobs = 10_000

// jobStates has what a client remembers of its scheduled jobs between calls. Forgetting a job can repeat a warning, an
// error or a retry.
type jobStates struct {
	mutex  sync.Mutex
	byName map[string]*jobState
	times  map[timesKey]*tickTimes
	// runners has a channel for each job with a call that may request the locks and run the function.
	runners sync.Map
}

type jobState struct {
	// isChecked is set once a server has judged the options of CatchUp.
	isChecked, hasWarned atomic.Bool
	// overrunMs is the latest tick whose run reached its maximum hold. This client does not retry it.
	overrunMs atomic.Int64

	mutex sync.Mutex
	// due is the newest tick with CatchUp that has become due, and reported the newest whose call has ended.
	due, reported time.Time
	// waiter ends with the wait of the call for the tick due, and supersede ends it.
	waiter    context.Context
	supersede context.CancelFunc
}

func (j *jobStates) of(name string) *jobState {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	if j.byName[name] == nil {
		if j.byName == nil || len(j.byName) >= maxJobs {
			j.byName = map[string]*jobState{}
		}
		j.byName[name] = &jobState{}
	}
	return j.byName[name]
}

// timesOf returns the ticks that the client's equal schedules share.
func (j *jobStates) timesOf(key timesKey) *tickTimes {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	if j.times[key] == nil {
		if j.times == nil || len(j.times) >= maxJobs {
			j.times = map[timesKey]*tickTimes{}
		}
		j.times[key] = newTickTimes(key, &tickList{})
	}
	return j.times[key]
}

// becomeRunner waits until no other call runs the job, and returns the function that ends this call's turn. It returns
// nil if ctx or the wait ends first.
func (j *jobStates) becomeRunner(ctx context.Context, name string, wait time.Duration) func() {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for done := make(chan struct{}); ; {
		earlier, isTaken := j.runners.LoadOrStore(name, done)
		if !isTaken {
			return func() { j.runners.Delete(name); close(done) }
		}
		select {
		case <-earlier.(chan struct{}):
		case <-ctx.Done():
			return nil
		}
	}
}

// takeTurn makes a call the job's only waiter, or returns why the call must skip its tick.
func (j *jobState) takeTurn(at time.Time, waiter context.Context, supersede context.CancelFunc) TickOutcome {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	switch {
	case at.Before(j.due):
		return TickLate
	case at.Equal(j.due) && j.waiter.Err() == nil:
		return TickClaimed
	case j.supersede != nil:
		j.supersede()
	}
	j.due, j.waiter, j.supersede = at, waiter, supersede
	return ""
}

func (j *jobState) report(at time.Time) {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	if at.After(j.reported) {
		j.reported = at
	}
}

func (j *jobState) isReported(at time.Time) bool {
	j.mutex.Lock()
	defer j.mutex.Unlock()
	return !at.After(j.reported)
}
