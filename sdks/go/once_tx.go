package holdfast

// This file has the calls that keep a key's record in the caller's transaction, and adapts the database libraries.

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"reflect"
	"time"
)

// TxOption sets an option of OnceInTx or OnceInPgx.
type TxOption func(*txTerms)

type txTerms struct {
	namespace  string
	wait, keep time.Duration
}

// TxNamespace sets the namespace of the key. It defaults to "default". All callers that share keys need the same one.
func TxNamespace(name string) TxOption { return func(t *txTerms) { t.namespace = name } }

// TxWait sets how long to wait while another transaction has the key. It defaults to 10 seconds; 0 tries once.
func TxWait(d time.Duration) TxOption { return func(t *txTerms) { t.wait = d } }

// TxKeep sets how long a record is replayed, after which its key counts as new: at least a minute, or Forever for a
// key that names a business fact. It defaults to 7 days.
func TxKeep(d time.Duration) TxOption { return func(t *txTerms) { t.keep = d } }

// QueryTx is an open PostgreSQL transaction that can read rows: a *sql.Tx, or tx.Statement.ConnPool in GORM.
type QueryTx interface {
	Tx
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// PgxTx has the methods of a pgx.Tx that OnceInPgx needs. A pool or a connection has no Rollback.
type PgxTx[Tag any, Row interface{ Scan(...any) error }] interface {
	Exec(ctx context.Context, query string, args ...any) (Tag, error)
	QueryRow(ctx context.Context, query string, args ...any) Row
	Rollback(ctx context.Context) error
}

// OnceInTx runs work and records its result in your PostgreSQL transaction, or replays the key's result. The record
// commits with the work or not at all, so after a crash the next attempt simply runs. This needs no Holdfast server.
// The database needs the schema holdfast_once.
//
// The work must write only in tx, must not end it, and must return the errors of its statements. Its result is kept
// as JSON of at most 64 KiB. Errors are not recorded, so return a refusal as a result. The answer holds only once you
// have committed. If the work fails or panics, tx cannot commit until you roll back, at least to a savepoint from
// before the call. If the work leaves rows open, the call rolls tx back.
//
// The fingerprint describes the request, as in Intent. Another one for the same key fails with ErrKeyReused. If
// another transaction still has the key after the wait, the error matches ErrInProgress. Above read committed, the
// call does not wait.
func OnceInTx[T any](
	ctx context.Context, tx QueryTx, key string, fingerprint any, work func() (T, error), options ...TxOption,
) (Answer[T], error) {
	// A pool could send the work and its record on different connections.
	open, isTx := tx.(driver.Tx)
	if !isTx || !hasBegun(tx) {
		return Answer[T]{}, errNoTransaction()
	}
	tx = withoutStatementCache(tx)
	query := func(ctx context.Context, statement string, args ...any) (text string, err error) {
		rows, err := tx.QueryContext(ctx, statement, args...)
		if err != nil {
			return "", err
		}
		defer rows.Close()
		for err == nil && rows.Next() {
			err = rows.Scan(&text)
		}
		if err != nil {
			return "", err
		}
		return text, rows.Err()
	}
	rollBack := func(context.Context) error { return open.Rollback() }
	return onceIn(ctx, transaction{tx, query, rollBack}, key, fingerprint, work, options)
}

// OnceInPgx is OnceInTx for a pgx.Tx.
func OnceInPgx[T, Tag any, Row interface{ Scan(...any) error }](
	ctx context.Context, tx PgxTx[Tag, Row], key string, fingerprint any, work func() (T, error), options ...TxOption,
) (Answer[T], error) {
	if tx == nil {
		return Answer[T]{}, errNoTransaction()
	}
	query := func(ctx context.Context, statement string, args ...any) (text string, err error) {
		err = tx.QueryRow(ctx, statement, args...).Scan(&text)
		return text, err
	}
	return onceIn(ctx, transaction{Pgx(tx.Exec), query, tx.Rollback}, key, fingerprint, work, options)
}

// transaction is the caller's transaction in any library.
type transaction struct {
	Tx
	// queryText runs a statement that returns one row with one column.
	queryText func(ctx context.Context, statement string, args ...any) (string, error)
	rollBack  func(ctx context.Context) error
}

// withoutStatementCache returns the transaction inside GORM's wrapper for PrepareStmt. That wrapper prepares each
// statement again in every transaction, and gives the error of one transaction to others that wait for the statement.
func withoutStatementCache(tx QueryTx) QueryTx {
	if keepsStatements(tx) {
		if inner := reflect.ValueOf(tx).Elem().FieldByName("Tx"); inner.IsValid() {
			if plain, ok := reflect.TypeAssert[QueryTx](inner); ok {
				return withoutStatementCache(plain)
			}
		}
	}
	return tx
}

func errNoTransaction() error {
	return newError(ErrRefused, "no transaction: give an open transaction, not a pool or a connection, "+
		"so that the record commits with the work; check the error of Begin")
}
