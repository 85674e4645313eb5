package servertests

import (
	"context"
	"database/sql"
	"flag"
	"fmt"
	"testing"

	"holdfast"
)

var _ holdfast.Tx = (*sql.Tx)(nil)

// session is the URL of a PostgreSQL connection that the test runner holds, because the standard library has no driver.
type session string

func (s session) ExecContext(_ context.Context, query string, _ ...any) (sql.Result, error) {
	return nil, post(string(s), query)
}

func (s session) guarded(t *testing.T, lease *holdfast.Lease) error {
	expect(t, post(string(s), "begin"), nil)
	defer post(string(s), "commit")
	return lease.Guard(ctx, s)
}

func TestGuard(t *testing.T) {
	client, db := connect(t, holdfast.Config{Namespace: "shop"}), session(flag.Arg(1))
	lease := hold(t, client, holdfast.Exclusive(`o'; -- \ $1 ? é😀`, "b"))
	permit := hold(t, client, holdfast.Semaphore("pool", 2))
	expect(t, db.guarded(t, lease), nil)
	expect(t, db.guarded(t, permit), nil)
	expectText(t, lease.Guard(ctx, db), "outside of a transaction")
	expect(t, db.guarded(t, hold(t, client, holdfast.Shared("read"))), holdfast.ErrRefused)

	token, _ := lease.Token()
	overtake := fmt.Sprintf("update holdfast_guard.tokens set token = %d where name = 'b'", token+1)
	expect(t, post(string(db), overtake), nil)
	expect(t, db.guarded(t, lease), holdfast.ErrLost)
	expect(t, permit.Release(), nil)
	expect(t, db.guarded(t, permit), holdfast.ErrReleased)
}
