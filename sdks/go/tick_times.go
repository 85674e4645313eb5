package holdfast

import (
	"context"
	"encoding/json"
	"fmt"
	"sort"
	"sync/atomic"
	"time"

	"holdfast/internal/unary"
)

// A list of ticks is replaced halfway through, and at least this often, because zone data can change.
const ticksRefresh = time.Hour

// timesKey is an interval, or a cron expression with its zone.
type timesKey struct {
	cron, timeZone string
	every          time.Duration
}

// tickTimes has the times of a schedule's ticks. A client's equal schedules share one, and so its list.
type tickTimes struct {
	timesKey
	// asking is full during a request, whose answer then serves those that have waited.
	asking chan struct{}
	list   atomic.Pointer[tickList]
}

// tickList is a server's list of consecutive ticks, with its warning of an ambiguous schedule.
type tickList struct {
	ticks     []time.Time
	refreshAt time.Time
	warning   string
}

func newTickTimes(key timesKey, list *tickList) *tickTimes {
	t := &tickTimes{timesKey: key, asking: make(chan struct{}, 1)}
	t.list.Store(list)
	return t
}

// around returns the latest tick up to now and the one after it, or zero times if they are not known.
func (t *tickTimes) around(now time.Time) (at, next time.Time) {
	if t.every > 0 {
		at = Tick{Every: t.every}.latest(now).At
		return at, at.Add(t.every)
	}
	ticks := t.list.Load().ticks
	if i := sort.Search(len(ticks), func(i int) bool { return ticks[i].After(now) }); 0 < i && i < len(ticks) {
		return ticks[i-1], ticks[i]
	}
	return at, next
}

func (t *tickTimes) isStale(now time.Time) bool {
	at, _ := t.around(now)
	return t.every == 0 && (at.IsZero() || !now.Before(t.list.Load().refreshAt))
}

// find is like around, but asks a server for ticks that are not known.
func (t *tickTimes) find(ctx context.Context, c *Client, now time.Time) (at, next time.Time) {
	if at, next = t.around(now); at.IsZero() && t.refresh(ctx, c, now) == nil {
		return t.around(now)
	}
	return at, next
}

// refresh makes one try to replace a stale list. A failure leaves the old list in use.
func (t *tickTimes) refresh(ctx context.Context, c *Client, now time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	select {
	case t.asking <- struct{}{}:
		defer func() { <-t.asking }()
	case <-ctx.Done():
		return newError(ErrUnavailable, "no server has listed the ticks in time")
	}
	if !t.isStale(now) {
		return nil
	}
	var response struct {
		TicksMs []json.Number
		Warning string
	}
	request := map[string]string{"cron": t.cron, "timeZone": t.timeZone, "atMs": fmt.Sprint(now.UnixMilli())}
	get := unary.Call{Service: "ScheduleService", Method: "GetTicks", Response: &response}
	get.Request = func() any { return request }
	if failure := c.transport.TryOnce(ctx, get); failure != nil && failure.IsUnimplemented() {
		err := newError(ErrRefused, "method not found: Cron needs holdfast.v1.ScheduleService; "+
			"check that every proxy has a route for it (%v)", failure)
		err.Reason = "UNKNOWN_FRAME"
		return err
	} else if failure != nil {
		return errorFrom(failure)
	}
	ticks := make([]time.Time, len(response.TicksMs))
	for i, number := range response.TicksMs {
		ms, _ := number.Int64()
		ticks[i] = time.UnixMilli(ms)
	}
	if len(ticks) < 2 || ticks[0].After(now) || !ticks[1].After(now) || !ticks[len(ticks)/2].After(now) {
		return newError(ErrUnavailable, "the response has no ticks around the present")
	}
	t.list.Store(&tickList{ticks, now.Add(min(ticksRefresh, ticks[len(ticks)/2].Sub(now))), response.Warning})
	return nil
}
