package holdfast

// A call in the caller's transaction looks the key up and claims it, raises a barrier, runs the work, seals the record
// and removes the barrier. The claim only avoids wasted work: the seal decides which attempt commits. The barrier keeps
// work without a seal from committing, whatever the caller ignores or recovers. Python and Java take the same steps.

import (
	"context"
	"crypto/sha256"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"uuid"

	"holdfast/internal/codec"
)

const (
	firstPoll, maxPoll = 5 * time.Millisecond, 200 * time.Millisecond
	maxTxResultBytes   = 64 << 10
	// TypeScript records completionMissing for work that broke requireCompletion.
	completionMissing = "outcome unknown: the work returned without a completion, and may have committed"
)

// lookUpStatement claims a key that has no record, or that of an unfinished transactional attempt. A claim also sets
// the limits that end a frozen caller, unless the transaction has its own. The odd millisecond tells these limits on
// pauses from those of Fence or the application. The function claim sets such a limit too, so it is read beforehand.
// The seal checks the mark, which ends with the transaction.
const lookUpStatement = `select json_build_object(
  'record', record,
  'mark', set_config('holdfast.guard', 'on', true),
  'canWait', current_setting('transaction_isolation') in ('read committed', 'read uncommitted'),
  'barriers', (select count(*) from pg_cursors where starts_with(name, 'holdfast ')),
  'isAbandoned', record ->> 'expires_at' is null
    and (record ->> 'begun_at')::timestamptz < clock_timestamp() - interval '10 minutes',
  'isClaimed', case when record ->> 'state' <> 'begun' or (record is not null and record ->> 'expires_at' is null)
    then false when holdfast_once.claim($1::text, $2::text) then (
      select count(set_config(name, value, true)) >= 0 from (values
        ('statement_timeout', '30s', current_setting('statement_timeout') = '0'),
        ('tcp_user_timeout', '30s', current_setting('tcp_user_timeout') = '0'),
        ('idle_in_transaction_session_timeout', '30001ms', pause in ('0', '600001ms'))
      ) limits (name, value, is_ours) where is_ours
    ) end
)::text from (
  select current_setting('idle_in_transaction_session_timeout') as pause,
    holdfast_once.find(json_build_array(json_build_object('namespace', $1::text, 'key', $2::text))) -> 0 as record
  offset 0
) found`

// A commit runs the query of each open cursor WITH HOLD, and that of barrierStatement fails. A rollback removes the
// cursor. Names are numbered, because each random one would take an entry in pg_stat_statements.
const barrierStatement = `declare "holdfast %v" no scroll cursor with hold for select ` +
	`current_setting('holdfast - the work of once has not finished, so this transaction cannot commit')`

const sealStatement = "select holdfast_once.seal($1::text::json, make_interval(secs => $2::text::float8), false)"

// allowPause raises the limit on a pause after the work, because a handler may report the answer before it commits.
const allowPause = `, case current_setting('idle_in_transaction_session_timeout')
  when '30001ms' then set_config('idle_in_transaction_session_timeout', '600001ms', true) end`

// lookup is the answer to lookUpStatement.
type lookup struct {
	Record *struct {
		State, Fingerprint, Result string
		Message                    *string
	}
	CanWait, IsAbandoned, IsClaimed bool
	// Barriers counts those of enclosing and failed calls, and so numbers the next one.
	Barriers int
}

// txCall is one call of OnceInTx or OnceInPgx, from the first lookup to the answer.
type txCall[T any] struct {
	txTerms
	records
	tx   transaction
	work func() (T, error)
}

func onceIn[T any](
	ctx context.Context, tx transaction, key string, fingerprint any, work func() (T, error), options []TxOption,
) (none Answer[T], err error) {
	call := txCall[T]{txTerms: txTerms{"default", 10 * time.Second, 7 * 24 * time.Hour}, tx: tx, work: work}
	for _, option := range options {
		option(&call.txTerms)
	}
	if stored, err := codec.StoredKey(call.namespace); err != nil || stored != call.namespace {
		return none, newError(ErrRefused, "invalid namespace: give 1 to 256 bytes of text without control characters")
	} else if call.wait < 0 {
		return none, newError(ErrRefused, "invalid wait %v: give 0 or more", call.wait)
	} else if call.keep < time.Minute {
		return none, newError(ErrRefused, "invalid keep %v: give at least a minute, or holdfast.Forever", call.keep)
	} else if work == nil {
		return none, newError(ErrRefused, "invalid work: give a function")
	}
	if call.records, err = newRecords(nil, key, fingerprint); err != nil {
		return none, err
	}
	return call.poll(ctx)
}

// poll looks the key up until it can replay the record or has claimed the key.
func (c txCall[T]) poll(ctx context.Context) (none Answer[T], _ error) {
	started := time.Now()
	for pause := firstPoll; ; pause = min(2*pause, maxPoll) {
		found, err := c.lookUp(ctx)
		switch known := found.Record; {
		case err != nil:
			return none, err
		case known != nil && !c.matches(known.Fingerprint):
			return none, newError(ErrKeyReused, "%s was first used with another fingerprint", c.key)
		case known != nil && known.State != "begun":
			return c.replay(known.State, known.Result, known.Message)
		case found.IsAbandoned:
			return none, c.errUnknown()
		case found.IsClaimed:
			// The seal replaces an unfinished record only with that record's fingerprint.
			if known != nil {
				c.fingerprint = known.Fingerprint
			}
			return c.attempt(ctx, found.Barriers)
		// Above read committed, this transaction would never see the other one's record.
		case !found.CanWait || time.Since(started) >= c.wait:
			return none, c.errInProgress()
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return none, causedBy(ctx.Err(), ErrInProgress, "another attempt has %s", c.key)
		}
	}
}

