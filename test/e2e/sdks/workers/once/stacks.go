package main

import (
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"holdfast"
)

const insertPayment = "insert into payments (key) values ($1)"

// A stack runs a function in a transaction, and commits unless the function fails.
type stack func(autocommit bool, body func(transaction) error) error

type (
	work   = func() (any, error)
	answer = holdfast.Answer[any]
)

// transaction does each step as a user of its library would.
type transaction interface {
	once(ctx context.Context, key string, fingerprint any, do work, options []holdfast.TxOption) (answer, error)
	pay(ctx context.Context, key string) error
	guarded() holdfast.Tx
	nest(ctx context.Context, body func(transaction) error) error
	openRows(ctx context.Context, query string) (closeRows func(), err error)
	commit(ctx context.Context) error
	rollback(ctx context.Context) error
}

// openStacks returns the stacks by name. They connect on first use.
func openStacks(url string, isPooled bool) map[string]stack {
	url += "?sslmode=disable"
	inMode := func(mode string) string { return url + "&default_query_exec_mode=" + mode }
	usual := url
	// Older versions of PgBouncer cannot keep a prepared statement.
	if isPooled {
		usual = inMode("exec")
	}
	return map[string]stack{
		"Sql":              withSQL("pgx", usual),
		"Pq":               withSQL("postgres", url),
		"Pgx":              withPgx(usual),
		"PgxCacheDescribe": withPgx(inMode("cache_describe")),
		"PgxDescribeExec":  withPgx(inMode("describe_exec")),
		"PgxExec":          withPgx(inMode("exec")),
		"PgxSimple":        withPgx(inMode("simple_protocol")),
		"Gorm":             withGORM(usual, false),
		"GormPrepared":     withGORM(usual, true),
	}
}

// sqlTx is a *sql.Tx, or in autocommit a *sql.DB.
type sqlTx struct{ holdfast.QueryTx }

func withSQL(driver, url string) stack {
	db := must(sql.Open(driver, url))
	return func(autocommit bool, body func(transaction) error) error {
		if autocommit {
			return body(sqlTx{db})
		}
		tx, err := db.Begin()
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := body(sqlTx{tx}); err != nil {
			return err
		}
		return tx.Commit()
	}
}

func (t sqlTx) once(ctx context.Context, key string, request any, do work, options []holdfast.TxOption) (answer, error) {
	return holdfast.OnceInTx(ctx, t.QueryTx, key, request, do, options...)
}

func (t sqlTx) pay(ctx context.Context, key string) error {
	_, err := t.ExecContext(ctx, insertPayment, key)
	return err
}

func (t sqlTx) nest(ctx context.Context, body func(transaction) error) error {
	_, err := t.ExecContext(ctx, "savepoint step")
	if err == nil {
		if err = body(t); err != nil {
			_, failure := t.ExecContext(ctx, "rollback to step")
			return errors.Join(err, failure)
		}
	}
	return err
}

func (t sqlTx) openRows(ctx context.Context, query string) (func(), error) {
	rows, err := t.QueryContext(ctx, query)
	return func() { rows.Close() }, err
}

func (t sqlTx) guarded() holdfast.Tx           { return t.QueryTx }
func (t sqlTx) commit(context.Context) error   { return t.QueryTx.(gorm.TxCommitter).Commit() }
func (t sqlTx) rollback(context.Context) error { return t.QueryTx.(gorm.TxCommitter).Rollback() }

type gormTx struct {
	sqlTx
	db *gorm.DB
}

type payment struct{ Key string }

func gormTxOf(db *gorm.DB) gormTx { return gormTx{sqlTx{db.Statement.ConnPool}, db} }

func withGORM(url string, prepares bool) stack {
	config := &gorm.Config{PrepareStmt: prepares, Logger: logger.Discard, DisableAutomaticPing: true}
	db := must(gorm.Open(postgres.Open(url), config))
	return func(autocommit bool, body func(transaction) error) error {
		if autocommit {
			return body(gormTxOf(db))
		}
		return gormTxOf(db).nest(context.Background(), body)
	}
}

func (t gormTx) pay(ctx context.Context, key string) error {
	return t.db.WithContext(ctx).Create(&payment{key}).Error
}

func (t gormTx) nest(ctx context.Context, body func(transaction) error) error {
	return t.db.WithContext(ctx).Transaction(func(tx *gorm.DB) error { return body(gormTxOf(tx)) })
}

type pgxTx struct{ pgx.Tx }

func withPgx(url string) stack {
	ctx := context.Background()
	pool := must(pgxpool.New(ctx, url+"&pool_max_conns=8"))
	return func(autocommit bool, body func(transaction) error) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			// A pool in place of the transaction would not compile.
			if autocommit {
				must(tx.Exec(ctx, "commit"))
			}
			return body(pgxTx{tx})
		})
	}
}

func (t pgxTx) once(ctx context.Context, key string, request any, do work, options []holdfast.TxOption) (answer, error) {
	return holdfast.OnceInPgx(ctx, t.Tx, key, request, do, options...)
}

func (t pgxTx) pay(ctx context.Context, key string) error {
	_, err := t.Exec(ctx, insertPayment, key)
	return err
}

func (t pgxTx) nest(ctx context.Context, body func(transaction) error) error {
	return pgx.BeginFunc(ctx, t.Tx, func(tx pgx.Tx) error { return body(pgxTx{tx}) })
}

func (t pgxTx) openRows(ctx context.Context, query string) (func(), error) {
	rows, err := t.Query(ctx, query)
	return rows.Close, err
}

func (t pgxTx) guarded() holdfast.Tx               { return holdfast.Pgx(t.Exec) }
func (t pgxTx) commit(ctx context.Context) error   { return t.Commit(ctx) }
func (t pgxTx) rollback(ctx context.Context) error { return t.Rollback(ctx) }
