// Lettuce's Cluster client, as test_every_master.py describes.
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScanArgs;
import io.lettuce.core.ScanIterator;
import io.lettuce.core.ScriptOutputType;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import java.util.Arrays;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicLong;

public class EveryMaster {
    static final AtomicLong events = new AtomicLong();

    static long subscribe(RedisClusterClient client) {
        var connection = client.connectPubSub();
        connection.setNodeMessagePropagation(true);
        connection.addListener(new RedisPubSubAdapter<>() {
            @Override
            public void message(String channel, String key) {
                events.incrementAndGet();
            }
        });
        connection.sync().upstream().commands().subscribe("__keyevent@0__:set");
        return 0;
    }

    public static void main(String[] arguments) {
        var client = RedisClusterClient.create(Arrays.stream(System.getenv("CLUSTER_PORTS").split(","))
            .map(port -> RedisURI.create("127.0.0.1", Integer.parseInt(port))).toList());
        var commands = client.connect().sync();
        for (var lines = new Scanner(System.in); lines.hasNextLine();) {
            try {
                long result = switch (lines.nextLine()) {
                    case "scan" -> ScanIterator.scan(commands, ScanArgs.Builder.limit(20)).stream().count();
                    case "keys" -> commands.keys("*").size();
                    case "dbsize" -> commands.dbsize();
                    case "script" -> commands.upstream().asMap().values().stream().mapToLong(
                        node -> node.<Long>eval("return #redis.call('KEYS', '*')", ScriptOutputType.INTEGER)).sum();
                    case "flush" -> commands.flushdb().equals("OK") ? 0 : 1;
                    case "subscribe" -> subscribe(client);
                    case "events" -> events.get();
                    default -> {
                        client.refreshPartitions();
                        yield 0;
                    }
                };
                System.out.println(result);
            } catch (RuntimeException error) {
                System.out.println(error.getMessage());
            }
        }
        System.exit(0);
    }
}
