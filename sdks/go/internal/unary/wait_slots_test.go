package unary

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestWaitersBeyondTheConnectionLimitTakeTurnsAndBlockNothing(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const limit, count = 32, 64
		var waiting, peak atomic.Int64
		var haveWaited sync.Map
		var distinct atomic.Int64
		proceed := make(chan struct{})
		f := start(t, map[string]http.HandlerFunc{"Acquire": func(w http.ResponseWriter, r *http.Request) {
			var request AcquireRequest
			json.NewDecoder(r.Body).Decode(&request)
			if request.Names[0] == "a" {
				io.WriteString(w, granted)
				return
			}
			if request.WaitMs == 0 {
				w.WriteHeader(http.StatusConflict)
				io.WriteString(w, heldBody)
				return
			}
			if _, isKnown := haveWaited.LoadOrStore(request.Key, true); !isKnown {
				distinct.Add(1)
			}
			if now := waiting.Add(1); now > limit {
				peak.Store(now)
			}
			<-proceed
			waiting.Add(-1)
			io.WriteString(w, `{"waiting":{}}`)
		}})
		f.transport.waits.free = limit
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var once sync.Once
		letProceed := func() { once.Do(func() { close(proceed) }) }
		defer letProceed()
		for i := range count {
			go f.acquire(ctx, fmt.Sprint("busy", i))
		}
		eventually(t, "all connections to be in use", func() bool { return waiting.Load() >= limit })
		if err := f.acquire(ctx, "a"); err != nil {
			t.Fatal(err)
		}
		f.await(f.extensions)
		f.await(f.releases)
		if peak.Load() > 0 {
			t.Fatal(peak.Load())
		}
		f.monotonic.Add(int64(newWaitAge))
		letProceed()
		eventually(t, "every waiter's turn", func() bool { return distinct.Load() == count })
		cancel()
		eventually(t, "the end of all queues", func() bool {
			f.transport.queues.mutex.Lock()
			defer f.transport.queues.mutex.Unlock()
			return len(f.transport.queues.byLock) == 0
		})
	})
}

func TestAFreeSlotGoesToTheNewestWaitAndThenToOldOnesInTurn(t *testing.T) {
	var slots waitSlots
	ctx, served := context.Background(), make(chan time.Duration)
	for i, age := range []time.Duration{time.Minute, 9 * time.Second, time.Hour, 0} {
		go func(age time.Duration) {
			slots.take(ctx, age, forever, false)
			served <- age
		}(age)
		eventually(t, "a queued wait", func() bool {
			slots.mutex.Lock()
			defer slots.mutex.Unlock()
			return len(slots.queue) == i+1
		})
	}
	for i, want := range []time.Duration{0, 9 * time.Second, time.Minute, time.Hour} {
		if slots.give(); <-served != want {
			t.Fatal("not served:", want)
		}
		if i == 0 && !slots.take(ctx, 0, 0, true) {
			t.Fatal("the newest wait lost its slot between two calls")
		}
	}
}
