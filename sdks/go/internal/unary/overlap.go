package unary

import (
	"sync"
	"time"
)

const (
	// Behind a balancer, each try may reach a frozen replica again, so an extension can need a dozen tries.
	maxOverlaps             = 16
	overlapsPerPromptAnswer = 2
	// Time alone restores one overlapping call in this interval.
	overlapInterval = 3 * time.Second
)

// overlapBudget is a token bucket for overlapping calls: retries of a lease extension or release that start while an
// earlier try is unanswered. Prompt answers refill it, so a client can bypass one frozen server, but cannot flood
// servers that are all slow. The TypeScript and Python clients follow the same rule.
type overlapBudget struct {
	mutex sync.Mutex
	// fullAt is when time alone will have restored the whole budget.
	fullAt time.Duration
}

// take reports whether one more overlapping call may start.
func (b *overlapBudget) take(now instant) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	// The bucket is counted in time: missing is how long it would take to refill after this call.
	missing := max(b.fullAt-now.Monotonic, 0) + overlapInterval
	if missing > maxOverlaps*overlapInterval {
		return false
	}
	b.fullAt = now.Monotonic + missing
	return true
}

func (b *overlapBudget) notePromptAnswer() {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	b.fullAt -= overlapsPerPromptAnswer * overlapInterval
}
