package servertests

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"holdfast"
)

// A library begins a transaction on a new connection, and returns it with its commit.
type library func(*testing.T) (holdfast.Tx, func() error)

func configFor(t *testing.T, mode pgx.QueryExecMode) *pgx.ConnConfig {
	config, err := pgx.ParseConfig(flag.Arg(1))
	expect(t, err, nil)
	config.DefaultQueryExecMode = mode
	return config
}

func openDB(t *testing.T) *sql.DB {
	db := stdlib.OpenDB(*configFor(t, pgx.QueryExecModeCacheStatement))
	t.Cleanup(func() { db.Close() })
	return db
}

func withPgx(mode pgx.QueryExecMode) library {
	return func(t *testing.T) (holdfast.Tx, func() error) {
		conn, err := pgx.ConnectConfig(ctx, configFor(t, mode))
		expect(t, err, nil)
		t.Cleanup(func() { conn.Close(ctx) })
		tx, err := conn.Begin(ctx)
		expect(t, err, nil)
		return holdfast.Pgx(tx.Exec), func() error { return tx.Commit(ctx) }
	}
}

func withSQL(t *testing.T) (holdfast.Tx, func() error) {
	tx, err := openDB(t).Begin()
	expect(t, err, nil)
	return tx, tx.Commit
}

func withGORM(prepares bool) library {
	return func(t *testing.T) (holdfast.Tx, func() error) {
		orm, err := gorm.Open(postgres.New(postgres.Config{Conn: openDB(t)}), &gorm.Config{PrepareStmt: prepares})
		expect(t, err, nil)
		tx := orm.Begin()
		return tx.Statement.ConnPool, func() error { return tx.Commit().Error }
	}
}

