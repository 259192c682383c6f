// Redisson's Cluster client, as test_resharding.py describes.
import org.redisson.Redisson;
import org.redisson.config.ReadMode;

public class Counters {
    public static void main(String[] arguments) {
        try {
            // Otherwise Redisson may follow MOVED through the closed pool of a replica that has become a master.
            var config = Defaults.config();
            config.useClusterServers().setReadMode(ReadMode.MASTER).setScanInterval(1000);
            var client = Redisson.create(config);
            for (long round = 1; ; round++) {
                for (int key = 0; key < 16; key++) {
                    long value = client.getAtomicLong("redisson:" + key).incrementAndGet();
                    if (value != round) throw new AssertionError("wanted " + round + ", got " + value);
                    Thread.sleep(20);
                }
                System.out.println("round " + round);
            }
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
    }
}
