package holdfast.client.internal.transport;

import static java.util.Objects.requireNonNull;

import holdfast.client.internal.session.Failure;
import holdfast.client.internal.wire.ClientFrame;
import holdfast.client.internal.wire.GetHoldersRequest;
import holdfast.client.internal.wire.LockServiceGrpc;
import holdfast.client.internal.wire.Open;
import holdfast.client.internal.wire.SessionResponse;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.netty.NettyChannelBuilder;
import io.grpc.protobuf.StatusProto;
import io.netty.channel.socket.nio.NioSocketChannel;
import io.netty.handler.ssl.ApplicationProtocolConfig;
import io.netty.handler.ssl.ApplicationProtocolConfig.Protocol;
import io.netty.handler.ssl.ApplicationProtocolConfig.SelectedListenerFailureBehavior;
import io.netty.handler.ssl.ApplicationProtocolConfig.SelectorFailureBehavior;
import io.netty.handler.ssl.ClientAuth;
import io.netty.handler.ssl.IdentityCipherSuiteFilter;
import io.netty.handler.ssl.JdkSslContext;
import io.netty.handler.ssl.NotSslRecordException;
import io.netty.util.internal.logging.InternalLoggerFactory;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.SocketAddress;
import java.net.UnknownHostException;
import java.security.cert.CertificateException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import org.jspecify.annotations.Nullable;

/**
 * Makes gRPC channels. None is used again after a failure: a new one has no backoff of its own, has fresh certificates,
 * and may reach another replica behind the same address.
 */
public final class Dialer {
    private static final String USER_AGENT = "holdfast-java/0.18.0";
    /** A fixed flow-control window spares both sides the pings with which gRPC would estimate one. */
    private static final int WINDOW_BYTES = 4 << 20;
    /** gRPC and the JDK report an HTTP/1 listener only as text. */
    private static final Pattern WRONG_PORT = Pattern.compile("was not SETTINGS|no_application_protocol|Failed ALPN");

    static {
        InternalLoggerFactory.setDefaultFactory(new NettyLoggers());
    }

    final EventLoop loop;
    final List<Address> servers;
    /** Once a server has answered, a failed handshake points to a rotation, not to a mistake. */
    volatile boolean hasWorked;

    private final Credentials credentials;

    public Dialer(EventLoop loop, List<Address> servers, Credentials credentials) {
        this.loop = loop;
        this.servers = servers;
        this.credentials = credentials;
    }

    /** Resolves a server's name, and puts the previous address last. This may block. */
    List<InetSocketAddress> resolve(Address server, @Nullable InetSocketAddress previous) throws UnknownHostException {
        var addresses = new ArrayList<InetSocketAddress>();
        for (InetAddress address : InetAddress.getAllByName(server.host())) {
            // The host name stays out, because gRPC refuses an address whose name has an underscore.
            addresses.add(new InetSocketAddress(address.getHostAddress(), server.port()));
        }
        Collections.rotate(addresses, -addresses.indexOf(previous) - 1);
        return addresses;
    }

    /** This may block. */
    @Nullable
    SSLContext loadTls() {
        return credentials.tls() == null
                ? null
                : requireNonNull(credentials.tls().get(), "sslContext");
    }

    /** This may block. */
    Metadata loadHeaders() {
        var headers = new Metadata();
        if (credentials.token() != null) {
            String token =
                    Credentials.checkToken("accessToken", credentials.token().get());
            headers.put(Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER), "Bearer " + token);
        }
        return headers;
    }

    private String nameOf(Address server) {
        return Objects.requireNonNullElse(credentials.serverName(), server.host());
    }

    ManagedChannel newChannel(Address server, SocketAddress address, @Nullable SSLContext tls) {
        var builder = NettyChannelBuilder.forAddress(address)
                .overrideAuthority(nameOf(server) + ":" + server.port())
                .eventLoopGroup(loop.netty)
                .channelType(NioSocketChannel.class, address.getClass())
                .directExecutor()
                .offloadExecutor(loop.connectors)
                .flowControlWindow(WINDOW_BYTES)
                .disableRetry()
                .userAgent(USER_AGENT);
        if (tls == null) {
            return builder.usePlaintext().build();
        }
        var alpn = new ApplicationProtocolConfig(
                Protocol.ALPN, SelectorFailureBehavior.NO_ADVERTISE, SelectedListenerFailureBehavior.ACCEPT, "h2");
        var context = new JdkSslContext(
                tls, true, null, IdentityCipherSuiteFilter.INSTANCE, alpn, ClientAuth.NONE, null, false);
        return builder.sslContext(context).build();
    }

    /**
     * Loads the classes of a call in the background, and then runs {@code done} on the loop. On a busy machine, loading
     * takes longer than a server has to answer. The call goes to an address that no socket can reach.
     */
    public void warmUp(Runnable done) {
        loop.connectors.execute(() -> {
            try {
                ClientFrame.newBuilder()
                        .setOpen(Open.getDefaultInstance())
                        .build()
                        .writeTo(OutputStream.nullOutputStream());
                SessionResponse.newBuilder()
                        .addFramesBuilder()
                        .getOpenedBuilder()
                        .getLimitsBuilder();
                SSLContext tls = loadTls();
                if (tls != null) {
                    var engine = tls.createSSLEngine();
                    engine.setUseClientMode(true);
                    engine.beginHandshake();
                }
                callNowhere(tls);
            } catch (IOException | RuntimeException expected) {
                // A problem of the settings recurs in the first connection, which reports it.
            } finally {
                loop.execute(done);
            }
        });
    }

    private void callNowhere(@Nullable SSLContext tls) {
        ManagedChannel channel = newChannel(servers.getFirst(), new SocketAddress() {}, tls);
        try {
            LockServiceGrpc.newBlockingStub(channel).getHolders(GetHoldersRequest.getDefaultInstance());
        } finally {
            channel.shutdownNow();
        }
    }

    /** Describes the end of a call, or a failure to make one. */
    Failure describe(Address server, Throwable error) {
        Status status = Status.fromThrowable(error);
        Failure failure = Failure.of(StatusProto.fromStatusAndTrailers(status, Status.trailersFromThrowable(error)));
        if (!failure.reason().isEmpty()) {
            return failure;
        }
        String detail = server + ": " + (status.getCause() == null ? error.getMessage() : status.getCause());
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            String remedy = remedyFor(server, cause);
            if (remedy != null) {
                return new Failure("", remedy + " (" + detail + ")", hasWorked, 0);
            }
        }
        return Failure.unavailable(detail);
    }

    private @Nullable String remedyFor(Address server, Throwable cause) {
        if (cause instanceof CertificateException) {
            return nameOf(server).contains("_")
                    ? "certificate not trusted: Java verifies no name with an underscore, so set tlsServerName to another"
                    : "certificate not trusted: check its CA and its names";
        }
        if (cause instanceof NotSslRecordException) {
            return "the server does not use TLS: turn TLS off, or give the server a certificate";
        }
        boolean isWrongPort =
                WRONG_PORT.matcher(String.valueOf(cause.getMessage())).find();
        return isWrongPort ? "wrong port: use the server's --listen port, not its HTTP or metrics port" : null;
    }
}
