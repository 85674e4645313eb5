package holdfast

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

// replicas answers calls without a network. The host "first" can freeze.
type replicas struct {
	ttl, answerTime time.Duration
	isFrozen        atomic.Bool
}

func (s *replicas) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/holdfast.v1.LockService/Acquire" {
		sleep(r.Context(), s.answerTime)
	}
	if r.URL.Host == "first" && s.isFrozen.Load() {
		<-r.Context().Done()
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	var batch struct{ Extensions, Releases []struct{} }
	json.NewDecoder(r.Body).Decode(&batch)
	body := fmt.Sprintf(`{"token":"1","validMs":"%d","outcome":"OUTCOME_RELEASED"}`, s.ttl.Milliseconds()*99/100-5)
	if extensions, releases := len(batch.Extensions), len(batch.Releases); extensions+releases > 0 {
		body = fmt.Sprintf(`{"extensions":[%s],"releases":[%s]}`, results(extensions, body), results(releases, body))
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	w.WriteString(body)
	return w.Result(), nil
}

func TestAClientThatListsAFrozenAndAHealthyReplicaLosesNoLease(t *testing.T) {
	for _, seconds := range []time.Duration{1, 5, 30, 90} {
		ttl := seconds * time.Second
		for count, moments := range map[int]time.Duration{1: 12, 40: 4, 2000: 1} {
			for moment := time.Duration(1); moment <= moments; moment++ {
				inVirtualTime(t, func(t *testing.T) { holdThroughFreeze(t, ttl, count, ttl/2*moment/moments) })
			}
		}
	}
}

func holdThroughFreeze(t *testing.T, ttl time.Duration, count int, freezeAfter time.Duration) {
	servers := &replicas{ttl: ttl, answerTime: min(ttl/30, time.Second)}
	client, err := New(Config{Servers: []string{"http://first", "http://second"}, Transport: servers})
	expect(t, err, nil)
	defer client.Close()
	leases := make([]*Lease, count)
	for i := range leases {
		leases[i], err = client.Acquire(context.Background(), Exclusive(fmt.Sprint(i)))
		expect(t, err, nil)
		if i < 40 {
			time.Sleep(ttl / 100)
		}
	}
	time.Sleep(freezeAfter)
	servers.isFrozen.Store(true)
	time.Sleep(ttl)
	for _, lease := range leases {
		if err := lease.Err(); err != nil {
			t.Fatalf("%d leases of %v, frozen after %v: %v", count, ttl, freezeAfter, err)
		}
	}
}
