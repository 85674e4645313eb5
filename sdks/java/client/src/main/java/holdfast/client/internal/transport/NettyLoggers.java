package holdfast.client.internal.transport;

import io.netty.util.internal.logging.InternalLogger;
import io.netty.util.internal.logging.InternalLoggerFactory;
import io.netty.util.internal.logging.JdkLoggerFactory;
import java.lang.reflect.Proxy;

/**
 * Silences the log of HTTP/2 frames in our copy of Netty, because it shows access tokens and the secrets of leases. Boot
 * would reset a logger's level, and a filter on the logger would keep this class loader alive.
 */
final class NettyLoggers extends InternalLoggerFactory {
    @Override
    protected InternalLogger newInstance(String name) {
        if (!name.endsWith(".NettyClientHandler")) {
            return ((JdkLoggerFactory) JdkLoggerFactory.INSTANCE).newInstance(name);
        }
        return (InternalLogger) Proxy.newProxyInstance(
                InternalLogger.class.getClassLoader(),
                new Class<?>[] {InternalLogger.class},
                (logger, method, arguments) -> method.getReturnType() == boolean.class ? Boolean.FALSE : null);
    }
}
