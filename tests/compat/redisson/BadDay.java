// The steps of test_bad_day.py for Redisson's blocking and delayed queues, in database 12 or in Cluster mode. A job is
// its number, optionally followed by a space and a text. Results are published to a topic.
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Arrays;
import java.util.Base64;
import java.util.Locale;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RBlockingQueue;
import org.redisson.api.RedissonClient;

@SuppressWarnings("deprecation") // The successor of the delayed queue is not in the open edition.
public class BadDay {
    static final String RUNS = System.getenv("RUNS");
    static final RedissonClient client = Redisson.create(Defaults.config());
    static final RBlockingQueue<String> queue = client.getBlockingQueue("jobs");

    static void perform(String job) {
        String[] parts = job.split(" ");
        try {
            Files.writeString(Path.of(RUNS), parts[0] + "\n", StandardOpenOption.APPEND);
            while (Files.exists(Path.of(RUNS + "." + parts[0]))) Thread.sleep(20);
            if (parts.length > 1) client.getTopic("results").publish(parts[1].toUpperCase(Locale.ROOT));
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static void work() throws Exception {
        var threads = Executors.newCachedThreadPool();
        client.getDelayedQueue(queue); // This starts the task that moves due jobs.
        queue.subscribeOnElements(job -> {
            threads.execute(() -> perform(job));
            return CompletableFuture.completedFuture(null);
        });
        Thread.currentThread().join();
    }

    static void submit(int first, int count, int delay) {
        var delayed = client.getDelayedQueue(queue);
        for (int n = first; n < first + count; n++) {
            if (delay == 0) queue.add("" + n);
            else delayed.offer("" + n, delay, TimeUnit.SECONDS);
        }
    }

    static void queued() {
        client.getDelayedQueue(queue).readAll().forEach(System.out::println);
        queue.readAll().forEach(System.out::println);
    }

    static void large(int size) throws Exception {
        byte[] bytes = new byte[size];
        new Random().nextBytes(bytes);
        String text = Base64.getEncoder().encodeToString(bytes).substring(0, size);
        CompletableFuture<String> result = new CompletableFuture<>();
        client.getTopic("results").addListener(String.class, (channel, message) -> result.complete(message));
        queue.add("0 " + text);
        if (!result.get().equals(text.toUpperCase(Locale.ROOT))) throw new AssertionError("the result is not intact");
    }

    public static void main(String[] arguments) {
        try {
            int[] numbers = Arrays.stream(arguments).skip(1).mapToInt(Integer::parseInt).toArray();
            switch (arguments[0]) {
                case "work" -> work();
                case "submit" -> submit(numbers[0], numbers[1], numbers[2]);
                case "queued" -> queued();
                case "large" -> large(numbers[0]);
                default -> throw new IllegalArgumentException(arguments[0]);
            }
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.out.println("ok");
        System.exit(0);
    }
}
