package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"holdfast/internal/codec"
)

// The errors of Once. Test for them with errors.Is.
var (
	// ErrInProgress means that another attempt with the key is running. Retry with the same key.
	ErrInProgress = errors.New("in progress")
	// ErrKeyReused means that the key was first used with another fingerprint.
	ErrKeyReused = errors.New("key reused")
	// ErrOutcomeUnknown means that an attempt recorded no outcome, so its work may be done, partly done or not done.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrResultMissing means that the work is done, but its result was not kept or does not fit the result's type.
	ErrResultMissing = errors.New("result missing")
	// ErrNothingDone is for the work to return or wrap if it had no effect. The next attempt then runs, unless the
	// outcome of an earlier one is unknown.
	ErrNothingDone = errors.New("nothing done")
)

// FinalError is for the work of Once to return or wrap, to give every retry the same failure.
type FinalError struct {
	Message string
	// Data is optional JSON of at most 56 KiB. Anything else is not replayed.
	Data json.RawMessage
	// Replayed is set by Once if an earlier attempt has failed with this error.
	Replayed bool
}

func (e *FinalError) Error() string { return e.Message }

// Intent identifies work that must not run twice, and whose result has the type T.
type Intent[T any] struct {
	// Key is the idempotency key: any text that is not empty.
	Key string
	// Fingerprint identifies the request by its JSON, in any order of fields. Reusing the key with another fingerprint
	// fails with ErrKeyReused. Unexported fields are refused, because JSON would ignore them.
	Fingerprint any
	// IfUnknown is called if an earlier attempt recorded no outcome. It looks up whether that attempt did the work, and
	// with which result. If it reports that the work is not done, the work runs. Without it, Once fails with
	// ErrOutcomeUnknown until an operator settles the key.
	IfUnknown func(*Lease) (result T, isDone bool, err error)
	// Keep is how long the finished record is replayed, after which the key counts as new: at least a second, or
	// Forever for a key that names a business fact. It defaults to the server's --intents-keep.
	Keep time.Duration
}

// maxKeepMs is a thousand years, the longest period that a server accepts.
const maxKeepMs = 365_000 * 86_400_000

// Retry is an Intent.IfUnknown that always runs the work again. It suits work that is safe to repeat.
func Retry[T any](*Lease) (result T, isDone bool, err error) { return result, false, nil }

// Answer is the result of Once.
type Answer[T any] struct {
	// Result has been through JSON, so it equals every replay. A number in an interface value is a float64, or a
	// json.Number if a float64 would print other digits.
	Result T
	// Replayed is set if an earlier attempt has done the work.
	Replayed bool
}

// Once runs work one time per idempotency key, across the clients of all languages, and gives every retry the same
// result. The servers keep the result as JSON of at most 60 KiB.
//
// The work runs under the key's lease, to which the options apply. If the context ends before the work of a new key
// is called, the key stays free. The context cancels neither IfUnknown nor the work, because interrupted work leaves
// its outcome unknown. So does any error of the work, unless it matches ErrNothingDone or is a *FinalError.
func Once[T any](
	ctx context.Context, client *Client, intent Intent[T], work func(*Lease) (T, error), options ...Option,
) (Answer[T], error) {
	answer, err := once(ctx, client, intent, work, options)
	if errors.Is(err, ErrNothingDone) {
		err = nestedNothingDone{err}
	}
	return answer, err
}

// nestedNothingDone marks an ErrNothingDone that has left Once. It proves nothing about the work of an enclosing call.
type nestedNothingDone struct{ error }

func (e nestedNothingDone) Unwrap() error { return e.error }

func once[T any](
	ctx context.Context, c *Client, intent Intent[T], work func(*Lease) (T, error), options []Option,
) (none Answer[T], err error) {
	if work == nil {
		return none, newError(ErrRefused, "invalid work: give a function")
	}
	if intent.Keep != 0 && intent.Keep < time.Second {
		return none, newError(ErrRefused, "invalid Keep %v: give at least a second, or holdfast.Forever", intent.Keep)
	}
	call := onceCall[T]{intent: intent, work: work}
	if call.records, err = newRecords(c, intent.Key, intent.Fingerprint); err != nil {
		return none, err
	}
	if call.keepMs = intent.Keep.Milliseconds(); intent.Keep == Forever {
		call.keepMs = maxKeepMs
	}
	// If the key is too long for a lock name, the name is a hash and the lease's value carries the key.
	name, value := codec.LeaseNameOf(call.key)
	terms, err := termsOf(Exclusive(name), options)
	if err != nil {
		return none, err
	}
	stopping, err := c.beginWork(ctx)
	if err != nil {
		return none, err
	}
	defer c.endWork()
	// Replays need no lease, so they do not wait for each other.
	finding, cancel := until(ctx, stopping)
	started := time.Now()
	known, err := call.waiting(terms.wait).find(finding)
	if cancel(); err != nil && stopping.Err() != nil {
		return none, ErrClosed
	} else if err != nil {
		return none, err
	} else if known.isFinished() {
		return call.replay(known)
	}
	// The lookup and the lease share one wait.
	wait := terms.wait
	if used := time.Since(started).Truncate(100 * time.Millisecond); used >= wait {
		wait = 0
	} else if wait != Forever {
		wait -= used
	}
	lease, err := c.acquire(ctx, uncancelled{ctx}, Exclusive(name), forWork(options, Value(value), Wait(wait)))
	if errors.Is(err, ErrHeld) {
		return none, causedBy(err, ErrInProgress, "another attempt at %s is running", call.key)
	} else if err != nil {
		return none, err
	}
	// The error of Release is ignored: the key's record at the server decides the outcome, even if the lease is lost.
	defer lease.finish()
	return call.attempt(ctx, lease)
}

