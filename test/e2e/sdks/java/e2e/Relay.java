package e2e;

import java.io.Closeable;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.net.URI;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;

/** A TCP proxy on a loopback address, which can cut its connections or swallow their bytes. */
final class Relay implements Closeable {
    final AtomicInteger connections = new AtomicInteger();
    /** The number of reads from clients that followed an answer. */
    final AtomicInteger roundTrips = new AtomicInteger();

    volatile boolean isSilent;

    private final ServerSocket listener;
    private final List<Socket> sockets = new CopyOnWriteArrayList<>();
    private final AtomicBoolean wasAnswer = new AtomicBoolean();

    Relay(String target) throws IOException {
        this(target, "127.0.0.1", 0);
    }

    Relay(String target, String host, int port) throws IOException {
        listener = new ServerSocket(port, 50, InetAddress.getAllByName(host)[0]);
        new Thread(() -> accept(URI.create("//" + target).getPort())).start();
    }

    int port() {
        return listener.getLocalPort();
    }

    String address() {
        return "127.0.0.1:" + port();
    }

    void cut() throws IOException {
        for (Socket socket : sockets) {
            socket.close();
        }
    }

    @Override
    public void close() throws IOException {
        listener.close();
        cut();
    }

    private void accept(int targetPort) {
        try {
            while (true) {
                Socket near = listener.accept();
                var far = new Socket(InetAddress.getLoopbackAddress(), targetPort);
                sockets.addAll(List.of(near, far));
                connections.incrementAndGet();
                new Thread(() -> copy(near, far, false)).start();
                new Thread(() -> copy(far, near, true)).start();
            }
        } catch (IOException closed) {
            // The test has ended.
        }
    }

    private void copy(Socket from, Socket to, boolean isAnswer) {
        try (from;
                to) {
            byte[] buffer = new byte[1 << 16];
            int count;
            while ((count = from.getInputStream().read(buffer)) > 0) {
                if (wasAnswer.getAndSet(isAnswer) && !isAnswer) {
                    roundTrips.incrementAndGet();
                }
                if (!isSilent) {
                    to.getOutputStream().write(buffer, 0, count);
                }
            }
        } catch (IOException closed) {
            // Closing both sockets passes the failure on.
        }
    }
}
