package holdfast.client;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.Objects.requireNonNull;
import static java.util.Objects.requireNonNullElse;

import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Map;
import java.util.UUID;
import org.jspecify.annotations.Nullable;

/**
 * Does the work of an idempotency key one time, and gives every retry the same result. The key's record is written in
 * your PostgreSQL transaction, so it commits with the work or not at all. This needs no Holdfast server. The database
 * needs the schema {@code holdfast_once}, which this jar has as {@code holdfast/client/records-schema.sql}.
 *
 * <p>The work must write only on the given connection, and must not commit or roll back. The answer holds only once you
 * have committed. <b>Roll back after any exception</b>, at least to a savepoint from before the call: a transaction
 * with unfinished work cannot commit.
 */
public final class Once {
    private static final int MAX_RESULT_BYTES = 65_536;
    private static final long FIRST_PAUSE_MS = 5;
    private static final long MAX_PAUSE_MS = 200;
    /** TypeScript records this failure for work that broke {@code requireCompletion}. */
    private static final String COMPLETION_MISSING =
            "outcome unknown: the work returned without a completion, and may have committed";

    /**
     * Claims a key that has no record, or that of an unfinished transactional attempt. A claim also sets the limits
     * that end a frozen caller, unless the transaction has its own. It only avoids wasted work: the seal decides. The
     * odd millisecond tells this class's limits on pauses from those of the guard and of the application.
     */
    private static final String LOOK_UP = """
            select state, fingerprint, result, message,
              current_setting('transaction_isolation') in ('read committed', 'read uncommitted') as can_wait,
              (select count(*) from pg_cursors where starts_with(name, 'holdfast ')) as barriers,
              expires_at is null and begun_at < clock_timestamp() - interval '10 minutes' as is_abandoned,
              case when state <> 'begun' or (state is not null and expires_at is null) then false
                when holdfast_once.claim(wanted.namespace, wanted.key) then (
                  select count(set_config(name, value, true)) >= 0 from (values
                    ('statement_timeout', '30s', current_setting('statement_timeout') = '0'),
                    ('tcp_user_timeout', '30s', current_setting('tcp_user_timeout') = '0'),
                    ('idle_in_transaction_session_timeout', '30001ms', pause in ('0', '600001ms'))
                  ) limits (name, value, is_ours) where is_ours
                ) end as is_claimed
            from (select ?::text as namespace, ?::text as key) wanted left join json_populate_recordset(
              null::holdfast_once.intents, holdfast_once.find(json_build_array(wanted))) on true
            cross join (select current_setting('idle_in_transaction_session_timeout') as pause offset 0) before_claim""";
    /**
     * A commit runs the query of each open cursor WITH HOLD, and this query fails. A rollback removes the cursor. Names
     * are numbered, because each random one would take an entry in pg_stat_statements.
     */
    private static final String BARRIER = "declare \"holdfast %s\" no scroll cursor with hold for select"
            + " current_setting('holdfast - the work of once has not finished, so this transaction cannot commit')";
    /** The cast refuses a result that is not JSON. */
    private static final String SEAL = """
            select holdfast_once.seal(json_build_object('namespace', ?::text, 'key', ?::text, 'attempt', ?::text,
              'fingerprint', ?::text, 'state', 'done', 'result', ?::json::text), ?::interval, false)""";
    /** A framework may have reported the answer before it commits, so a pause must not undo finished work so soon. */
    private static final String ALLOW_PAUSE = """
            , case current_setting('idle_in_transaction_session_timeout')
              when '30001ms' then set_config('idle_in_transaction_session_timeout', '600001ms', true) end""";

    private final Connection connection;
    private final String key;
    private final Fingerprint fingerprint;
    private final OnceOptions options;

    /**
     * The work of a key.
     *
     * @param <E> the checked exception that it may throw
     */
    @FunctionalInterface
    public interface Work<E extends Exception> {
        /** Returns the result as JSON text of at most 64 KiB. Return a refusal too: exceptions are not recorded. */
        String run() throws E;
    }

    private Once(Connection connection, String key, Map<String, ?> fingerprint, OnceOptions options) {
        this.connection = requireNonNull(connection, "connection");
        this.key = Fingerprint.storedKey(key);
        this.fingerprint = new Fingerprint(fingerprint);
        this.options = requireNonNull(options, "options");
    }

    /**
     * Runs the work and records its result in the connection's transaction, or replays the key's result.
     *
     * @param fingerprint describes the request with strings, integers, booleans, nulls, lists and maps
     * @throws KeyReusedException if the key has a record with another fingerprint
     * @throws InProgressException if another transaction still has the key after the wait. Above read committed, the
     *     call does not wait.
     */
    public static <E extends Exception> Answer run(
            Connection connection, String key, Map<String, ?> fingerprint, Work<E> work) throws E, SQLException {
        return run(connection, key, fingerprint, OnceOptions.DEFAULT, work);
    }

    /** Runs the work with other settings than the defaults. */
    public static <E extends Exception> Answer run(
            Connection connection, String key, Map<String, ?> fingerprint, OnceOptions options, Work<E> work)
            throws E, SQLException {
        return new Once(connection, key, fingerprint, options).poll(requireNonNull(work, "work"));
    }