// uncancelled has the values of a context, but does not end with it.
type uncancelled struct{ context.Context }

func (uncancelled) Deadline() (time.Time, bool) { return time.Time{}, false }
func (uncancelled) Done() <-chan struct{}       { return nil }
func (uncancelled) Err() error                  { return nil }

type onceCall[T any] struct {
	records
	intent Intent[T]
	work   func(*Lease) (T, error)
	// hasCreated is set if this attempt has created the record. Otherwise that is the only trace of an earlier attempt.
	hasCreated bool
}

// attempt does the work unless the record forbids it.
func (o onceCall[T]) attempt(caller context.Context, lease *Lease) (none Answer[T], _ error) {
	ctx := uncancelled{caller}
	// known is the key's record at the server. stateNew means that this attempt may do the work.
	known, err := o.beginOrWithdraw(caller, lease)
	o.hasCreated = known.State == stateNew
	if err == nil && known.State == stateUnknown && o.intent.IfUnknown != nil {
		result, isDone, lookupErr := o.intent.IfUnknown(lease)
		if lookupErr != nil {
			return none, lookupErr
		}
		// With true, this attempt takes over the record of the attempt whose outcome is unknown.
		if known, err = o.begin(ctx, lease, true); err == nil && known.State == stateNew && isDone {
			return o.finish(ctx, lease, Answer[T]{result, true})
		} else if err == nil && known.State == stateNew {
			err = lease.Err()
		}
	}
	switch {
	case err != nil:
		return none, err
	case known.isFinished():
		return o.replay(known)
	case known.State == stateUnknown:
		return none, newError(ErrOutcomeUnknown, "an attempt at %s, first begun at %s, recorded no outcome; "+
			"check whether its work was done and settle the key, or set IfUnknown", o.key, known.BegunAt)
	case known.State != stateNew:
		return none, newError(ErrInProgress, "a later attempt at %s has taken over", o.key)
	}
	result, err := o.work(lease)
	if err != nil {
		return o.handleFailure(ctx, lease, err)
	}
	return o.finish(ctx, lease, Answer[T]{Result: result})
}

// beginOrWithdraw records that this attempt has begun, and deletes that record again if the work will not be called.
// It never takes over an earlier attempt's record, so it cannot erase the trace of work that may have been done.
func (o onceCall[T]) beginOrWithdraw(caller context.Context, lease *Lease) (record, error) {
	known, err := o.beginAfresh(uncancelled{caller}, lease, nil)
	if err == nil && known.State == stateNew {
		// The process may have stalled since the grant.
		if err = lease.Err(); err == nil {
			err = caller.Err()
		}
	}
	if err != nil && !errors.Is(err, ErrKeyReused) {
		o.withdraw(uncancelled{caller}, lease)
	}
	return known, err
}

func (o onceCall[T]) handleFailure(ctx context.Context, lease *Lease, failure error) (none Answer[T], _ error) {
	final, _ := errors.AsType[*FinalError](failure)
	switch {
	// Given nil, fail deletes the record and so lets the work run again. A nil *FinalError must not cause that.
	case final != nil:
		if isRecorded, err := o.fail(ctx, lease, final); err != nil {
			return none, causedBy(err, ErrOutcomeUnknown, "the failure of %s could not be recorded", o.key)
		} else if !isRecorded {
			return o.replayWinner(ctx)
		}
	case errors.As(failure, &nestedNothingDone{}):
		return none, newError(ErrOutcomeUnknown, "a nested Once failed, so %s may be partly done (%v)", o.key, failure)
	case errors.Is(failure, ErrNothingDone) && o.hasCreated:
		// If the record stays, the next attempt finds an unknown outcome, which is safe.
		o.fail(ctx, lease, nil)
	}
	return none, failure
}

// finish records that the work is done, even if its result cannot be kept.
func (o onceCall[T]) finish(ctx context.Context, lease *Lease, answer Answer[T]) (Answer[T], error) {
	text, problem := codec.EncodeResult(answer.Result)
	if stored := new(T); problem == nil && codec.DecodeResult(text, stored) == nil {
		answer.Result = *stored
	}
	if isRecorded, err := o.complete(ctx, lease, text, problem); err != nil {
		return Answer[T]{}, causedBy(err, ErrOutcomeUnknown, "the work of %s is done but could not be recorded", o.key)
	} else if !isRecorded {
		return o.replayWinner(ctx)
	}
	return answer, nil
}

// replayWinner answers with the outcome of the attempt that overtook this one.
func (o onceCall[T]) replayWinner(ctx context.Context) (none Answer[T], _ error) {
	known, err := o.find(ctx)
	if err != nil {
		return none, err
	} else if !known.isFinished() {
		return none, newError(ErrOutcomeUnknown, "the record of %s was taken over or deleted meanwhile", o.key)
	}
	return o.replay(known)
}

func (o onceCall[T]) replay(known record) (none Answer[T], _ error) {
	if known.State == stateFailed {
		final := &FinalError{Message: known.Failure.Message, Replayed: true}
		if known.Failure.JSON != "" {
			final.Data = json.RawMessage(known.Failure.JSON)
		}
		return none, final
	}
	if missing := known.Result.Missing; missing != nil {
		return none, newError(ErrResultMissing, "%s is done, but its result was not kept: %s", o.key, *missing)
	}
	answer := Answer[T]{Replayed: true}
	if text := known.Result.JSON; text != "" {
		if err := codec.DecodeResult([]byte(text), &answer.Result); err != nil {
			return none, causedBy(err, ErrResultMissing, "%s is done, but its result has another type", o.key)
		}
	}
	return answer, nil
}
