package codec

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestANumberChangesItsTypeOnlyIfItsFloatPrintsOtherDigits(t *testing.T) {
	for text, want := range map[string]any{
		"7": 7.0, "-0.10": -0.1, "1E22": 1e22, "0e5": 0.0, "9007199254740992": float64(1 << 53),
		"1152921504606847000": float64(1 << 60), "1152921504606846976": nil, "9007199254740993": nil,
		"-1234567890123456789": nil, "0.12345678901234567891": nil, "1e400": nil, "1e-400": nil,
	} {
		if want == nil {
			want = json.Number(text)
		}
		var got []any
		expectSuccess(t, DecodeResult([]byte("["+text+",1234567890123456789]"), &got))
		if got[0] != want {
			t.Errorf("%s became %#v", text, got[0])
		}
	}
}

func TestOtherNumbersStayFloatsAtAnyDepth(t *testing.T) {
	type inner struct{ Value any }
	type result struct {
		inner
		ID     int64
		Number json.Number
		ByName map[string]inner
		Next   *inner
	}
	var got result
	text := `{"Value":1,"ID":9007199254740993,"Number":2,"ByName":{"a":{"Value":[3]}},"Next":{"Value":{"b":4}}}`
	expectSuccess(t, DecodeResult([]byte(text), &got))
	want := result{inner{1.0}, 1<<53 + 1, "2", map[string]inner{"a": {[]any{3.0}}}, &inner{map[string]any{"b": 4.0}}}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %#v", got)
	}
}

func TestAFloatFieldDoesNotRoundAnID(t *testing.T) {
	var got struct{ ID float64 }
	if DecodeResult([]byte(`{"ID":9007199254740993}`), &got) == nil {
		t.Fatal("rounded to", got.ID)
	}
	expectSuccess(t, DecodeResult([]byte(`{"ID":9007199254740992,"Ignored":9007199254740993}`), &got))
}
