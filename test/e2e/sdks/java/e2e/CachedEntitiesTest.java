package e2e;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import holdfast.client.Request;
import jakarta.persistence.AttributeConverter;
import jakarta.persistence.Convert;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Embedded;
import jakarta.persistence.EmbeddedId;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.FetchType;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.Inheritance;
import jakarta.persistence.InheritanceType;
import jakarta.persistence.Lob;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import java.math.BigDecimal;
import java.sql.Connection;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import javax.sql.DataSource;
import org.hibernate.Session;
import org.hibernate.SessionEventListener;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.Formula;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.dao.OptimisticLockingFailureException;

/** Entities without a version that Hibernate has cached before a grant. */
class CachedEntitiesTest extends JpaFixture {
    private static final Instant FINER_THAN_A_COLUMN = Instant.parse("2026-01-01T00:00:00.123456789Z");

    /** Has no {@code equals}, so Hibernate takes it for changed at every flush. */
    static final class Note {
        String text = "fragile";
    }

    static final class NoteConverter implements AttributeConverter<Note, String> {
        @Override
        public String convertToDatabaseColumn(Note note) {
            return note.text;
        }

        @Override
        public Note convertToEntityAttribute(String text) {
            var note = new Note();
            note.text = text;
            return note;
        }
    }

    @Embeddable
    static class Audit {
        Instant created = FINER_THAN_A_COLUMN;

        @ManyToOne(fetch = FetchType.LAZY)
        Tally author;
    }

    @Embeddable
    record Place(String aisle, int level) {}

    @Entity(name = "shelf")
    static class Shelf {
        @EmbeddedId
        Place id;
    }

    /** Has values that do not come back from the database as they were written, or cannot be compared directly. */
    @Entity(name = "parcel")
    static class Parcel {
        @Id
        @GeneratedValue(strategy = GenerationType.IDENTITY)
        Long id;

        int scans;
        Instant sent = FINER_THAN_A_COLUMN;
        BigDecimal price = new BigDecimal("1.005");
        byte[] label = {1, 2};

        @Convert(converter = NoteConverter.class)
        Note note = new Note();

        @Embedded
        Audit audit = new Audit();

        @Formula("random()")
        double chance;

        @ManyToOne(fetch = FetchType.LAZY)
        Tally tally;

        @ManyToOne(fetch = FetchType.LAZY)
        Shelf shelf;

        @ManyToOne
        Parcel box;

        @OneToMany(mappedBy = "box")
        List<Parcel> contents = new ArrayList<>();
    }

    @Entity(name = "vehicle")
    @Inheritance(strategy = InheritanceType.TABLE_PER_CLASS)
    static class Vehicle {
        @Id
        String id;

        int trips;
    }

    @Entity(name = "van")
    static class Van extends Vehicle {}

    @Entity(name = "letter")
    static class Letter {
        @Id
        String id;

        @Lob
        String body = "Dear customer";

        int copies;
    }

    @BeforeEach
    void createTables() {
        jdbc.execute("create table if not exists vehicle (id text primary key, trips int)");
        jdbc.execute("create table if not exists van (id text primary key, trips int)");
        jdbc.execute("create table if not exists letter (id text primary key, body oid, copies int)");
        jdbc.execute("""
                create table if not exists parcel (id bigserial primary key, scans int, sent timestamptz,
                  price numeric(9, 2), label bytea, note text, created timestamptz, author_id text, tally_id text,
                  shelf_aisle text, shelf_level int, box_id bigint)""");
    }

    private Parcel insertParcel() {
        return template.execute(status -> {
            var parcel = new Parcel();
            parcel.tally = entities.getReference(Tally.class, name);
            parcel.audit.author = parcel.tally;
            parcel.shelf = entities.getReference(Shelf.class, new Place("A", 1));
            entities.persist(parcel);
            return parcel;
        });
    }

    private int scansOf(Parcel parcel) {
        return jdbc.queryForObject("select scans from parcel where id = ?", Integer.class, parcel.id);
    }

    private void commitElsewhere(String sql, Object... arguments) throws Exception {
        inThread(() -> jdbc.update(sql, arguments)).get();
    }

