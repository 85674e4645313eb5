package servertests

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"holdfast"
)

// The second argument is the URL of a database with the guard's schema.
func TestGuard(t *testing.T) {
	native, err := pgx.Connect(ctx, flag.Arg(1))
	expect(t, err, nil)
	db, err := sql.Open("pgx", flag.Arg(1))
	expect(t, err, nil)
	orm, err := gorm.Open(postgres.Open(flag.Arg(1)), &gorm.Config{PrepareStmt: true})
	expect(t, err, nil)
	unprepared, err := gorm.Open(postgres.Open(flag.Arg(1)))
	expect(t, err, nil)
	client := connect(t, holdfast.Config{Namespace: "shop"})
	withGORM := func(lease *holdfast.Lease) error {
		return orm.Transaction(func(tx *gorm.DB) error { return lease.FenceWithin(ctx, tx.Statement.ConnPool, time.Minute) })
	}
	for _, driver := range []struct {
		guarded    func(*holdfast.Lease) error
		autocommit holdfast.Tx
	}{
		{func(lease *holdfast.Lease) error {
			return pgx.BeginFunc(ctx, native, func(tx pgx.Tx) error { return lease.Fence(ctx, holdfast.Pgx(tx.Exec)) })
		}, holdfast.Pgx(native.Exec)},
		{func(lease *holdfast.Lease) error {
			tx, err := db.Begin()
			expect(t, err, nil)
			defer tx.Commit()
			return lease.Fence(ctx, tx)
		}, db},
		{withGORM, orm.ConnPool},
	} {
		lease := hold(t, client, holdfast.Exclusive(`o'; -- \ $1 ? é😀`, "b"))
		permit := hold(t, client, holdfast.Semaphore("pool", 1))
		expect(t, driver.guarded(lease), nil)
		expect(t, driver.guarded(permit), nil)
		expectText(t, lease.Fence(ctx, driver.autocommit), "outside of a transaction")
		expect(t, driver.guarded(hold(t, client, holdfast.Shared("read"))), holdfast.ErrRefused)

		token, _ := lease.Token()
		_, err := db.Exec(fmt.Sprintf("update holdfast_guard.tokens set token = %d where name = 'b'", token+1))
		expect(t, err, nil)
		expect(t, driver.guarded(lease), holdfast.ErrLost)
		_, err = db.Exec("update holdfast_guard.tokens set token = 0")
		expect(t, err, nil)
		expect(t, lease.Release(), nil)
		expect(t, permit.Release(), nil)
		expect(t, driver.guarded(permit), holdfast.ErrReleased)
	}

	statements := orm.ConnPool.(*gorm.PreparedStmtDB).Stmts
	before := len(statements.Keys())
	expect(t, client.Do(ctx, holdfast.Exclusive("b"), withGORM), nil)
	if len(statements.Keys()) != before {
		t.Fatal("GORM keeps a statement for each token")
	}

	// The wait for another transaction ends, and so does a transaction whose process does nothing.
	lease := hold(t, client, holdfast.Exclusive("b"))
	defer lease.Release()
	sequencer, err := lease.Sequencer()
	expect(t, err, nil)
	// With a TTL of a second in its sequencer, a receiver waits for three.
	fields := strings.Split(sequencer, ".")
	fields[4] = "1000"
	hasty, protected := strings.Join(fields, "."), holdfast.Protected{Locks: []string{"b"}, Namespace: "shop"}
	for _, db := range []*gorm.DB{orm, unprepared} {
		blocker, waiter, frozen := db.Begin(), db.Begin(), db.Begin()
		expect(t, lease.FenceWithin(ctx, blocker.Statement.ConnPool, time.Minute), nil)
		expectText(t, holdfast.FenceSequencer(ctx, waiter.Statement.ConnPool, hasty, protected), "guard timed out")
		waiter.Rollback()
		blocker.Rollback()
		expect(t, lease.FenceWithin(ctx, frozen.Statement.ConnPool, time.Second), nil)
		expect(t, withGORM(lease), nil)
		if frozen.Commit().Error == nil {
			t.Fatal("the idle transaction has committed")
		}
	}
}

