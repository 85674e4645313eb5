package holdfast

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"log"
	"math"
	"reflect"
	"regexp"
	"strings"
	"time"
)

// Tx is an open PostgreSQL transaction, such as a *sql.Tx. For pgx, see Pgx.
type Tx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Pgx adapts a transaction of pgx for Fence. Pass the transaction's Exec method:
//
//	lease.Fence(ctx, holdfast.Pgx(tx.Exec))
func Pgx[Tag any](exec func(ctx context.Context, query string, args ...any) (Tag, error)) Tx {
	return pgxTx[Tag](exec)
}

type pgxTx[Tag any] func(context.Context, string, ...any) (Tag, error)

func (exec pgxTx[Tag]) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	_, err := exec(ctx, query, args...)
	return driver.ResultNoRows, err
}

// staleMessage recognizes SQLSTATE HF001 from a driver whose errors do not give the code.
var staleMessage = regexp.MustCompile(`fencing token \d+ of .* is stale`)

// guardPatience is how long a guard waits before it logs a warning.
const guardPatience = 10 * time.Second

// waitFactor times the limit is the wait for an earlier transaction. A frozen predecessor can use up its limit twice:
// in a statement, and in the pause after it.
const waitFactor = 3

const (
	statementTimeout = "statement_timeout"
	idleTimeout      = "idle_in_transaction_session_timeout"
	// sendTimeout is the only setting that ends a server process which is blocked in sending rows.
	sendTimeout = "tcp_user_timeout"
	maxTimeout  = math.MaxInt32 * time.Millisecond
)

// connectionCheck makes a waiting backend notice a closed socket. PostgreSQL lacks the setting before version 14, and
// may refuse it outside Linux.
const connectionCheck = "select set_config('client_connection_check_interval', '250', true) " +
	"where current_setting('client_connection_check_interval', true) is not null and version() ~ 'linux'"

// refusal fails a transaction. It takes no lock, so it never waits for the next holder.
const (
	refusal        = "do $$ begin raise exception '" + refusalMessage + "' using errcode = 'HF001'; end $$"
	refusalMessage = "holdfast: lease lost, so this transaction cannot commit"
)

// refusalWait limits the wait for the answer to refusal.
const refusalWait = 5 * time.Second

// timeouts are settings of PostgreSQL for the rest of a transaction.
type timeouts []struct {
	setting string
	limit   time.Duration
}

// Fence guards a PostgreSQL transaction with the lease's token. Call it before reading the rows that you will change,
// and before any savepoint, because a rollback to an earlier one ends the guard. The database needs the schema
// holdfast_guard.
//
// Other guarded transactions on the same names wait until this one ends. PostgreSQL ends it if a statement, a pause
// between two, or a pause in reading rows takes longer than the lease's TTL. Unlike a context's deadline, that limit
// holds while this process is frozen.
//
// The error matches ErrLost if the database has seen a greater token, and ErrUnavailable if an earlier transaction
// outlasts three times the TTL. If the lease has ended, the error is that of Err. After a stale token or an ended
// lease, the transaction cannot commit. After any error, roll it back.
func (l *Lease) Fence(ctx context.Context, tx Tx) error {
	return l.guardTerms().fence(ctx, tx, max(l.timeToLive(), time.Millisecond))
}

// FenceWithin is like Fence, with another limit than the TTL. It waits for three times the longer of the two.
func (l *Lease) FenceWithin(ctx context.Context, tx Tx, limit time.Duration) error {
	return l.guardTerms().fence(ctx, tx, limit)
}

// FenceSequencer is like Lease.Fence, for a service that has received a lease's Sequencer. It needs no client. A
// sequencer that is not for what is protected is refused before any SQL, as in CheckSequencer and CheckPermits.
func FenceSequencer(ctx context.Context, tx Tx, sequencer string, protected Protected) error {
	h, err := readSequencer(sequencer, protected)
	if err != nil {
		return err
	}
	if protected.Within == 0 {
		return h.fence(ctx, tx, h.ttl)
	}
	return h.fence(ctx, tx, protected.Within)
}