    private void addTenElsewhere() throws Exception {
        commitElsewhere("update tally set total = total + 10 where id = ?", name);
    }

    private void under(Request request, Step step) throws Exception {
        try (var _ = bean.acquire(request)) {
            step.run();
        }
    }

    private void underLock(Step step) throws Exception {
        under(Request.exclusive(name), step);
    }

    private void assertStale(Step transaction) {
        assertThatThrownBy(() -> service.write(transaction))
                .isInstanceOf(OptimisticLockingFailureException.class)
                .hasStackTraceContaining("entity loaded before the lock");
    }

    @ParameterizedTest
    @ValueSource(strings = {"update", "delete", "read lock", "only permit", "lockUntilCompletion", "inner transaction"})
    void aWriteOverANewerRowFails(String kind) {
        assertStale(() -> {
            Tally tally = entities.find(Tally.class, name);
            addTenElsewhere();
            switch (kind) {
                case "update" -> underLock(this::increment);
                case "delete" -> underLock(() -> entities.remove(tally));
                case "read lock" -> under(Request.shared(name), this::increment);
                case "only permit" -> under(Request.permits(name, 1), this::increment);
                case "lockUntilCompletion" -> {
                    transactions.lockUntilCompletion(name);
                    increment();
                }
                default -> service.writeApart(() -> underLock(() -> tally.total++));
            }
        });
        assertThat(total()).isEqualTo(10);
    }

    @Test
    void theCheckWaitsForAWriterThatHasNotCommitted() throws Exception {
        Connection writer = own(context.getBean(DataSource.class).getConnection());
        writer.setAutoCommit(false);
        own(writer.createStatement()).execute("update tally set total = 10 where id = '" + name + "'");
        var commit = inThread(() -> {
            String waiters =
                    "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
            eventually(() -> !jdbc.queryForList(waiters).isEmpty());
            writer.commit();
            return null;
        });
        assertStale(() -> {
            entities.find(Tally.class, name);
            underLock(this::increment);
        });
        commit.get();
        assertThat(total()).isEqualTo(10);
    }

    @Test
    void anUnchangedRowTakesTheChangesFromBeforeAndAfterTheGrant() throws Exception {
        service.write(() -> {
            increment();
            underLock(this::increment);
        });
        assertThat(total()).isEqualTo(2);
    }

    @Test
    void aRefreshInsideTheLockAllowsTheWrite() throws Exception {
        service.write(() -> {
            Tally tally = entities.find(Tally.class, name);
            addTenElsewhere();
            underLock(() -> {
                entities.refresh(tally);
                increment();
            });
        });
        assertThat(total()).isEqualTo(11);
    }

    @Test
    void releaseAtCloseOptsOut() throws Exception {
        service.write(() -> {
            entities.find(Tally.class, name);
            addTenElsewhere();
            under(Request.exclusive(name).releaseAtClose(), this::increment);
        });
        assertThat(total()).isEqualTo(1);
    }

    @Test
    void aSecondLockedCallOfARequestSeesTheHolderInBetween() throws Exception {
        service.write(() -> underLock(this::increment));
        addTenElsewhere();
        service.write(() -> underLock(this::increment));
        assertThat(total()).isEqualTo(12);
    }

    @Test
    void valuesThatTheDatabaseHasRoundedAreNoConflict() throws Exception {
        Parcel parcel = insertParcel();
        service.write(() -> {
            Parcel cached = entities.find(Parcel.class, parcel.id);
            cached.scans++;
            underLock(() -> cached.scans++);
        });
        assertThat(scansOf(parcel)).isEqualTo(2);
        assertThat(jdbc.queryForMap("select * from parcel where id = ?", parcel.id))
                .allSatisfy(
                        (column, value) -> assertThat(value == null).as(column).isEqualTo(column.equals("box_id")));
    }

    @Test
    void anUnchangedRowWithEveryKindOfColumnIsNoConflict() throws Exception {
        Parcel parcel = inThread(this::insertParcel).get();
        service.write(() -> {
            Parcel cached = entities.find(Parcel.class, parcel.id);
            underLock(() -> cached.scans++);
        });
        assertThat(scansOf(parcel)).isEqualTo(1);
    }

