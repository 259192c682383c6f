// The load of `tests/bench/commands bloom`: THREADS add single items to a Bloom filter for ten million items.
// Each input line starts a round of that many milliseconds, after which the adds and the seconds are printed.
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicLong;
import org.redisson.Redisson;
import org.redisson.api.RBloomFilter;

class Bloom {
    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        RBloomFilter<String> filter = Redisson.create(Defaults.config()).getBloomFilter("bloom");
        filter.tryInit(10_000_000, 0.01);
        AtomicLong added = new AtomicLong();
        Thread[] threads = new Thread[Integer.parseInt(arguments[0])];

        for (Scanner input = new Scanner(System.in); input.hasNextLine();) {
            long nanos = 1_000_000 * Long.parseLong(input.nextLine()), first = added.get(), start = System.nanoTime();
            for (int i = 0; i < threads.length; i++) {
                threads[i] = new Thread(() -> {
                    do filter.add("item:" + added.getAndIncrement());
                    while (System.nanoTime() - start < nanos);
                });
                threads[i].start();
            }
            for (Thread thread : threads) thread.join();
            double seconds = (System.nanoTime() - start) / 1e9;
            if (!filter.contains("item:" + first)) throw new IllegalStateException("an added item is missing");
            System.out.println((added.get() - first) + " " + seconds);
        }
        System.exit(0);
    }
}
