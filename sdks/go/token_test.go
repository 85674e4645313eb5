package holdfast

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
)

// startRotated returns a client whose first loads of the token find a withdrawn one, and the count of its loads.
func startRotated(t *testing.T, staleLoads int32) (*fixture, *atomic.Int32) {
	guarded := func(body string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Authorization") == "Bearer current" {
				io.WriteString(w, body)
			} else {
				reply(401, failure("unauthenticated", "UNAUTHENTICATED", "holdfast"))(w, r)
			}
		}
	}
	const complete = `{"complete":true}`
	f := startInMemory(t, map[string]http.HandlerFunc{
		"Acquire": guarded(granted), "GetHolders": guarded("{}"),
		"Watch": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/connect+json")
			guarded("\x00\x00\x00\x00"+string(rune(len(complete)))+complete)(w, r)
		},
	})
	loads := new(atomic.Int32)
	f.transport.Token = func(context.Context) (string, error) {
		if loads.Add(1) <= staleLoads {
			return "withdrawn", nil
		}
		return "current", nil
	}
	return f, loads
}

func TestAWatchReportsARefusedTokenAlthoughEveryOtherTryFails(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var tries atomic.Int32
		f := startInMemory(t, map[string]http.HandlerFunc{"Watch": func(w http.ResponseWriter, r *http.Request) {
			if tries.Add(1)%2 == 0 {
				panic(http.ErrAbortHandler)
			}
			reply(401, failure("unauthenticated", "UNAUTHENTICATED", "holdfast"))(w, r)
		}})
		ctx, cancel := context.WithTimeout(t.Context(), resyncTimeout)
		defer cancel()
		if err := f.Watch(ctx, "a", func(NameState) error { return nil }); !isRefusedToken(err) || ctx.Err() != nil {
			t.Fatal(err)
		}
	})
}

func TestACallWhoseTokenIsRefusedReloadsItOnce(t *testing.T) {
	ctx := context.Background()
	for name, call := range map[string]func(*fixture) error{
		"Acquire": func(f *fixture) error {
			_, err := f.Acquire(ctx, Exclusive("a"))
			return err
		},
		"Holders": func(f *fixture) error {
			_, err := f.Holders(ctx, "a")
			return err
		},
		"Watch": func(f *fixture) error {
			if err := f.Watch(ctx, "a", func(NameState) error { return io.EOF }); err != io.EOF {
				return err
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				f, _ := startRotated(t, 1)
				expect(t, call(f), nil)

				f, loads := startRotated(t, 100)
				if err := call(f); !isRefusedToken(err) || loads.Load() != 2 {
					t.Fatalf("got %v after %d loads", err, loads.Load())
				}
			})
		})
	}
}
