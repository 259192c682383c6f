// Redisson's listeners, in database 12. They are registered through $PORT, and the changes are made through $OTHER_PORT.
// The server must send all keyspace events. Each listener must get exactly the events that it gets from Redis.
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.function.BiFunction;
import org.redisson.Redisson;
import org.redisson.api.*;
import org.redisson.api.listener.*;
import org.redisson.api.map.event.EntryExpiredListener;
import org.redisson.api.stream.*;
import org.redisson.config.Config;

public class Listeners {
    static final int CHANGES = 10, ENTRIES = 50;
    static final List<String> NAMES = List.of("b", "f", "c", "g", "a", "d"); // Two in each third of the slots.
    static final RedissonClient listening = connect("PORT"), writing = connect("OTHER_PORT");
    static final Map<String, Integer> wanted = new TreeMap<>(), heard = new ConcurrentHashMap<>();

    static RedissonClient connect(String port) {
        Config config = new Config().setMinCleanUpDelay(1).setMaxCleanUpDelay(1);
        config.useSingleServer().setAddress("redis://127.0.0.1:" + System.getenv(port)).setDatabase(12)
            .setConnectionMinimumIdleSize(4).setTimeout(30_000);
        return Redisson.create(config);
    }

    static void mapCaches() {
        for (String name : NAMES) {
            wanted.put(name, ENTRIES);
            listening.<Integer, Integer>getMapCache(name).addListener(
                (EntryExpiredListener<Integer, Integer>) event -> heard.merge(name, 1, Integer::sum));
            Map<Integer, Integer> entries = new TreeMap<>();
            for (int n = 0; n < ENTRIES; n++) entries.put(n, n);
            writing.<Integer, Integer>getMapCache(name).putAll(entries, 200, TimeUnit.MILLISECONDS);
        }
    }

    // Each call of `change` causes one event for a listener of this type.
    static <T extends RObject> void listen(Class<? extends ObjectListener> type, BiFunction<RedissonClient, String, T> open,
                                           BiConsumer<T, Integer> change) {
        String name = "{" + NAMES.get(wanted.size() % NAMES.size()) + "}" + wanted.size() + type.getSimpleName();
        wanted.put(name, CHANGES);
        open.apply(listening, name).addListener((ObjectListener) Proxy.newProxyInstance(
            type.getClassLoader(), new Class<?>[] {type}, (proxy, method, arguments) -> switch (method.getName()) {
                case "hashCode" -> System.identityHashCode(proxy);
                case "equals" -> proxy == arguments[0];
                case "toString" -> name;
                default -> heard.merge(name, 1, Integer::sum);
            }));
        T object = open.apply(writing, name);
        for (int n = 0; n < CHANGES; n++) change.accept(object, n);
    }

    static void strings() {
        BiFunction<RedissonClient, String, RBucket<Integer>> bucket = RedissonClient::getBucket;
        listen(IncrByListener.class, RedissonClient::getAtomicLong, (count, n) -> count.addAndGet(n % 2 == 0 ? 5 : -2));
        listen(IncrByListener.class, RedissonClient::getAtomicLong, (count, n) -> count.incrementAndGet());
        listen(SetObjectListener.class, bucket, (value, n) -> value.set(n, Duration.ofHours(1)));
        listen(DeletedObjectListener.class, bucket, (value, n) -> { value.set(n); value.delete(); });
        listen(ExpiredObjectListener.class, bucket, (value, n) -> {
            value.set(n, Duration.ofMillis(5));
            while (value.isExists()) Thread.onSpinWait();
        });
    }

