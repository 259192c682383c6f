// Redisson, in database 12, through two nodes, or in Cluster mode if $CLUSTER_PORTS is set. The argument says what is
// used: `objects`, `notifications`, or `limiters`, of which test_rate_limiters.py says what is asked.
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.api.RBlockingQueue;
import org.redisson.api.RBucket;
import org.redisson.api.RLock;
import org.redisson.api.RMap;
import org.redisson.api.RMapCache;
import org.redisson.api.RateType;
import org.redisson.api.RedissonClient;
import org.redisson.api.map.event.EntryUpdatedListener;
import org.redisson.api.options.LocalCachedMapOptions;
import org.redisson.config.Config;

public class Driver {
    static final int ROUND = Integer.parseInt(System.getenv("ROUND"));
    static final RedissonClient one = connect("PORT"), other = connect("OTHER_PORT");

    static RedissonClient connect(String port) {
        if (System.getenv("CLUSTER_PORTS") != null) return Redisson.create(Defaults.config());
        Config config = new Config().setMinCleanUpDelay(1800); // No timer brings in a script after round 1.
        config.useSingleServer().setAddress("redis://127.0.0.1:" + System.getenv(port)).setDatabase(12)
            .setConnectionMinimumIdleSize(4).setTimeout(30_000);
        return Redisson.create(config);
    }

    static void expect(Object wanted, Object got) {
        if (!Objects.equals(wanted, got)) throw new AssertionError("wanted " + wanted + ", got " + got);
    }

    // In eight threads, through both nodes in turn. The results are sorted.
    static List<Integer> sideBySide(int count, Function<RedissonClient, Integer> work) throws Exception {
        List<Callable<Integer>> calls = new ArrayList<>();
        for (int i = 0; i < count; i++) {
            RedissonClient client = i % 2 == 0 ? one : other;
            calls.add(() -> work.apply(client));
        }
        List<Integer> results = new ArrayList<>();
        for (var result : Executors.newFixedThreadPool(8).invokeAll(calls)) results.add(result.get());
        results.sort(null);
        return results;
    }

    static List<Integer> range(int first, int count) {
        return IntStream.range(first, first + count).boxed().toList();
    }

    // A count that is read and written under the lock misses nothing.
    static void lock(String name, Function<RedissonClient, RLock> kind) throws Exception {
        one.getBucket(name).setIfAbsent(0);
        expect(range(40 * (ROUND - 1), 40), sideBySide(40, client -> {
            RLock lock = kind.apply(client);
            lock.lock();
            lock.lock();
            expect(2, lock.getHoldCount());
            RBucket<Integer> count = client.getBucket(name);
            int before = count.get();
            count.set(before + 1);
            lock.unlock();
            lock.unlock();
            return before;
        }));
    }

    static void mapCache() throws Exception {
        RMapCache<String, Integer> map = one.getMapCache("map"), same = other.getMapCache("map");
        expect(ROUND == 1 ? null : ROUND - 1, map.put("round", ROUND, 1, TimeUnit.HOURS));
        CompletableFuture<List<Integer>> told = new CompletableFuture<>();
        same.addListener((EntryUpdatedListener<String, Integer>) event -> {
            if (event.getKey().equals("told")) told.complete(List.of(event.getOldValue(), event.getValue()));
        });
        map.put("told", 1);
        map.put("told", 2);
        expect(List.of(1, 2), told.get());
        expect(2, map.remove("told"));
        expect(null, map.put("brief", 1, 100, TimeUnit.MILLISECONDS));
        Thread.sleep(150);
        expect(null, same.get("brief"));
        expect(ROUND, same.get("round"));
        var added = sideBySide(16, client -> client.getMapCache("map").fastPutIfAbsent("first" + ROUND, 1) ? 1 : 0);
        expect(1, added.stream().mapToInt(n -> n).sum());
    }

    @SuppressWarnings("deprecation") // The successor of the delayed queue is not in the open edition.
    static void queues() throws Exception {
        RBlockingQueue<Integer> queue = one.getBlockingQueue("queue");
        var delayed = one.getDelayedQueue(queue);
        for (int n = 0; n < 100; n++) {
            if (n % 2 == 0) delayed.offer(n, 300, TimeUnit.MILLISECONDS);
            else queue.put(n);
        }
        expect(range(0, 100), sideBySide(100,
            client -> client.<Integer>getBlockingQueue("queue").takeAsync().toCompletableFuture().join()));
        expect(0, queue.size() + delayed.size());
    }

    static void objects() throws Exception {
        lock("plain", client -> client.getLock("plain lock"));
        lock("fair", client -> client.getFairLock("fair lock"));
        lock("write", client -> client.getReadWriteLock("write lock").writeLock());
        mapCache();
        queues();
    }

    // Waiters and caches depend on messages. In Cluster mode, Redisson sends them over shard channels if it can.
    static void notifications() throws Exception {
        // The lease outlasts the test, so only the message of unlock() can wake the waiter.
        RLock held = one.getLock("held");
        held.lock(1, TimeUnit.HOURS);
        var waiter = other.getLock("held").lockAsync(1, TimeUnit.HOURS, 1).toCompletableFuture();
        Thread.sleep(300);
        expect(false, waiter.isDone());
        held.unlock();
        waiter.get();

        one.getLock("abandoned").lock(300, TimeUnit.MILLISECONDS);
        expect(true, other.getLock("abandoned").tryLock(1, 1, TimeUnit.HOURS));

        var permit = other.getSemaphore("semaphore").acquireAsync().toCompletableFuture();
        one.getSemaphore("semaphore").release();
        permit.get();

        var options = LocalCachedMapOptions.<String, Integer>name("cached");
        RMap<String, Integer> map = one.getLocalCachedMap(options), same = other.getLocalCachedMap(options);
        for (int n = 0; n < 10; n++) {
            map.put("key", n);
            while (!Objects.equals(n, same.get("key"))) Thread.sleep(5);
        }

        CompletableFuture<String> heard = new CompletableFuture<>();
        other.getTopic("topic").addListener(String.class, (channel, message) -> heard.complete(message));
        long listeners = one.getTopic("topic").publish("news");
        expect("news", heard.get());
        if (System.getenv("CLUSTER_PORTS") == null) expect(1L, listeners); // Cluster mode counts one node.
    }

    static void limiters() throws Exception {
        expect(ROUND == 1, one.getRateLimiter("visitor").trySetRate(RateType.OVERALL, 300, Duration.ofHours(1)));
        var answers = sideBySide(200, client -> client.getRateLimiter("visitor").tryAcquire() ? 1 : 0);
        expect(List.of(200, 100, 0).get(ROUND - 1), answers.stream().mapToInt(n -> n).sum());
    }

    public static void main(String[] arguments) {
        try {
            if (arguments[0].equals("objects")) objects();
            else if (arguments[0].equals("notifications")) notifications();
            else limiters();
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.out.println("ok");
        System.exit(0);
    }
}
