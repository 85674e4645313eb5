package holdfast.client;

import static java.util.Objects.requireNonNull;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.stream.Collectors;
import org.jspecify.annotations.Nullable;

/**
 * Fences PostgreSQL transactions, so that a stale holder cannot write after its successor. The database needs the
 * schema {@code holdfast_guard}.
 *
 * <p>Fence on the connection that writes, before reading the rows that you will change, and before any savepoint. Other
 * guarded transactions on the same names then wait until this one ends. PostgreSQL ends the transaction if a statement,
 * or a pause between two, exceeds a limit, which is the lease's TTL by default.
 *
 * <p>Every method throws {@link LeaseLostException} if its lease has ended or the database has seen a greater token,
 * and the transaction then cannot commit. It throws {@link UnavailableException} if an earlier transaction outlasts
 * three times the longer of the limit and the TTL. <b>Roll back after any exception.</b>
 */
public final class Guard {
    /** A frozen predecessor can use up its limit twice: in a statement, and in the pause after it. */
    private static final int WAIT_FACTOR = 3;

    private static final String FAIL_TRANSACTION = "do $$ begin raise exception"
            + " 'holdfast: lease lost, so this transaction cannot commit' using errcode = 'HF001'; end $$";
    private static final int FAIL_WITHIN_MS = 5_000;

    private Guard() {}

    /** Fences the connection's transaction with a lease's token. */
    public static void fence(Connection connection, Lease lease) {
        Sequencer terms = termsOf(connection, lease);
        pass(connection, terms, terms.ttlMs);
    }

    /** Fences with a lease's token, and with another limit than its TTL. */
    public static void fence(Connection connection, Lease lease, Duration limit) {
        pass(connection, termsOf(connection, lease), Arguments.positiveMillis("limit", limit));
    }

    /** Fences for the sender of a {@link Sequencer#check checked} sequencer. The limit is at most a minute. */
    public static void fence(Connection connection, @Nullable String sequencer, Protected resource) {
        Sequencer terms = Sequencer.check(sequencer, resource);
        pass(connection, terms, terms.ttlMs);
    }

    /** Fences for the sender of a sequencer, with another limit than its TTL. */
    public static void fence(Connection connection, @Nullable String sequencer, Protected resource, Duration limit) {
        pass(connection, Sequencer.check(sequencer, resource), Arguments.positiveMillis("limit", limit));
    }

    /** Fails the transaction if the lease has ended. Otherwise a caller that catches the loss could still commit. */
    private static Sequencer termsOf(Connection connection, Lease lease) {
        try {
            return Sequencer.of(lease);
        } catch (LeaseLostException loss) {
            try (Statement statement = connection.createStatement()) {
                // The driver closes the connection if this limit passes.
                int timeoutMs = connection.getNetworkTimeout();
                connection.setNetworkTimeout(Runnable::run, FAIL_WITHIN_MS);
                try {
                    statement.execute(FAIL_TRANSACTION);
                } finally {
                    connection.setNetworkTimeout(Runnable::run, timeoutMs);
                }
            } catch (SQLException | RuntimeException expected) {
                // The statement always fails, and the caller needs to hear of the loss.
            }
            throw loss;
        }
    }

    private static void pass(Connection connection, Sequencer terms, long limitMs) {
        requireNonNull(connection, "connection");
        Arguments.require(!terms.isShared, "lease", "a shared lease guards no writes; use an exclusive lease");
        try (Statement statement = connection.createStatement()) {
            // With autocommit, the statements would form a transaction of their own, which passes and guards nothing.
            Arguments.require(!connection.getAutoCommit(), "connection", "it is in autocommit; begin a transaction");
            String product = connection.getMetaData().getDatabaseProductName();
            Arguments.require(product.equals("PostgreSQL"), "connection", "the guard needs PostgreSQL, not " + product);
            statement.execute(toSql(terms, limitMs));
        } catch (SQLException failure) {
            throw translate(failure, terms);
        }
    }

    private static String toSql(Sequencer terms, long limitMs) {
        var rows = new ArrayList<String>();
        for (String name : terms.names) {
            if (terms.slots().isEmpty()) {
                rows.add(quote(name));
            }
            // Each permit has its own sequence of tokens.
            terms.slots().forEach(slot -> rows.add(quote(name + " (permit " + slot + ")")));
        }
        // The connection check lets a waiting backend notice a closed socket, on the systems that have it. Only
        // tcp_user_timeout ends a backend that is blocked in sending rows.
        return """
                set local holdfast.guard = 'on';
                select set_config('client_connection_check_interval', '250', true)
                  where current_setting('client_connection_check_interval', true) is not null and version() ~ 'linux';
                set local idle_in_transaction_session_timeout = %1$s;
                set local tcp_user_timeout = %1$s;
                set local statement_timeout = %2$s;
                select holdfast_guard.pass(array[%3$s]::text[], array[%4$s]::bigint[], %5$s);
                set local statement_timeout = %1$s""".formatted(
                        Math.min(limitMs, Integer.MAX_VALUE),
                        Math.min(WAIT_FACTOR * Math.max(limitMs, terms.ttlMs), Integer.MAX_VALUE),
                        String.join(", ", rows),
                        String.join(", ", Collections.nCopies(rows.size(), Long.toString(terms.token()))),
                        quote(terms.namespace));
    }

    /** Quotes text so that neither the server's settings nor JDBC's escapes can change its meaning. */
    private static String quote(String text) {
        return text.codePoints()
                .mapToObj(point -> isPlain(point) ? Character.toString(point) : "\\U%08x".formatted(point))
                .collect(Collectors.joining("", "E'", "'"));
    }

    private static boolean isPlain(int point) {
        return (point <= 'z' && Character.isLetterOrDigit(point)) || " ./-_".indexOf(point) >= 0;
    }

    private static HoldfastException translate(SQLException failure, Sequencer terms) {
        String names = String.join(", ", terms.names);
        return switch (String.valueOf(failure.getSQLState())) {
            case "HF001" -> {
                String message = "lease lost: the fencing token of " + names + " is stale";
                var loss = new LeaseLostException(message, LossCause.DISPLACED, failure);
                loss.displaced = terms.names;
                yield loss;
            }
            // These are statement_timeout and the database's own lock_timeout.
            case "57014", "55P03" ->
                new UnavailableException(
                        "guard timed out on " + names + ": see \"A blocked guard\" in the runbook", "", failure);
            case "3F000" ->
                new HoldfastException("guard not installed: add guard-schema.sql to your migrations", "", failure);
            default -> new HoldfastException("guard failed: " + failure.getMessage(), "", failure);
        };
    }
}