    static void collections() {
        BiFunction<RedissonClient, String, RList<Integer>> list = RedissonClient::getList;
        listen(ListAddListener.class, list, (items, n) -> items.add(n));
        listen(ListInsertListener.class, list, (items, n) -> { items.add(n); items.addAfter(n, -1); });
        listen(ListSetListener.class, list, (items, n) -> { items.add(n); items.fastSet(0, n); });
        listen(ListRemoveListener.class, list, (items, n) -> { items.add(n); items.remove(n); });
        listen(ListTrimListener.class, list, (items, n) -> { items.addAll(List.of(n, n)); items.trim(0, 0); });
        BiFunction<RedissonClient, String, RDeque<Integer>> deque = RedissonClient::getDeque;
        listen(DequeAddFirstListener.class, deque, (items, n) -> items.addFirst(n));
        listen(DequeAddLastListener.class, deque, (items, n) -> items.addLast(n));

        BiFunction<RedissonClient, String, RMap<Integer, Integer>> map = RedissonClient::getMap;
        listen(MapPutListener.class, map, (fields, n) -> fields.put(n, n));
        listen(MapRemoveListener.class, map, (fields, n) -> { fields.put(n, n); fields.remove(n); });

        BiFunction<RedissonClient, String, RSet<Integer>> set = RedissonClient::getSet;
        writing.getSet("source").add(1);
        listen(SetAddListener.class, set, (members, n) -> members.add(n));
        listen(SetRemoveListener.class, set, (members, n) -> { members.add(n); members.remove(n); });
        listen(SetRemoveRandomListener.class, set, (members, n) -> { members.add(n); members.removeRandom(); });
        listen(SetUnionStoreListener.class, set, (members, n) -> members.union("source"));
        listen(SetInterStoreListener.class, set, (members, n) -> members.intersection("source"));
        listen(SetDiffStoreListener.class, set, (members, n) -> members.diff("source"));

        BiFunction<RedissonClient, String, RScoredSortedSet<Integer>> ranks = RedissonClient::getScoredSortedSet;
        writing.getScoredSortedSet("scores").add(1, 1);
        listen(ScoredSortedSetAddListener.class, ranks, (members, n) -> members.add(n, n));
        listen(ScoredSortedSetIncrListener.class, ranks, (members, n) -> members.addScore(0, 1));
        listen(ScoredSortedSetRemoveListener.class, ranks, (members, n) -> { members.add(n, n); members.remove(n); });
        listen(ScoredSortedSetUnionStoreListener.class, ranks, (members, n) -> members.union("scores"));
        listen(ScoredSortedSetInterStoreListener.class, ranks, (members, n) -> members.intersection("scores"));
        listen(ScoredSortedSetDiffStoreListener.class, ranks, (members, n) -> members.diff("scores"));
    }

    static void streams() {
        BiFunction<RedissonClient, String, RStream<Integer, Integer>> stream = RedissonClient::getStream;
        BiConsumer<RStream<Integer, Integer>, Integer> add = (entries, n) -> entries.add(StreamAddArgs.entry(n, n));
        BiConsumer<RStream<Integer, Integer>, Integer> group =
            (entries, n) -> entries.createGroup(StreamCreateGroupArgs.name("group" + n).makeStream());
        var consumer = group.andThen((entries, n) -> entries.createConsumer("group" + n, "me"));
        listen(StreamAddListener.class, stream, add);
        listen(StreamRemoveListener.class, stream, (entries, n) -> entries.remove(entries.add(StreamAddArgs.entry(n, n))));
        listen(StreamTrimListener.class, stream, add.andThen((entries, n) -> entries.trim(StreamTrimArgs.maxLen(0).noLimit())));
        listen(StreamCreateGroupListener.class, stream, group);
        listen(StreamRemoveGroupListener.class, stream, group.andThen((entries, n) -> entries.removeGroup("group" + n)));
        listen(StreamCreateConsumerListener.class, stream, consumer);
        listen(StreamRemoveConsumerListener.class, stream,
            consumer.andThen((entries, n) -> entries.removeConsumer("group" + n, "me")));
    }

    public static void main(String[] arguments) {
        try {
            mapCaches();
            strings();
            collections();
            streams();
            for (int waited = 0; waited < 3000 && !wanted.equals(heard); waited++) Thread.sleep(10);
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        wanted.forEach((name, count) -> {
            if (!count.equals(heard.get(name))) System.err.println(name + ": " + heard.get(name) + " of " + count + " events");
        });
        if (wanted.equals(heard)) System.out.println("ok");
        System.exit(0);
    }
}
