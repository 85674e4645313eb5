package servertests

import (
	"context"
	"fmt"
	"log"
	"math"
	"strings"
	"testing"
	"time"

	"holdfast"
)

func warnsOfWhatItCannotRecord(t *testing.T) {
	var logged strings.Builder
	client := connect(t, holdfast.Config{ErrorLog: log.New(&logged, "", 0)})
	for key, failure := range map[string]error{"result": nil, "error data": &holdfast.FinalError{Data: []byte("{")}} {
		work := func(*holdfast.Lease) (float64, error) { return math.NaN(), failure }
		_, err := holdfast.Once(ctx, client, holdfast.Intent[float64]{Key: key}, work)
		expect(t, err, failure)
		if !strings.Contains(logged.String(), key+" not recorded") {
			t.Errorf("no warning about the %s in %q", key, logged.String())
		}
	}
}

func ignoresASequencer(t *testing.T) {
	client := connect(t, holdfast.Config{})
	notDone := func(*holdfast.Lease) (int, bool, error) { return 0, false, nil }
	pay := func(cents, token int, failure error) (any, error) {
		request := map[string]any{"cents": cents, "lock": fmt.Sprintf("hfs1.ZGVmYXVsdA.x.%d.30000..YQ.end", token)}
		intent := holdfast.Intent[int]{Key: "sequenced", Fingerprint: request, IfUnknown: notDone}
		return holdfast.Once(ctx, client, intent, func(*holdfast.Lease) (int, error) { return token, failure })
	}
	_, err := pay(5, 1, context.DeadlineExceeded)
	expect(t, err, context.DeadlineExceeded)
	expectText(t, fmt.Sprint(pay(5, 2, nil)), "{2 false} <nil>")
	expectText(t, fmt.Sprint(pay(5, 3, nil)), "{2 true} <nil>")
	_, err = pay(6, 4, nil)
	expect(t, err, holdfast.ErrKeyReused)
}

func keepsARecordForItsOwnPeriod(t *testing.T) {
	client, patience := connect(t, holdfast.Config{}), within(t, time.Minute)
	isReplayed := func(keep time.Duration) bool {
		intent := holdfast.Intent[int]{Key: fmt.Sprint("kept/", keep), Keep: keep}
		answer, err := holdfast.Once(patience, client, intent, func(*holdfast.Lease) (int, error) { return 1, nil })
		expect(t, err, nil)
		return answer.Replayed
	}
	isReplayed(holdfast.Forever)
	isReplayed(time.Second)
	for isReplayed(time.Second) {
		time.Sleep(100 * time.Millisecond)
	}
	if !isReplayed(holdfast.Forever) {
		t.Fatal("the lasting record has expired")
	}
}

func TestOnce(t *testing.T) {
	t.Run("keep", keepsARecordForItsOwnPeriod)
	t.Run("sequencer", ignoresASequencer)
	t.Run("warnings", warnsOfWhatItCannotRecord)
	client := connect(t, holdfast.Config{})
	once := func(ctx context.Context, key string, work func(*holdfast.Lease) (float64, error)) (any, error) {
		return holdfast.Once(ctx, client, holdfast.Intent[float64]{Key: key}, work)
	}
	never := func(*holdfast.Lease) (float64, error) { panic("the work ran again") }

	// A caller that goes away interrupts neither the work nor its record.
	request, cancel := context.WithCancel(ctx)
	defer cancel()
	_, err := once(request, "cancelled", func(lease *holdfast.Lease) (float64, error) {
		cancel()
		return 1, lease.Context().Err()
	})
	expect(t, err, nil)
	answer, err := once(ctx, "cancelled", never)
	expectText(t, fmt.Sprint(answer, err), "{1 true} <nil>")
	_, err = holdfast.Once(ctx, client, holdfast.Intent[string]{Key: "cancelled"}, func(*holdfast.Lease) (string, error) {
		panic("the work ran again")
	})
	expect(t, err, holdfast.ErrResultMissing)

	answer, err = once(ctx, "no JSON", func(*holdfast.Lease) (float64, error) { return math.NaN(), nil })
	expectText(t, fmt.Sprint(answer, err), "{NaN false} <nil>")
	_, err = once(ctx, "no JSON", never)
	expect(t, err, holdfast.ErrResultMissing)

	// That the inner work had no effect says nothing about the outer work.
	_, err = once(ctx, "outer", func(lease *holdfast.Lease) (float64, error) {
		_, err := once(lease.Context(), "inner", func(*holdfast.Lease) (float64, error) {
			return 0, fmt.Errorf("%w: no funds", holdfast.ErrNothingDone)
		})
		expect(t, err, holdfast.ErrNothingDone)
		return 0, fmt.Errorf("second step: %w", err)
	})
	expect(t, err, holdfast.ErrOutcomeUnknown)
	_, err = once(ctx, "outer", never)
	expect(t, err, holdfast.ErrOutcomeUnknown)

	// A nil *FinalError is not a nil error, and does not prove that the work had no effect.
	var unset *holdfast.FinalError
	_, err = once(ctx, "nil", func(*holdfast.Lease) (float64, error) { return 1, unset })
	expect(t, err, unset)
	_, err = once(ctx, "nil", never)
	expect(t, err, holdfast.ErrOutcomeUnknown)

	// A lookup that fails is no verdict.
	lookup := func(*holdfast.Lease) (float64, bool, error) { return 0, false, context.DeadlineExceeded }
	_, err = holdfast.Once(ctx, client, holdfast.Intent[float64]{Key: "outer", IfUnknown: lookup}, never)
	expect(t, err, context.DeadlineExceeded)

	// The outcome is recorded even if the client is closed under the work.
	_, err = once(ctx, "closed", func(*holdfast.Lease) (float64, error) { client.Close(); return 2, nil })
	expect(t, err, nil)
	client = connect(t, holdfast.Config{})
	answer, err = once(ctx, "closed", never)
	expectText(t, fmt.Sprint(answer, err), "{2 true} <nil>")
}
