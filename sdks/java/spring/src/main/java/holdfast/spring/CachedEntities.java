package holdfast.spring;

import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.WeakHashMap;
import org.hibernate.SessionEventListener;
import org.hibernate.engine.spi.EntityKey;
import org.hibernate.event.spi.EventSource;
import org.hibernate.persister.entity.EntityPersister;
import org.jspecify.annotations.Nullable;

/**
 * Knows which entities of a Hibernate session are older than the thread's latest grant, and checks their writes.
 *
 * <p>Reloading all entities at each grant would make a loop of locks over a list quadratic. So a grant only forgets
 * which entities are fresh, and the row of any other entity is compared when that entity is written.
 */
@SuppressWarnings("serial") // A session does not serialize its listeners.
final class CachedEntities implements SessionEventListener {
    /** Includes the sessions of suspended transactions, which Spring hides. A session can end on another thread. */
    private static final ThreadLocal<Map<EventSource, CachedEntities>> OF_THREAD =
            ThreadLocal.withInitial(() -> Collections.synchronizedMap(new WeakHashMap<>()));

    private final Map<EventSource, CachedEntities> ofThread = OF_THREAD.get();
    /** Loaded or written since the latest grant. Null before the first grant, when no entity needs a check. */
    private @Nullable Set<EntityKey> fresh;
    /** Written in the current transaction, which keeps their rows locked. */
    private Set<EntityKey> written = new HashSet<>();
    /** Written in an earlier transaction of the session, as with open-in-view, and not read back since. */
    private Set<EntityKey> writtenEarlier = new HashSet<>();

    private CachedEntities() {}

    static CachedEntities of(EventSource session) {
        return OF_THREAD.get().computeIfAbsent(session, _ -> {
            var entities = new CachedEntities();
            session.addEventListeners(entities);
            return entities;
        });
    }

    /**
     * Also reloads what the active sessions have written earlier, once for each write. The database may have rounded
     * those values, or a trigger may have replaced them, which a comparison would take for another holder's change.
     */
    static void onGrant(List<Object> contexts) {
        List<EventSource> active = contexts.stream()
                .filter(EventSource.class::isInstance)
                .map(EventSource.class::cast)
                .toList();
        active.forEach(CachedEntities::of);
        List.copyOf(OF_THREAD.get().values()).forEach(entities -> entities.fresh = new HashSet<>());
        for (EventSource session : active) {
            CachedEntities entities = of(session);
            Set<EntityKey> keys = entities.writtenEarlier;
            entities.writtenEarlier = new HashSet<>();
            for (EntityKey key : keys) {
                Object entity = session.getPersistenceContextInternal().getEntity(key);
                if (entity != null) {
                    new CachedRow(session, key.getPersister(), key.getIdentifier(), entity).reload();
                }
            }
        }
    }

    void onLoad(EventSource session, EntityPersister persister, Object id) {
        if (fresh != null) {
            add(fresh, session, session.generateEntityKey(id, persister));
        }
    }

    void onWrite(EventSource session, EntityPersister persister, Object id) {
        forgetEvicted(writtenEarlier, session);
        add(written, session, session.generateEntityKey(id, persister));
        onLoad(session, persister, id);
    }

    void checkWrite(EventSource session, EntityPersister persister, Object id, Object entity) {
        EntityKey key = session.generateEntityKey(id, persister);
        if (fresh != null && !fresh.contains(key) && !written.contains(key)) {
            new CachedRow(session, persister, id, entity).lockAndCompare();
        }
    }

    @Override
    public void transactionCompletion(boolean isCommitted) {
        writtenEarlier.addAll(written);
        written = new HashSet<>();
    }

    @Override
    public void end() {
        ofThread.values().remove(this);
    }

    private static void add(Set<EntityKey> keys, EventSource session, EntityKey key) {
        forgetEvicted(keys, session);
        keys.add(key);
    }

    /** Bounds a set by the session's size, for a batch that clears its session as it goes. */
    private static void forgetEvicted(Set<EntityKey> keys, EventSource session) {
        var context = session.getPersistenceContextInternal();
        if (keys.size() > 2 * context.getNumberOfManagedEntities() + 100) {
            keys.removeIf(key -> !context.containsEntity(key));
        }
    }
}
