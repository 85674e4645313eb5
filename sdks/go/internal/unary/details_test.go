package unary

import (
	"encoding/base64"
	"testing"
	"time"
)

func TestErrorDetailsAreReadFromTheirEncodedValues(t *testing.T) {
	if err := errorOf("server", 409, []byte(heldBody)); err.Kind != ErrHeld {
		t.Fatal(err)
	}
	if _, _, delay := readDetails([]detail{{"google.rpc.RetryInfo", "CggIARCAyrXuAQ=="}}); delay != 1500*time.Millisecond {
		t.Fatal(delay)
	}
	for _, malformed := range []string{"!", "Cg", "CgVI", "Cv///////////wE", "Cw"} {
		if reason, _, _ := readDetails([]detail{{"google.rpc.ErrorInfo", malformed}}); reason != "" {
			t.Fatal(malformed, reason)
		}
	}
}

func TestWhetherAHolderWasSeenIsReadFromTheMetadata(t *testing.T) {
	entry := func(key, value string) Protobuf {
		return Protobuf{}.WithBytes(1, []byte(key)).WithBytes(2, []byte(value))
	}
	info := Protobuf{}.WithBytes(1, []byte("HELD")).WithBytes(2, []byte("holdfast")).
		WithBytes(3, entry("holder", "unknown")).WithBytes(3, entry("field", "names"))
	details := []detail{{"google.rpc.ErrorInfo", base64.RawStdEncoding.EncodeToString(info)}}
	if _, holder, _ := readDetails(details); holder != "unknown" {
		t.Fatal(holder)
	}
}