// The second argument is the URL of a database with the guard's schema.
func TestRefusal(t *testing.T) {
	db, client := openDB(t), connect(t, holdfast.Config{})
	_, err := db.Exec("create table writes (test text) with (autovacuum_enabled = false)")
	expect(t, err, nil)

	// The successor's open transaction would block any statement that took the guard's lock.
	ended := hold(t, client, holdfast.Exclusive("refused"))
	expect(t, ended.Release(), nil)
	successor := hold(t, client, holdfast.Exclusive("refused"))
	blocker, commit := withSQL(t)
	t.Cleanup(func() { commit(); successor.Release() })
	expect(t, successor.FenceWithin(ctx, blocker, time.Hour), nil)

	libraries := map[string]library{
		"pgx": withPgx(pgx.QueryExecModeCacheStatement), "pgx simple": withPgx(pgx.QueryExecModeSimpleProtocol),
		"sql": withSQL, "GORM": withGORM(false), "GORM prepared": withGORM(true),
	}
	// Each runs between a write and the commit.
	cases := map[string]struct {
		commits bool
		run     func(*testing.T, holdfast.Tx)
	}{
		"an invalid limit": {true, func(t *testing.T, tx holdfast.Tx) {
			expect(t, ended.FenceWithin(ctx, tx, 0), holdfast.ErrRefused)
		}},
		"a cancelled context": {false, func(t *testing.T, tx holdfast.Tx) {
			var answer error
			expect(t, ended.Fence(ended.Context(), holdfast.Pgx(func(ctx context.Context, query string, _ ...any) (any, error) {
				_, answer = tx.ExecContext(ctx, query)
				return nil, answer
			})), holdfast.ErrReleased)
			expectText(t, answer, "holdfast: lease lost, so this transaction cannot commit (SQLSTATE HF001)")
		}},
		"an ended lease": {false, func(t *testing.T, tx holdfast.Tx) {
			expect(t, ended.Fence(ctx, tx), holdfast.ErrReleased)
		}},
		"a lease that ends during the fence": {false, func(t *testing.T, tx holdfast.Tx) {
			lease := hold(t, client, holdfast.Exclusive(t.Name()))
			ending := holdfast.Pgx(func(ctx context.Context, query string, _ ...any) (any, error) {
				defer lease.Release()
				if err := ctx.Err(); err != nil {
					return nil, err
				}
				return tx.ExecContext(ctx, query)
			})
			expect(t, lease.Fence(lease.Context(), ending), context.Canceled)
		}},
		"a database that does not answer": {false, func(t *testing.T, tx holdfast.Tx) {
			_, err := tx.ExecContext(ctx, "set application_name = '"+t.Name()[len(t.Name())-40:]+"'")
			expect(t, err, nil)
			var backend int
			query := "select pid from pg_stat_activity where datname = current_database() and application_name = right($1, 40)"
			expect(t, db.QueryRow(query, t.Name()).Scan(&backend), nil)
			expect(t, syscall.Kill(backend, syscall.SIGSTOP), nil)
			defer syscall.Kill(backend, syscall.SIGCONT)
			expect(t, ended.Fence(ctx, tx), holdfast.ErrReleased)
		}},
	}
	check := func(t *testing.T, begin library, commits bool, run func(*testing.T, holdfast.Tx)) {
		tx, commit := begin(t)
		_, err := tx.ExecContext(ctx, "insert into writes values ($1)", t.Name())
		expect(t, err, nil)
		run(t, tx)
		err = commit()
		var isKept bool
		expect(t, db.QueryRow("select exists (select from writes where test = $1)", t.Name()).Scan(&isKept), nil)
		if isKept != commits || (err == nil) != commits {
			t.Fatalf("write kept: %v; the commit returned %v", isKept, err)
		}
	}
	for situation, each := range cases {
		for name, begin := range libraries {
			t.Run(situation+" in "+name, func(t *testing.T) {
				t.Parallel()
				check(t, begin, each.commits, each.run)
			})
		}
	}
	t.Run("a savepoint, with a driver that gives no SQLSTATE", func(t *testing.T) {
		check(t, withSQL, true, func(t *testing.T, tx holdfast.Tx) {
			_, err := tx.ExecContext(ctx, "savepoint item")
			expect(t, err, nil)
			expect(t, ended.Fence(ctx, plainErrors{tx.(*sql.Tx)}), holdfast.ErrReleased)
			_, err = tx.ExecContext(ctx, "rollback to item")
			expect(t, err, nil)
		})
	})
	for name, prepares := range map[string]bool{"GORM": false, "GORM prepared": true} {
		t.Run("a transaction that has failed to begin in "+name, func(t *testing.T) {
			orm, err := gorm.Open(postgres.New(postgres.Config{Conn: openDB(t)}), &gorm.Config{PrepareStmt: prepares})
			expect(t, err, nil)
			live := hold(t, client, holdfast.Exclusive(t.Name()))
			failed := orm.WithContext(ended.Context()).Begin()
			expect(t, failed.Error, context.Canceled)
			expect(t, ended.Fence(ctx, failed.Statement.ConnPool), holdfast.ErrReleased)
			expectText(t, live.Fence(ctx, failed.Statement.ConnPool), "transaction missing")

			// GORM's cache of statements must still serve later transactions.
			begin := func(*testing.T) (holdfast.Tx, func() error) {
				tx := orm.Begin()
				return tx.Statement.ConnPool, func() error { return tx.Commit().Error }
			}
			check(t, begin, false, func(t *testing.T, tx holdfast.Tx) { expect(t, ended.Fence(ctx, tx), holdfast.ErrReleased) })
			check(t, begin, true, func(t *testing.T, tx holdfast.Tx) { expect(t, live.Fence(ctx, tx), nil) })
		})
	}
	// The reference lists this exception.
	t.Run("a stale sequencer with open rows", func(t *testing.T) {
		check(t, withSQL, true, func(t *testing.T, tx holdfast.Tx) {
			stale := hold(t, client, holdfast.Exclusive("open rows"))
			sequencer, err := stale.Sequencer()
			expect(t, err, nil)
			expect(t, stale.Release(), nil)
			later, commit := withSQL(t)
			expect(t, hold(t, client, holdfast.Exclusive("open rows")).Fence(ctx, later), nil)
			expect(t, commit(), nil)
			rows, err := tx.(*sql.Tx).Query("select generate_series(1, 3)")
			expect(t, err, nil)
			defer rows.Close()
			err = holdfast.FenceSequencer(ctx, tx, sequencer, holdfast.Protected{Locks: []string{"open rows"}})
			if err == nil {
				t.Fatal("the guard has passed")
			}
		})
	})
	t.Run("an unsent statement", func(t *testing.T) {
		check(t, withSQL, false, func(t *testing.T, tx holdfast.Tx) {
			expect(t, ended.Fence(ctx, unsent{tx.(*sql.Tx)}), holdfast.ErrReleased)
		})
	})
}

// unsent is a transaction whose deadline passes before a statement is sent.
type unsent struct{ *sql.Tx }

func (unsent) ExecContext(context.Context, string, ...any) (sql.Result, error) {
	return nil, context.DeadlineExceeded
}

// plainErrors is a transaction whose errors have only a text.
type plainErrors struct{ *sql.Tx }

func (tx plainErrors) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	result, err := tx.Tx.ExecContext(ctx, query, args...)
	if err != nil {
		err = errors.New(err.Error())
	}
	return result, err
}
