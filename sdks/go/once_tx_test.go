package holdfast

// The rules that need a database are in test/e2e/sdks/transactional-once.test.ts.

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"
)

// lookedUp is a transaction of pgx in which every lookup has this answer, and every other statement succeeds.
type lookedUp string

func (lookedUp) Exec(context.Context, string, ...any) (int, error)   { return 0, nil }
func (lookedUp) Rollback(context.Context) error                      { panic("rolled back") }
func (l lookedUp) QueryRow(context.Context, string, ...any) lookedUp { return l }
func (l lookedUp) Scan(columns ...any) error {
	*columns[0].(*string) = string(l)
	return nil
}

type receipt struct{ ID int64 }

func unreachedWork() (receipt, error) { panic("the work ran") }

func TestOnceInTxSendsNothingWithoutATransaction(t *testing.T) {
	for _, tx := range []QueryTx{nil, (*sql.Tx)(nil), (*sql.DB)(nil), new(sql.DB), new(sql.Conn)} {
		_, err := OnceInTx(t.Context(), tx, "a", nil, unreachedWork)
		expect(t, err, ErrRefused)
	}
}

func TestOnceInTxReplaysOnlyAResultOfTheWorksType(t *testing.T) {
	done := lookedUp(`{"record":{"state":"done","result":"{\"id\":1234567890123456789}"}}`)
	answer, err := OnceInPgx(t.Context(), done, "a", nil, unreachedWork)
	if expect(t, err, nil); answer != (Answer[receipt]{receipt{1234567890123456789}, true}) {
		t.Fatal(answer)
	}
	_, err = OnceInPgx(t.Context(), done, "a", nil, func() (string, error) { panic("the work ran") })
	expect(t, err, ErrResultMissing)
}

func TestOnceInTxRefusesAResultThatNoReplayCouldRead(t *testing.T) {
	work := func() (interface{ String() string }, error) { return time.Second, nil }
	_, err := OnceInPgx(t.Context(), lookedUp(`{"isClaimed":true}`), "a", nil, work)
	expect(t, err, ErrRefused)
}

func TestTheNothingDoneOfOnceInTxSaysNothingAboutAnEnclosingOnce(t *testing.T) {
	work := func() (int, error) { return 0, ErrNothingDone }
	_, err := OnceInPgx(t.Context(), lookedUp(`{"isClaimed":true}`), "a", nil, work)
	if expect(t, err, ErrNothingDone); !errors.As(err, &nestedNothingDone{}) {
		t.Fatal(err)
	}
}

func TestOnceInTxWaitsTenSecondsOrUntilItsContextEnds(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		taken, started := lookedUp(`{"canWait":true}`), time.Now()
		_, err := OnceInPgx(t.Context(), taken, "a", nil, unreachedWork)
		if expect(t, err, ErrInProgress); time.Since(started).Truncate(time.Second) != 10*time.Second {
			t.Fatal(time.Since(started))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = OnceInPgx(ctx, taken, "a", nil, unreachedWork, TxWait(Forever))
		expect(t, err, ErrInProgress)
		expect(t, err, context.DeadlineExceeded)
	})
}
