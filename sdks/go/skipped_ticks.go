package holdfast

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	reviewInterval = time.Second
	// One review looks up this many ticks at the server, and passes over the rest of a longer series.
	maxTickLookups   = 100
	skipWarnInterval = time.Minute
)

// skippedTicks follows the loop of a schedule, and warns of each tick that the loop has not handled and that can no
// longer start. The loop cannot do so itself, because a run that hangs stops it.
type skippedTicks struct {
	template *tickCall
	times    *tickTimes
	// taken has the ticks that the loop has taken up since the last review, by their milliseconds. The value is the
	// tick's successor once the tick is handled, and the zero time while the loop requests its locks.
	taken sync.Map
	// first, count and isCut describe the skipped ticks that no warning has named yet.
	first  time.Time
	count  int
	isCut  bool
	warnAt time.Duration
}

// watch reviews the ticks from cursor on, until ctx ends.
func (s *skippedTicks) watch(ctx context.Context, cursor time.Time) {
	defer s.warn()
	for sleep(ctx, reviewInterval); ctx.Err() == nil; sleep(ctx, reviewInterval) {
		cursor = s.review(ctx, cursor, s.template.wallTime())
		s.taken.Range(func(atMs, _ any) bool {
			if atMs.(int64) < cursor.UnixMilli() {
				s.taken.Delete(atMs)
			}
			return true
		})
		if s.template.now().Monotonic >= s.warnAt {
			s.warn()
		}
	}
}

// review returns the oldest tick that it could not judge yet.
func (s *skippedTicks) review(ctx context.Context, cursor, now time.Time) time.Time {
	past := newTickTimes(s.times.timesKey, s.times.list.Load())
	for lookups, canLookUp := 0, true; !cursor.After(now); {
		if successor, ok := s.taken.Load(cursor.UnixMilli()); ok && successor.(time.Time).IsZero() {
			break
		} else if ok {
			cursor = successor.(time.Time)
			continue
		}
		t := *s.template
		// While a run hangs, the loop does not refresh the list.
		latest, _ := s.times.find(ctx, t.Client, now)
		at, next := past.find(ctx, t.Client, cursor)
		window := t.tick.Tolerance
		if t.tick.At = cursor; t.tick.isRecorded() {
			window = t.tick.CatchUp.Within
		}
		if latest.IsZero() || at.IsZero() || now.Before(next) && !now.After(cursor.Add(window)) {
			break
		}
		lookups++
		isCut, isTaken := lookups > maxTickLookups, false
		if canLookUp && !isCut {
			isTaken, canLookUp = t.lookUp(ctx)
		}
		if !canLookUp && ctx.Err() != nil {
			break
		}
		// New zone data can have moved the tick.
		if !isTaken && at.Equal(cursor) {
			if s.count++; s.count == 1 {
				s.first = at
			}
			s.isCut = s.isCut || isCut
		}
		if cursor = next; isCut && latest.After(next) {
			cursor = latest
		}
	}
	return cursor
}

// lookUp returns whether a record or claim shows that another replica has the tick, and whether a server has told.
func (t *tickCall) lookUp(ctx context.Context) (isTaken, isKnown bool) {
	if t.tick.isRecorded() {
		known, err := t.readRecord(ctx, recordKeyOf(t.name, t.tick.At.UnixMilli()))
		return known.State != "", err == nil
	}
	holders, err := t.Holders(ctx, fmt.Sprintf("%s/tick/%d", t.name, t.tick.At.UnixMilli()))
	return len(holders) > 0 && holders[0].ClientName != t.Client.name, err == nil
}

func (s *skippedTicks) warn() {
	t, first := s.template, s.first.UTC().Format(time.RFC3339Nano)
	ticks := fmt.Sprintf("%d ticks of %s since %s were", s.count, t.name, first)
	switch {
	case s.count == 0:
		return
	case s.isCut:
		ticks = fmt.Sprintf("%d or more ticks of %s since %s were", s.count, t.name, first)
	case s.count == 1:
		ticks = fmt.Sprintf("the tick of %s at %s was", t.name, first)
	}
	t.warn("tick skipped: %s not handled here; a run was still going, or the process was paused or cut off", ticks)
	s.count, s.isCut, s.warnAt = 0, false, t.now().Monotonic+skipWarnInterval
}