// The second argument is the URL of a database with the guard's schema.
func TestFence(t *testing.T) {
	const limits = `select string_agg(setting, ' ' order by name) from pg_settings where name in (
		'client_connection_check_interval', 'statement_timeout', 'idle_in_transaction_session_timeout', 'tcp_user_timeout')`
	native, err := pgx.Connect(ctx, flag.Arg(1))
	expect(t, err, nil)
	db, err := sql.Open("pgx", flag.Arg(1))
	expect(t, err, nil)
	orm, err := gorm.Open(postgres.Open(flag.Arg(1)), &gorm.Config{PrepareStmt: true})
	expect(t, err, nil)
	client := connect(t, holdfast.Config{})
	lease := hold(t, client, holdfast.Exclusive("fence"), holdfast.TTL(20*time.Second))
	defer lease.Release()

	// Each runs a transaction that begins with fence, and returns its timeouts.
	type fence = func(context.Context, holdfast.Tx) error
	transactions := []func(fence) (string, error){
		func(f fence) (shown string, err error) {
			err = pgx.BeginFunc(ctx, native, func(tx pgx.Tx) error {
				if err := f(ctx, holdfast.Pgx(tx.Exec)); err != nil {
					return err
				}
				return tx.QueryRow(ctx, limits).Scan(&shown)
			})
			return shown, err
		},
		func(f fence) (shown string, err error) {
			tx, err := db.Begin()
			expect(t, err, nil)
			defer tx.Rollback()
			if err = f(ctx, tx); err == nil {
				err = tx.QueryRow(limits).Scan(&shown)
			}
			return shown, err
		},
		func(f fence) (shown string, err error) {
			err = orm.Transaction(func(tx *gorm.DB) error {
				if err := f(ctx, tx.Statement.ConnPool); err != nil {
					return err
				}
				return tx.Raw(limits).Scan(&shown).Error
			})
			return shown, err
		},
	}
	limited := func(limit time.Duration) fence {
		return func(ctx context.Context, tx holdfast.Tx) error { return lease.FenceWithin(ctx, tx, limit) }
	}
	for _, transaction := range transactions {
		shown, err := transaction(lease.Fence)
		expect(t, err, nil)
		expectText(t, shown, "250 20000 20000 20000")
		shown, err = transaction(limited(7 * time.Second))
		expect(t, err, nil)
		expectText(t, shown, "250 7000 7000 7000")

		// The fence also works where PostgreSQL refuses the check of the connection.
		_, err = transaction(func(ctx context.Context, tx holdfast.Tx) error {
			return lease.Fence(ctx, holdfast.Pgx(func(ctx context.Context, query string, _ ...any) (sql.Result, error) {
				return tx.ExecContext(ctx, strings.Replace(query, "interval = ", "interval = -", 1))
			}))
		})
		expect(t, err, nil)

		blocker, err := db.Begin()
		expect(t, err, nil)
		expect(t, lease.Fence(ctx, blocker), nil)
		_, err = transaction(func(ctx context.Context, tx holdfast.Tx) error {
			_, err := tx.ExecContext(ctx, "set local lock_timeout = 50")
			expect(t, err, nil)
			return lease.Fence(ctx, tx)
		})
		expect(t, err, holdfast.ErrUnavailable)
		expectText(t, err, "guard timed out")

		// A cancelled context ends the wait, and that of the backend too.
		sequencer, err := lease.Sequencer()
		expect(t, err, nil)
		cancelled, cancel := context.WithCancel(ctx)
		go func() {
			awaitWaiters(t, db, 1)
			cancel()
		}()
		_, err = transaction(func(_ context.Context, tx holdfast.Tx) error {
			return holdfast.FenceSequencer(cancelled, tx, sequencer, holdfast.Protected{Locks: []string{"fence"}, Within: time.Hour})
		})
		expect(t, err, context.Canceled)
		awaitWaiters(t, db, 0)
		blocker.Rollback()
	}

	// pgx has closed the connection whose statement was cancelled.
	native, err = pgx.Connect(ctx, flag.Arg(1))
	expect(t, err, nil)

	// The wait outlasts the successor's own limit, and a holder that has stopped reading rows.
	frozen, err := pgx.Connect(ctx, flag.Arg(1))
	expect(t, err, nil)
	tx, err := frozen.Begin(ctx)
	expect(t, err, nil)
	expect(t, lease.FenceWithin(ctx, holdfast.Pgx(tx.Exec), 3*time.Second), nil)
	frozen.PgConn().Exec(ctx, "select repeat('x', 1000) from generate_series(1, 100000)")
	_, err = transactions[0](limited(2 * time.Second))
	expect(t, err, nil)

	_, err = db.Exec("update holdfast_guard.tokens set token = token + 1 where name = 'fence'")
	expect(t, err, nil)
	_, err = transactions[0](lease.Fence)
	expect(t, err, holdfast.ErrLost)
}

// awaitWaiters returns once this many backends wait for a lock.
func awaitWaiters(t *testing.T, db *sql.DB, want int) {
	const query = "select count(*) from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'"
	for deadline, count := time.Now().Add(time.Minute), -1; count != want; time.Sleep(10 * time.Millisecond) {
		if err := db.QueryRow(query).Scan(&count); err != nil || time.Now().After(deadline) {
			t.Errorf("%d backends wait instead of %d: %v", count, want, err)
			return
		}
	}
}