    private <E extends Exception> Answer poll(Work<E> work) throws E, SQLException {
        if (connection.getAutoCommit()) {
            throw new IllegalArgumentException(
                    "no transaction: the connection is in autocommit; begin a new transaction, and commit it afterwards");
        }
        long start = System.nanoTime();
        for (long pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
            Found found = lookUp();
            if (found.answer != null) {
                return found.answer;
            }
            if (found.isClaimed) {
                return attempt(work, found);
            }
            // Above read committed, this transaction would never see the other one's record.
            if (!found.canWait || System.nanoTime() - start >= options.waitNanos) {
                throw inProgress();
            }
            try {
                Thread.sleep(pauseMs);
            } catch (InterruptedException interrupt) {
                Thread.currentThread().interrupt();
                throw new WaitInterruptedException();
            }
        }
    }

    /** The seal replaces an unfinished record only with that record's {@code fingerprint}. */
    private record Found(
            @Nullable Answer answer, boolean isClaimed, boolean canWait, String fingerprint, int barriers) {}

    private Found lookUp() throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(LOOK_UP);
                ResultSet row = bind(statement, options.namespace, key).executeQuery()) {
            row.next();
            String stored = requireNonNullElse(row.getString("fingerprint"), fingerprint.text);
            if (!fingerprint.matches(stored)) {
                throw new KeyReusedException("key reused: " + key + " was first used with another fingerprint");
            }
            return new Found(
                    replay(row),
                    row.getBoolean("is_claimed"),
                    row.getBoolean("can_wait"),
                    stored,
                    row.getInt("barriers"));
        } catch (SQLException failure) {
            switch (String.valueOf(failure.getSQLState())) {
                // A schema, a function or a type does not exist.
                case "3F000", "42883", "42704" ->
                    throw new HoldfastException(
                            "records schema missing or outdated: add records-schema.sql to your migrations",
                            "",
                            failure);
                default -> throw failure;
            }
        }
    }

    /** Returns null if there is no record, or while its attempt may still finish or be replaced. */
    private @Nullable Answer replay(ResultSet row) throws SQLException {
        String state = row.getString("state");
        String message = row.getString("message");
        String json = requireNonNullElse(row.getString("result"), "null");
        if ("done".equals(state) && message == null) {
            return new Answer(json, true);
        }
        if ("done".equals(state)) {
            throw new ResultMissingException(
                    "result missing: " + key + " is done, but its result was not kept: " + message);
        }
        if ("failed".equals(state) && !COMPLETION_MISSING.equals(message)) {
            throw new FinalException(requireNonNullElse(message, ""), json);
        }
        if ("failed".equals(state) || row.getBoolean("is_abandoned")) {
            throw new OutcomeUnknownException(
                    "outcome unknown: TypeScript's client.once began " + key + " and recorded no outcome", null);
        }
        return null;
    }

    /** The barrier keeps work without a seal from committing, whatever the caller catches. */
    private <E extends Exception> Answer attempt(Work<E> work, Found found) throws E, SQLException {
        // The seal refuses a transaction without this mark.
        execute("set local holdfast.guard = 'on'; " + BARRIER.formatted(found.barriers));
        try {
            String json = work.run();
            seal(found, json);
            return new Answer(json, false);
        } catch (Throwable failure) {
            try {
                // The work may have rolled the barrier back, and written again.
                execute(BARRIER.formatted(found.barriers + " failed"));
            } catch (SQLException | RuntimeException expected) {
                // The transaction has failed, and cannot commit either.
            }
            throw failure;
        }
    }

    /** Writes the record, and removes the barrier. */
    private void seal(Found found, String json) throws SQLException {
        boolean isText =
                json != null && json.indexOf(0) < 0 && UTF_8.newEncoder().canEncode(json);
        Arguments.require(isText, "result", "the work must return JSON text");
        Arguments.require(json.getBytes(UTF_8).length <= MAX_RESULT_BYTES, "result", "at most 64 KiB are kept");
        // One new key in 256 deletes expired records, which outpaces the inserts.
        String purge = Fingerprint.sha256(key.getBytes(UTF_8))[0] == 0 ? ", holdfast_once.purge(1000)" : "";
        String pause = found.barriers == 0 ? ALLOW_PAUSE : "";
        String close = "; close \"holdfast " + found.barriers + "\"";
        try (PreparedStatement statement = connection.prepareStatement(SEAL + purge + pause + close)) {
            String attempt = UUID.randomUUID().toString();
            bind(statement, options.namespace, key, attempt, found.fingerprint, json, options.keepSeconds + " seconds");
            statement.execute();
        } catch (SQLException failure) {
            switch (String.valueOf(failure.getSQLState())) {
                case "HF001" -> throw inProgress();
                // The transaction's mark or the barrier is gone.
                case "HF002", "34000" ->
                    throw new IllegalStateException(
                            "transaction ended: the work of once must not commit or roll back", failure);
                case "22P02" ->
                    throw new IllegalArgumentException(
                            "invalid result: the work must return JSON text, in which a string has quotes", failure);
                default -> throw failure;
            }
        }
    }

    private InProgressException inProgress() {
        return new InProgressException("in progress: another attempt has " + key + "; retry in a new transaction");
    }

    private void execute(String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }

    private static PreparedStatement bind(PreparedStatement statement, String... parameters) throws SQLException {
        for (int index = 0; index < parameters.length; index++) {
            statement.setString(index + 1, parameters[index]);
        }
        return statement;
    }
}
