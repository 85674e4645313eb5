package holdfast.spring;

import java.lang.reflect.Method;
import org.hibernate.boot.Metadata;
import org.hibernate.boot.spi.BootstrapContext;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.event.spi.AbstractEvent;
import org.hibernate.event.spi.AbstractPreDatabaseOperationEvent;
import org.hibernate.event.spi.EventSource;
import org.hibernate.event.spi.EventType;
import org.hibernate.event.spi.PostInsertEvent;
import org.hibernate.event.spi.PostInsertEventListener;
import org.hibernate.event.spi.PostUpdateEvent;
import org.hibernate.event.spi.PostUpdateEventListener;
import org.hibernate.integrator.spi.Integrator;
import org.hibernate.persister.entity.EntityPersister;
import org.hibernate.service.spi.SessionFactoryServiceRegistry;
import org.jspecify.annotations.Nullable;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Keeps an entity that was cached before a lock from overwriting a newer row. Hibernate finds this class by itself, and
 * applications do not use it.
 */
public final class CachedEntityHooks implements Integrator {
    /** Its return type differs between Hibernate 6 and 7. */
    private static final Method GET_SESSION = ClassUtils.getMethod(AbstractEvent.class, "getSession");

    @Override
    public void integrate(Metadata metadata, BootstrapContext context, SessionFactoryImplementor factory) {
        var listeners = factory.getEventEngine().getListenerRegistry();
        listeners.getEventListenerGroup(EventType.POST_LOAD).appendListener(event -> {
            EventSource session = event.getSession();
            if (session != null && !event.getPersister().isVersioned()) {
                CachedEntities.of(session).onLoad(session, event.getPersister(), event.getId());
            }
        });
        listeners.getEventListenerGroup(EventType.PRE_UPDATE).appendListener(CachedEntityHooks::beforeWrite);
        listeners.getEventListenerGroup(EventType.PRE_DELETE).appendListener(CachedEntityHooks::beforeWrite);
        listeners.getEventListenerGroup(EventType.POST_INSERT).appendListener(new AfterWrite());
        listeners.getEventListenerGroup(EventType.POST_UPDATE).appendListener(new AfterWrite());
    }

    @Override
    public void disintegrate(SessionFactoryImplementor factory, SessionFactoryServiceRegistry services) {}

    /** Returns false, because true would drop the write without an error. */
    private static boolean beforeWrite(AbstractPreDatabaseOperationEvent event) {
        EventSource session = sessionOf(event, event.getPersister());
        if (session != null) {
            CachedEntities.of(session).checkWrite(session, event.getPersister(), event.getId(), event.getEntity());
        }
        return false;
    }

    /** Returns null for an entity whose version protects it, and for a stateless session, which caches nothing. */
    private static @Nullable EventSource sessionOf(AbstractEvent event, EntityPersister persister) {
        return !persister.isVersioned()
                        && ReflectionUtils.invokeMethod(GET_SESSION, event) instanceof EventSource session
                ? session
                : null;
    }

    private static final class AfterWrite implements PostInsertEventListener, PostUpdateEventListener {
        @Override
        public void onPostInsert(PostInsertEvent event) {
            note(event, event.getPersister(), event.getId());
        }

        @Override
        public void onPostUpdate(PostUpdateEvent event) {
            note(event, event.getPersister(), event.getId());
        }

        @Override
        public boolean requiresPostCommitHandling(EntityPersister persister) {
            return false;
        }

        private static void note(AbstractEvent event, EntityPersister persister, Object id) {
            EventSource session = sessionOf(event, persister);
            if (session != null) {
                CachedEntities.of(session).onWrite(session, persister, id);
            }
        }
    }
}
