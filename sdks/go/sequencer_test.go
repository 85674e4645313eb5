package holdfast

import (
	"context"
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestSequencerVectors(t *testing.T) {
	var vectors struct {
		Written, Accepted, Refused []struct {
			Text, Namespace, Mode, Why string
			Names                      []string
			Token                      uint64 `json:",string"`
			Slots                      []int
			TTLMs                      time.Duration
		}
	}
	file, err := os.ReadFile("testdata/sequencers.json")
	expect(t, err, nil)
	expect(t, json.Unmarshal(file, &vectors), nil)
	for _, v := range vectors.Written {
		h := guardTerms{v.Namespace, v.Names, v.Mode == "shared", v.Token, v.Slots, v.TTLMs * time.Millisecond, nil}
		if h.sequencer() != v.Text {
			t.Error(h.sequencer(), v.Text)
		}
	}
	for _, v := range vectors.Accepted {
		protected := Protected{Locks: v.Names, Namespace: v.Namespace}
		if len(v.Slots) > 0 {
			protected = Protected{Semaphore: v.Names[0], Namespace: v.Namespace}
		}
		h, err := readSequencer(v.Text, protected)
		expect(t, err, nil)
		want := guardTerms{v.Namespace, v.Names, false, v.Token, append([]int(nil), v.Slots...), v.TTLMs * time.Millisecond, nil}
		if !reflect.DeepEqual(h, want) {
			t.Error(h, want)
		}
		for length := range v.Text {
			_, err = readSequencer(v.Text[:length], protected)
			expect(t, err, ErrRefused)
		}
		_, err = readSequencer(strings.Replace(v.Text, ".end", "~"+strings.Repeat("A", 24576)+".end", 1), protected)
		expect(t, err, ErrRefused)
		_, err = CheckSequencer(v.Text, Protected{Namespace: v.Namespace})
		expect(t, err, ErrRefused)
	}
	for _, v := range vectors.Refused {
		// Any SQL on the nil transaction would panic.
		err := FenceSequencer(context.Background(), nil, v.Text, Protected{Locks: v.Names, Namespace: v.Namespace})
		expect(t, err, ErrRefused)
		if !strings.Contains(err.Error(), v.Why) {
			t.Error(v.Text, err)
		}
	}
}

func TestOnlyAHeldLeaseHasASequencer(t *testing.T) {
	lease := start(t, nil).hold(t)
	// The fixture's token is beyond the range of the guard.
	lease.token = 7
	text, err := lease.Sequencer()
	expect(t, err, nil)
	if token, err := CheckSequencer(text, Protected{Locks: lease.target.names}); err != nil || token != lease.token {
		t.Fatal(text, err)
	}
	expect(t, lease.Release(), nil)
	_, err = lease.Sequencer()
	expect(t, err, ErrReleased)
}

func TestAReceiverRefusesTheOtherKind(t *testing.T) {
	const lock, permits = "hfs1.ZGVmYXVsdA.x.7.30000..YQ.end", "hfs1.ZGVmYXVsdA.x.7.30000.0~3.YQ.end"
	ofLock, ofSemaphore := Protected{Locks: []string{"a"}}, Protected{Semaphore: "a"}
	if token, err := CheckSequencer(lock, ofLock); token != 7 {
		t.Error(token, err)
	}
	if token, slots, err := CheckPermits(permits, ofSemaphore); token != 7 || !reflect.DeepEqual(slots, []int{0, 3}) {
		t.Error(token, slots, err)
	}
	expect(t, FenceSequencer(context.Background(), nil, permits, ofLock), ErrRefused)
	expect(t, FenceSequencer(context.Background(), nil, lock, ofSemaphore), ErrRefused)
	_, err := CheckSequencer(permits, ofSemaphore)
	expect(t, err, ErrRefused)
	_, _, err = CheckPermits(lock, ofLock)
	expect(t, err, ErrRefused)
	both := Protected{Locks: []string{"a"}, Semaphore: "a"}
	expect(t, FenceSequencer(context.Background(), nil, lock, both), ErrRefused)
}
