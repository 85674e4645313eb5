package bench;

import org.redisson.Redisson;
import org.redisson.config.Config;

final class RedissonDriver {
    private RedissonDriver() {}

    public static void main(String[] arguments) throws Exception {
        Generator.serve(target -> {
            var config = new Config();
            config.useSingleServer().setAddress("redis://" + target);
            var client = Redisson.create(config);
            return () -> name -> {
                var lock = client.getFencedLock(name);
                lock.lockAndGetToken();
                return lock::unlock;
            };
        });
    }
}
