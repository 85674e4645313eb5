package bench;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;

final class JetcdDriver {
    /** Outlasts the run, so that etcd is spared the extensions. */
    private static final int TTL_SECONDS = 86_400;

    private JetcdDriver() {}

    public static void main(String[] arguments) throws Exception {
        Generator.serve(target -> {
            Client client = Client.builder().endpoints("http://" + target).build();
            return () -> newLocker(client);
        });
    }

    /** Each thread has its own lease, because etcd takes all users of one lease for one holder. */
    private static Generator.Locker newLocker(Client client) throws Exception {
        long lease = client.getLeaseClient().grant(TTL_SECONDS).get().getID();
        var locks = client.getLockClient();
        return name -> {
            ByteSequence key =
                    locks.lock(ByteSequence.from(name, UTF_8), lease).get().getKey();
            return () -> locks.unlock(key).get();
        };
    }
}
