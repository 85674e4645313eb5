package unary

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// At most this many of a client's waiters for one lock wait at a server. Each of them keeps repeating its Acquire
// call, so hundreds would cost the servers more than handing the lock over does.
const WaitersAtServer = 8

// queues has a local queue per lock, in which the waiters beyond waitersAtServer wait in order of arrival.
type queues struct {
	mutex  sync.Mutex
	byLock map[string]*queue
}

// queue has the waiters for one lock. A waiter needs one of the turns to wait at a server. users counts all waiters.
type queue struct {
	turns slots
	users int
	// held is the latest answer that the lock is held, unless a call has failed since. All waiters share it, because a
	// crowd cannot ask one by one just before a deadline.
	held atomic.Pointer[refusal]
}

type refusal struct {
	err *Error
	at  time.Time
}

// join returns the queue of a lock. The caller must call leave.
func (qs *queues) join(lock LockFields) (q *queue, leave func()) {
	key := fmt.Sprintf("%q %q %#v", lock.Names, lock.SharedNames, lock.Permit)
	qs.mutex.Lock()
	defer qs.mutex.Unlock()
	if q = qs.byLock[key]; q == nil {
		q = &queue{}
		q.turns.init(WaitersAtServer)
		qs.byLock[key] = q
	}
	q.users++
	return q, func() {
		qs.mutex.Lock()
		defer qs.mutex.Unlock()
		if q.users--; q.users == 0 {
			delete(qs.byLock, key)
		}
	}
}
