package codec

import (
	"encoding/json"
	"math"
	"testing"
	"time"
)

func expectSuccess(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type account struct{ ID int }

func TestAFingerprintDependsOnlyOnTheJSON(t *testing.T) {
	type request struct {
		account
		At     time.Time `json:"at"`
		Cents  float64   `json:"cents"`
		ignore int       `json:"-"`
	}
	want, err := FingerprintOf(json.RawMessage(`{"cents": 5.0, "at": "1970-01-01T00:00:00Z", "ID": 7}`))
	expectSuccess(t, err)
	if got, err := FingerprintOf(&request{account{7}, time.Unix(0, 0).UTC(), 5, 1}); got != want {
		t.Fatal(got, want, err)
	}
	one, _ := FingerprintOf(uint64(1 << 60))
	if other, _ := FingerprintOf(uint64(1<<60 + 1)); one == other {
		t.Fatal("two ids share a fingerprint")
	}
}

func TestAFingerprintThatJSONWouldBlurIsRefused(t *testing.T) {
	type private struct{ cents int }
	cycle := map[string]any{}
	cycle["self"] = cycle
	for _, request := range []any{
		private{5}, []any{&private{5}}, map[string]private{"a": {5}}, "\xff", map[string]int{"\xff": 1}, math.NaN(), cycle,
	} {
		if fingerprint, err := FingerprintOf(request); err == nil {
			t.Error(fingerprint)
		}
	}
}
