// Lettuce's Cluster client, as test_resharding.py describes.
import io.lettuce.core.RedisURI;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import java.time.Duration;
import java.util.Arrays;

public class Counters {
    public static void main(String[] arguments) {
        try {
            var client = RedisClusterClient.create(Arrays.stream(System.getenv("CLUSTER_PORTS").split(","))
                .map(port -> RedisURI.create("127.0.0.1", Integer.parseInt(port))).toList());
            if (arguments[0].equals("refresh")) {
                client.setOptions(ClusterClientOptions.builder().topologyRefreshOptions(
                    ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(5)).build()).build());
            }
            var commands = client.connect().sync();
            for (long round = 1; ; round++) {
                for (int key = 0; key < 16; key++) {
                    long value = commands.incr("lettuce:" + key);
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
