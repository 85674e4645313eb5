package holdfast.spring;

import static java.util.stream.Collectors.joining;

import jakarta.persistence.EntityManager;
import jakarta.persistence.FlushModeType;
import java.sql.Blob;
import java.sql.Clob;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.stream.IntStream;
import org.hibernate.LockMode;
import org.hibernate.StaleObjectStateException;
import org.hibernate.bytecode.enhance.spi.LazyPropertyInitializer;
import org.hibernate.event.spi.EventSource;
import org.hibernate.metamodel.mapping.EmbeddableValuedModelPart;
import org.hibernate.metamodel.mapping.EntityAssociationMapping;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.persister.entity.UnionSubclassEntityPersister;
import org.hibernate.type.BasicType;
import org.hibernate.type.CompositeType;
import org.hibernate.type.Type;
import org.jspecify.annotations.Nullable;

/** Compares the state that Hibernate remembers of an entity's row with the row in the database. */
record CachedRow(EventSource session, EntityPersister persister, Object id, Object entity) {
    /** Throws Hibernate's exception for a stale version if the row has changed. The row stays locked for the write. */
    @SuppressWarnings("deprecation") // Hibernate 6 has no other form of lock.
    void lockAndCompare() {
        Object[] remembered = remembered();
        if (remembered != null) {
            // With a table for each class, Hibernate 7 would lock a union, which PostgreSQL refuses.
            if (!(persister instanceof UnionSubclassEntityPersister)) {
                persister.lock(id, null, entity, LockMode.PESSIMISTIC_WRITE, session);
            }
            Object[] row = read(remembered);
            if (row == null || findChanges(row, remembered).length > 0) {
                throw new StaleEntityException(persister.getEntityName(), id);
            }
        }
    }

    /**
     * Takes over the row's values, except for associations and properties with a pending change, whose difference then
     * fails the write. {@code refresh} would drop pending changes, also those of the entities that it cascades to.
     */
    void reload() {
        // PostgreSQL reads a large object only in a transaction.
        if (!session.isTransactionInProgress()
                && Arrays.stream(persister.getPropertyTypes()).anyMatch(CachedRow::hasLob)) {
            return;
        }
        Object[] remembered = remembered();
        Object[] row = remembered == null ? null : read(remembered);
        if (remembered != null && row != null) {
            for (int index : findChanges(row, remembered)) {
                Type type = persister.getPropertyTypes()[index];
                if (!type.isAssociationType() && !differs(type, remembered[index], persister.getValue(entity, index))) {
                    persister.setValue(entity, index, row[index]);
                    remembered[index] = type.deepCopy(row[index], session.getFactory());
                }
            }
        }
    }

    /** Reads the row without touching the entity. Returns null if the row is gone. */
    private Object @Nullable [] read(Object[] remembered) {
        Object[] row = persister.getDatabaseSnapshot(id, session);
        if (row == null) {
            return null;
        }
        // Hibernate's snapshot has null for every embeddable, also for one that is a foreign key.
        var selectable = new ArrayList<Integer>();
        for (int index = 0; index < row.length; index++) {
            Type type = persister.getPropertyTypes()[index];
            if (type.isComponentType() || hasCompositeKey(index)) {
                row[index] = remembered[index];
            }
            if (type.isComponentType() && persister.getPropertyUpdateability()[index] && isSelectable(type)) {
                selectable.add(index);
            }
        }
        if (!selectable.isEmpty()) {
            select(selectable, row);
        }
        return row;
    }

    private boolean hasCompositeKey(int index) {
        return persister.getAttributeMapping(index) instanceof EntityAssociationMapping association
                && association.getForeignKeyDescriptor().getKeyPart() instanceof EmbeddableValuedModelPart;
    }

    private static boolean hasLob(Type type) {
        return type instanceof CompositeType composite
                ? Arrays.stream(composite.getSubtypes()).anyMatch(CachedRow::hasLob)
                : type instanceof BasicType<?> basic && basic.getJdbcType().isLob();
    }

    private static boolean isSelectable(Type type) {
        return !type.isCollectionType()
                && !type.isAnyType()
                && (!(type instanceof CompositeType composite)
                        || Arrays.stream(composite.getSubtypes()).allMatch(CachedRow::isSelectable));
    }

    /** Fills in properties, unless one of the session's filters hides the row. Runs during a flush, and starts none. */
    private void select(List<Integer> indexes, Object[] row) {
        String paths = indexes.stream()
                .map(index -> "e." + persister.getPropertyNames()[index])
                .collect(joining(", "));
        EntityManager manager = session;
        manager.createQuery(
                        "select %s, 1 from %s e where e = ?1".formatted(paths, persister.getEntityName()),
                        Object[].class)
                .setFlushMode(FlushModeType.COMMIT)
                .setParameter(1, entity)
                .getResultList()
                .forEach(values -> IntStream.range(0, indexes.size()).forEach(at -> row[indexes.get(at)] = values[at]));
    }

    /** Returns null for a read-only entity, and for one that was attached without its earlier state. */
    private Object @Nullable [] remembered() {
        var entry = session.getPersistenceContextInternal().getEntry(entity);
        return entry == null ? null : entry.getLoadedState();
    }

    private int[] findChanges(Object[] row, Object[] remembered) {
        return IntStream.range(0, row.length)
                .filter(index -> persister.getPropertyUpdateability()[index])
                .filter(index -> !LazyPropertyInitializer.UNFETCHED_PROPERTY.equals(remembered[index]))
                .filter(index -> differs(persister.getPropertyTypes()[index], row[index], remembered[index]))
                .toArray();
    }

    /** Hibernate takes a value without {@code equals} for changed, so this compares such a value in its stored form. */
    @SuppressWarnings("ReferenceEquality")
    private boolean differs(Type type, @Nullable Object one, @Nullable Object other) {
        if (one == other || type.isCollectionType() || type.isAnyType() || one instanceof Blob || one instanceof Clob) {
            return false;
        }
        if (type instanceof CompositeType composite) {
            // An embeddable of nulls is loaded as null.
            Type[] parts = composite.getSubtypes();
            Object[] ones = one == null ? new Object[parts.length] : composite.getPropertyValues(one);
            Object[] others = other == null ? new Object[parts.length] : composite.getPropertyValues(other);
            return IntStream.range(0, parts.length)
                    .anyMatch(index -> differs(parts[index], ones[index], others[index]));
        }
        if (one == null || other == null) {
            return true;
        }
        if (type.isEntityType()) {
            // The snapshot has only the foreign key, whereas an embeddable has the entity.
            return type.getReturnedClass().isInstance(one)
                    ? type.isDirty(one, other, session)
                    : type.isModified(one, other, new boolean[] {true}, session);
        }
        var factory = session.getFactory();
        return type.isEqual(one, type.deepCopy(one, factory))
                ? !type.isEqual(one, other)
                : !Objects.deepEquals(type.disassemble(one, factory), type.disassemble(other, factory));
    }

    private static final class StaleEntityException extends StaleObjectStateException {
        private static final long serialVersionUID = 1;

        StaleEntityException(String entityName, Object id) {
            super(entityName, id);
        }

        @Override
        public String getMessage() {
            return "entity loaded before the lock: the row of " + getEntityName() + " " + getIdentifier()
                    + " has changed since; load or refresh the entity inside the lock, or retry the transaction."
                    + " If the lock protects no entity, give its request releaseAtClose()";
        }
    }
}
