package unary

import (
	"context"
	"sort"
	"sync"
	"time"
)

// A wait counts as new for this long.
const newWaitAge = 10 * time.Second

// waitSlots limits a client's Acquire calls that block at the servers. A wait for a lock is a series of such calls, and
// each needs a slot. A free slot goes to the newest of the new waits, and otherwise to the wait that has queued
// longest. In order of arrival, a request for a busy lock would queue behind hundreds of long waits, such as those of
// standby leaders, after each of its calls, and never have a call open when the lock becomes free.
type waitSlots struct {
	mutex sync.Mutex
	free  int
	// queue is ordered by rank, lowest first.
	queue []*slotClaim
}

type slotClaim struct {
	rank    time.Duration
	granted chan struct{}
}

// take waits up to limit for a slot, and reports whether the caller has one. age is how long ago the caller's wait
// began. A caller that has a slot gives it up only after joining the queue, so it keeps the slot if it ranks first.
func (s *waitSlots) take(ctx context.Context, age, limit time.Duration, hasSlot bool) bool {
	claim := &slotClaim{rank: now().Monotonic, granted: make(chan struct{})}
	if age < newWaitAge {
		// This is negative, and lower for a wait that began later.
		claim.rank = age - claim.rank - newWaitAge
	}
	s.mutex.Lock()
	at := sort.Search(len(s.queue), func(i int) bool { return s.queue[i].rank > claim.rank })
	s.queue = append(s.queue, nil)
	copy(s.queue[at+1:], s.queue[at:])
	if s.queue[at] = claim; hasSlot {
		s.free++
	}
	s.grantLocked()
	s.mutex.Unlock()

	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-claim.granted:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	// The slot may have been granted just as the wait ended.
	return !s.withdraw(claim)
}

// withdraw returns false if the claim has been granted.
func (s *waitSlots) withdraw(claim *slotClaim) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for i, queued := range s.queue {
		if queued == claim {
			s.queue = append(s.queue[:i], s.queue[i+1:]...)
			return true
		}
	}
	return false
}

func (s *waitSlots) give() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.free++
	s.grantLocked()
}

func (s *waitSlots) grantLocked() {
	for ; s.free > 0 && len(s.queue) > 0; s.free-- {
		close(s.queue[0].granted)
		s.queue = s.queue[1:]
	}
}

func (s *waitSlots) isCrowded() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return len(s.queue) > 0
}
