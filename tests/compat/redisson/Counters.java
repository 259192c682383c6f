// Redisson's Cluster client, as test_resharding.py describes.
import org.redisson.Redisson;

public class Counters {
    public static void main(String[] arguments) {
        try {
            var client = Redisson.create(Defaults.config());
            for (long round = 1; ; round++) {
                for (int key = 0; key < 16; key++) {
                    long value = client.getAtomicLong("redisson:" + key).incrementAndGet();
                    if (value != round) throw new AssertionError("wanted " + round + ", got " + value);
                    value = client.getAtomicLong("redisson:" + key).get(); // From a replica.
                    if (value != round) throw new AssertionError("wanted " + round + ", read " + value);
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