    @Test
    void aPendingChangeOfAWrittenEntityNeverHidesANewerValue() {
        Parcel parcel = insertParcel();
        assertStale(() -> {
            entities.find(Parcel.class, parcel.id).scans++;
            commitElsewhere("update parcel set scans = 10 where id = ?", parcel.id);
            underLock(() -> {});
        });
        assertThat(scansOf(parcel)).isEqualTo(10);
    }

    @ParameterizedTest
    @ValueSource(strings = {"note = 'new'", "label = 'x'", "created = now()", "author_id = null", "tally_id = 'other'"})
    void aChangeOfAnyKindOfColumnIsAConflict(String change) throws Exception {
        Parcel parcel = inThread(this::insertParcel).get();
        assertStale(() -> {
            Parcel cached = entities.find(Parcel.class, parcel.id);
            commitElsewhere("update parcel set " + change + " where id = ?", parcel.id);
            underLock(() -> cached.scans++);
        });
    }

    @ParameterizedTest
    @ValueSource(strings = {"vehicle", "van"})
    void anUnchangedRowOfATablePerClassIsNoConflict(String table) throws Exception {
        jdbc.update("insert into " + table + " values (?, 0)", name);
        service.write(() -> {
            Vehicle cached = entities.find(Vehicle.class, name);
            underLock(() -> cached.trips++);
        });
        assertThat(jdbc.queryForObject("select trips from " + table + " where id = ?", Integer.class, name))
                .isEqualTo(1);
    }

    @Test
    void aChangedRowOfATablePerClassIsAConflict() {
        jdbc.update("insert into van values (?, 0)", name);
        assertStale(() -> {
            Van cached = entities.find(Van.class, name);
            commitElsewhere("update van set trips = 10 where id = ?", name);
            underLock(() -> cached.trips++);
        });
    }

    @Test
    void aLockIsGrantedBetweenTransactionsThatWriteALargeObject() throws Exception {
        service.write(() -> {
            var letter = new Letter();
            letter.id = name;
            entities.persist(letter);
        });
        underLock(() -> service.write(() -> entities.find(Letter.class, name).copies++));
        assertThat(jdbc.queryForObject("select copies from letter where id = ?", Integer.class, name))
                .isEqualTo(1);
    }

    @Test
    void aLoopOfLocksOverLoadedEntitiesSendsThreeStatementsForEach() throws Exception {
        int count = 200;
        jdbc.update("insert into tally select ? || '/' || each, 0 from generate_series(1, ?) each", name, count);
        var statements = new StatementCounter();
        service.write(() -> {
            List<Tally> tallies = entities.createQuery("from tally where id like ?1", Tally.class)
                    .setParameter(1, name + "/%")
                    .getResultList();
            entities.unwrap(Session.class).addEventListeners(statements);
            for (Tally tally : tallies) {
                under(Request.exclusive(tally.id), () -> tally.total++);
            }
        });
        assertThat(statements.count).isBetween(count, 3 * count);
        assertThat(jdbc.queryForObject("select sum(total) from tally where id like ?", Integer.class, name + "/%"))
                .isEqualTo(count);
    }

    @Test
    void anEntityThatIsLoadedInsideTheLockCostsNoStatement() throws Exception {
        var statements = new StatementCounter();
        service.write(() -> {
            entities.unwrap(Session.class).addEventListeners(statements);
            underLock(this::increment);
        });
        assertThat(statements.count).isEqualTo(2);
    }

    @Test
    void aStatelessSessionStillWorks() throws Exception {
        var factory = context.getBean(EntityManagerFactory.class).unwrap(SessionFactory.class);
        underLock(() -> factory.inStatelessTransaction(session -> {
            Tally tally = session.get(Tally.class, name);
            tally.total++;
            session.update(tally);
        }));
        assertThat(total()).isEqualTo(1);
    }

    @SuppressWarnings("serial")
    private static final class StatementCounter implements SessionEventListener {
        int count;

        @Override
        public void jdbcExecuteStatementStart() {
            count++;
        }
    }
}