func (c txCall[T]) lookUp(ctx context.Context) (found lookup, _ error) {
	text, err := c.tx.queryText(ctx, lookUpStatement, c.namespace, c.key)
	// A schema, a function or a table does not exist.
	if state := sqlState(err); state == "3F000" || state == "42883" || state == "42P01" {
		return found, causedBy(err, ErrRefused, "records schema missing or outdated: migrate with records-schema.sql")
	} else if err != nil {
		return found, explainBusy(err)
	}
	err = json.Unmarshal([]byte(text), &found)
	return found, err
}

// replay answers from a finished record as Once does. Only TypeScript writes failures and missing results.
func (c txCall[T]) replay(state, result string, message *string) (Answer[T], error) {
	known := record{State: stateDone}
	known.Result.JSON, known.Result.Missing = result, message
	if state == "failed" {
		known.State, known.Failure.JSON = stateFailed, result
		if message != nil {
			known.Failure.Message = *message
		}
	}
	if known.Failure.Message == completionMissing {
		return Answer[T]{}, c.errUnknown()
	}
	return onceCall[T]{records: c.records}.replay(known)
}

// attempt runs the work behind a barrier, which it removes only after the seal.
func (c txCall[T]) attempt(ctx context.Context, barrier int) (none Answer[T], err error) {
	// In autocommit, the barrier stops the commit of its own statement.
	if _, err := c.tx.ExecContext(ctx, fmt.Sprintf(barrierStatement, barrier)); sqlState(err) == "42704" {
		return none, errNoTransaction()
	} else if err != nil {
		return none, err
	}
	isSealed := false
	defer func() {
		if !isSealed {
			// The work may have rolled the barrier back, and written again.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), refusalWait)
			defer cancel()
			_, err := c.tx.ExecContext(ctx, fmt.Sprintf(barrierStatement, fmt.Sprint(barrier, " failed")))
			// Only an error from PostgreSQL fails the transaction. While rows are open, the statement is not even sent.
			if err != nil && sqlState(err) == "" {
				_ = c.tx.rollBack(ctx)
			}
		}
	}()
	result, err := c.work()
	if final, _ := errors.AsType[*FinalError](err); final != nil && !final.Replayed {
		return none, newError(ErrRefused, "FinalError not recorded: a rollback would erase it; "+
			"return the refusal as a result (%v)", err)
	} else if errors.Is(err, ErrNothingDone) {
		return none, nestedNothingDone{err}
	} else if err != nil {
		return none, err
	}
	var answer Answer[T]
	text, err := codec.EncodeWholeResult(result, maxTxResultBytes)
	if err == nil {
		err = codec.DecodeResult(text, &answer.Result)
	}
	if err != nil {
		return none, causedBy(err, ErrRefused, "invalid result: the work must return what JSON can keep, such as an id")
	}
	if err := c.seal(ctx, string(text), barrier); err != nil {
		return none, err
	}
	isSealed = true
	return answer, nil
}

// seal writes the record, and removes the barrier.
func (c txCall[T]) seal(ctx context.Context, result string, barrier int) error {
	statement := sealStatement
	// The work of an enclosing call keeps the short limit.
	if barrier == 0 {
		statement += allowPause
	}
	// One new key in 256 deletes expired records, which outpaces the inserts.
	if sha256.Sum256([]byte(c.key))[0] == 0 {
		statement += ", holdfast_once.purge(1000)"
	}
	row, _ := json.Marshal(map[string]string{
		"namespace": c.namespace, "key": c.key, "attempt": uuid.New().String(), "fingerprint": c.fingerprint,
		"state": "done", "result": result,
	})
	_, err := c.tx.ExecContext(ctx, statement, string(row), fmt.Sprint(c.keep.Seconds()))
	if err == nil {
		_, err = c.tx.ExecContext(ctx, fmt.Sprintf(`close "holdfast %d"`, barrier))
	}
	switch sqlState(err) {
	case "HF001":
		return c.errInProgress()
	// The transaction's mark or the barrier is gone.
	case "HF002", "34000":
		return causedBy(err, ErrRefused, "transaction ended: the work of once must not commit or roll back")
	}
	return explainBusy(err)
}

func (c txCall[T]) errInProgress() error {
	return newError(ErrInProgress, "another attempt has %s; retry in a new transaction", c.key)
}

func (c txCall[T]) errUnknown() error {
	return newError(ErrOutcomeUnknown, "TypeScript's client.once began %s and recorded no outcome", c.key)
}

// explainBusy names open rows as a cause, because pgx reports them through database/sql as a bad connection.
func explainBusy(err error) error {
	if err != nil && (errors.Is(err, driver.ErrBadConn) || strings.Contains(err.Error(), "conn busy")) {
		return fmt.Errorf("connection lost or busy: close the transaction's rows before once and in its work: %w", err)
	}
	return err
}