// timeToLive returns the TTL. Servers do not report their default, so the longest validity stands in for it.
func (l *Lease) timeToLive() time.Duration {
	if l.ttl > 0 {
		return l.ttl
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.fullValidity
}

func (h guardTerms) fence(ctx context.Context, tx Tx, limit time.Duration) error {
	if limit < time.Millisecond {
		return newError(ErrRefused, "invalid limit %v: give at least a millisecond", limit)
	}
	wait := waitFactor * min(max(limit, h.ttl), maxTimeout)
	err := h.pass(ctx, tx, timeouts{{idleTimeout, limit}, {sendTimeout, limit}, {statementTimeout, wait}})
	if err == nil {
		return setTimeouts(ctx, tx, timeouts{{statementTimeout, limit}})
	}
	// This also covers a lease that has ended between two statements, and has cancelled ctx.
	if h.lease != nil && !h.shared && h.lease.Err() != nil && sqlState(err) == "" && hasBegun(tx) {
		failTransaction(ctx, tx)
	}
	// A driver may also report a cancelled context as 57014. 55P03 comes from the database's own lock_timeout.
	if state := sqlState(err); ctx.Err() != nil || state != "57014" && state != "55P03" {
		return err
	}
	return &Error{kind: ErrUnavailable, cause: err, message: fmt.Sprintf("guard timed out: an earlier transaction on %s "+
		`outlasted the wait of at most %v. See "A blocked guard" in the runbook`, strings.Join(h.names, ", "), wait)}
}

// failTransaction keeps a caller that ignores the loss of its lease from committing. It ignores the end of ctx, which
// is often the lease's own context.
func failTransaction(ctx context.Context, tx Tx) {
	ctx, cancel := context.WithTimeout(uncancelled{ctx}, refusalWait)
	defer cancel()
	_, err := tx.ExecContext(ctx, refusal)
	if err == nil || sqlState(err) != "" || strings.Contains(err.Error(), refusalMessage) {
		return
	}
	// Without an answer, the statement may be unsent. The adapter Pgx cannot roll back, but at the deadline pgx closes
	// its connection.
	if open, ok := tx.(driver.Tx); ok {
		_ = open.Rollback()
	}
}

// pass sets the limits, waits for earlier transactions on the names, and checks the token.
func (h guardTerms) pass(ctx context.Context, tx Tx, limits timeouts) error {
	if h.shared {
		return newError(ErrRefused, "a shared lease guards no writes: others hold it too; use an exclusive lease")
	}
	var logger *log.Logger
	if h.lease != nil {
		if err := h.lease.Err(); err != nil {
			return err
		}
		logger = h.lease.client.transport.Log
	}
	if !hasBegun(tx) {
		return newError(ErrRefused, "transaction missing: it has failed to begin; check the error of Begin")
	}
	var rows []string
	for _, name := range h.names {
		if len(h.slots) == 0 {
			rows = append(rows, name)
		}
		// Each permit has its own sequence of tokens.
		for _, slot := range h.slots {
			rows = append(rows, fmt.Sprintf("%s (permit %d)", name, slot))
		}
	}
	// The guard sees the first setting only inside a transaction. Sent together, the two would form one.
	for _, setting := range []string{"set local holdfast.guard = 'on'", connectionCheck} {
		if _, err := tx.ExecContext(ctx, setting); err != nil {
			return err
		}
	}
	if err := setTimeouts(ctx, tx, limits); err != nil {
		return err
	}
	warning := time.AfterFunc(guardPatience, func() {
		warnTo(logger, "guard blocked: waited %v for %q, probably because an earlier holder is frozen inside its "+
			"transaction. Use Fence in every writer, so that PostgreSQL ends such a transaction. "+
			`To end it now, see "A blocked guard" in the runbook.`, guardPatience, rows)
	})
	defer warning.Stop()
	statement, args := passStatement(rows, h.token, h.namespace, keepsStatements(tx))
	_, err := tx.ExecContext(ctx, statement, args...)
	if err == nil || !isStale(err) {
		return err
	}
	stale := lost(LossDisplaced, "%v", err)
	stale.cause, stale.refused = err, h.lease
	return stale
}

// setTimeouts limits the rest of the transaction. It prefers SET LOCAL, because set_config can pin a connection at a
// proxy, but only set_config takes parameters.
func setTimeouts(ctx context.Context, tx Tx, limits timeouts) (err error) {
	for _, each := range limits {
		setting, limit := each.setting, min(each.limit, maxTimeout)
		if keepsStatements(tx) {
			_, err = tx.ExecContext(ctx, "select set_config($1, $2, true)", setting, fmt.Sprint(limit.Milliseconds()))
		} else {
			_, err = tx.ExecContext(ctx, fmt.Sprintf("set local %s = %d", setting, limit.Milliseconds()))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepsStatements recognizes GORM with PrepareStmt, which would keep one prepared statement for each token. Other
// libraries get no parameters, because some have placeholders of their own, as Bun does.
func keepsStatements(tx Tx) bool { return strings.HasPrefix(fmt.Sprintf("%T", tx), "*gorm.Prepared") }

// hasBegun is false for the nil transaction that GORM leaves after a failed Begin, also inside its wrapper for
// PrepareStmt. Recovering from the panic would not do: that wrapper would keep the unprepared statement in its cache.
func hasBegun(tx Tx) bool {
	value := reflect.ValueOf(tx)
	if fmt.Sprintf("%T", tx) == "*gorm.PreparedStmtTX" && !value.IsNil() {
		if inner := value.Elem().FieldByName("Tx"); inner.Kind() == reflect.Interface {
			value = inner.Elem()
		}
	}
	return value.IsValid() && (value.Kind() != reflect.Pointer || !value.IsNil())
}

// passStatement builds the call of the SQL function that records the token for each row name, and fails if the database
// has seen a greater one.
func passStatement(rows []string, token uint64, namespace string, hasParameters bool) (statement string, args []any) {
	value := func(text string) string {
		if !hasParameters {
			return textLiteral(text)
		}
		args = append(args, text)
		return fmt.Sprintf("$%d::text", len(args))
	}
	var names, tokens []string
	for _, name := range rows {
		names, tokens = append(names, value(name)), append(tokens, value(fmt.Sprint(token)))
	}
	statement = fmt.Sprintf("select holdfast_guard.pass(array[%s]::text[], array[%s]::bigint[], %s)",
		strings.Join(names, ", "), strings.Join(tokens, ", "), value(namespace))
	return statement, args
}

func isStale(err error) bool {
	state := sqlState(err)
	return state == "HF001" || state == "" && staleMessage.MatchString(err.Error())
}

// sqlState returns the code of a driver's error, or "" if the driver does not give it.
func sqlState(err error) string {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}

// textLiteral quotes text so that neither server settings nor a library's placeholders can change its meaning.
func textLiteral(text string) string {
	var quoted strings.Builder
	for _, r := range text {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune(" ./-_", r) {
			quoted.WriteRune(r)
		} else {
			fmt.Fprintf(&quoted, `\U%08x`, r)
		}
	}
	return "E'" + quoted.String() + "'"
}
