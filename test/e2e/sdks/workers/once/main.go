// Runs the transactions that ../../once-callers.ts describes, each in a goroutine, with a real driver or ORM.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"holdfast"
)

type step []json.RawMessage

type request struct {
	ID         int
	Stack      string
	Steps      []step
	Autocommit bool
}

type call struct {
	Key                 string
	Fingerprint, Result any
	Work                []step
	IsInvalid           bool
	Namespace           *string
	Wait, Keep          *float64
}

// scope is what the steps of a transaction, or of an attempt in it, share.
type scope struct {
	ctx    context.Context
	cancel context.CancelFunc
	// closers close the rows that the steps have left open.
	closers []func()
}

type runner struct {
	id      int
	answers []map[string]any
	caught  []string
}

var (
	output sync.Mutex
	gates  sync.Map
)

func main() {
	stacks := openStacks(os.Args[1], os.Getenv("IS_POOLED") != "")
	for input := json.NewDecoder(os.Stdin); ; {
		var next request
		if err := input.Decode(&next); err == io.EOF {
			return
		} else if err != nil {
			panic(err)
		}
		if next.Steps != nil {
			go serve(stacks[next.Stack], next)
		} else if gate, ok := gates.LoadAndDelete(next.ID); ok {
			close(gate.(chan struct{}))
		}
	}
}

func serve(inTransaction stack, next request) {
	r := &runner{id: next.ID, answers: []map[string]any{}, caught: []string{}}
	err := inTransaction(next.Autocommit, func(tx transaction) error { return r.runInScope(tx, next.Steps) })
	outcome := map[string]any{"id": r.id, "answers": r.answers, "caught": r.caught}
	if err != nil {
		outcome["error"] = describe(err)
	}
	reply(outcome)
}

// runInScope gives the steps a context of their own, recovers from their panic, and closes their rows.
func (r *runner) runInScope(tx transaction, steps []step) (err error) {
	s := &scope{}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v", value)
		}
		for _, closeRows := range s.closers {
			closeRows()
		}
	}()
	return r.run(s, tx, steps)
}

func (r *runner) run(s *scope, tx transaction, steps []step) error {
	for _, each := range steps {
		if err := r.runStep(s, tx, each); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) runStep(s *scope, tx transaction, words step) (err error) {
	switch name := parse[string](words[0]); name {
	case "once":
		return r.once(s, tx, parse[call](words[1]))
	case "pay":
		return tx.pay(s.ctx, parse[string](words[1]))
	case "sql":
		_, err = tx.guarded().ExecContext(s.ctx, parse[string](words[1]))
	case "fence":
		protected := holdfast.Protected{Locks: []string{parse[string](words[2])}}
		return holdfast.FenceSequencer(s.ctx, tx.guarded(), parse[string](words[1]), protected)
	case "attempt":
		if err := r.runInScope(tx, parse[[]step](words[1])); err != nil {
			r.caught = append(r.caught, describe(err))
		}
	case "ignore":
		_ = r.run(s, tx, parse[[]step](words[1]))
	case "savepoint":
		return tx.nest(s.ctx, func(inner transaction) error { return r.run(s, inner, parse[[]step](words[1])) })
	case "fail":
		return errors.New("the work failed")
	case "cancel":
		panic("the work panicked")
	case "refuse":
		return &holdfast.FinalError{Message: "no funds"}
	case "commit":
		return tx.commit(s.ctx)
	case "rollback":
		// Like a driver of Python or Java, this continues in a new transaction.
		_, err = tx.guarded().ExecContext(s.ctx, "rollback and chain")
	case "abort":
		return tx.rollback(s.ctx)
	case "expire":
		if seconds := parse[float64](words[1]); seconds > 0 {
			time.AfterFunc(duration(seconds), s.cancel)
		} else {
			s.cancel()
		}
	case "openRows":
		closeRows, err := tx.openRows(s.ctx, "select generate_series(1, 3)")
		if err != nil {
			return err
		}
		s.closers = append(s.closers, closeRows)
	case "pause":
		gate := make(chan struct{})
		gates.Store(r.id, gate)
		reply(map[string]any{"id": r.id, "isPaused": true})
		<-gate
	case "clear":
	default:
		panic("unknown step: " + name)
	}
	return err
}

func (r *runner) once(s *scope, tx transaction, c call) error {
	var options []holdfast.TxOption
	if c.Namespace != nil {
		options = append(options, holdfast.TxNamespace(*c.Namespace))
	}
	if c.Wait != nil {
		options = append(options, holdfast.TxWait(duration(*c.Wait)))
	}
	if c.Keep != nil && *c.Keep > holdfast.Forever.Seconds() {
		options = append(options, holdfast.TxKeep(holdfast.Forever))
	} else if c.Keep != nil {
		options = append(options, holdfast.TxKeep(duration(*c.Keep)))
	}
	if c.IsInvalid {
		// JSON would silently drop this field.
		c.Result = struct{ isDeclined bool }{true}
	}
	work := func() (any, error) { return c.Result, r.run(s, tx, c.Work) }
	answer, err := tx.once(s.ctx, c.Key, c.Fingerprint, work, options)
	if err == nil {
		r.answers = append(r.answers, map[string]any{"result": answer.Result, "replayed": answer.Replayed})
	}
	return err
}

// describe begins with the name that the error has in the other languages.
func describe(err error) string {
	if _, ok := errors.AsType[*holdfast.FinalError](err); ok {
		return "FinalError: " + err.Error()
	}
	for name, kind := range map[string]error{
		"InProgress": holdfast.ErrInProgress, "KeyReused": holdfast.ErrKeyReused, "LeaseLost": holdfast.ErrLost,
		"OutcomeUnknown": holdfast.ErrOutcomeUnknown, "ResultMissing": holdfast.ErrResultMissing,
	} {
		if errors.Is(err, kind) {
			return name + ": " + err.Error()
		}
	}
	return err.Error()
}

func duration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

func parse[T any](text json.RawMessage) (value T) {
	if err := json.Unmarshal(text, &value); err != nil {
		panic(err)
	}
	return value
}

func reply(message map[string]any) {
	output.Lock()
	defer output.Unlock()
	fmt.Println(string(must(json.Marshal(message))))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
