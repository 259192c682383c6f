// Usage: java films.Driver --port=PORT. A Spring Boot application that asserts its results.
package films;

import com.redis.om.spring.annotations.EnableRedisDocumentRepositories;
import com.redis.om.spring.annotations.ReducerFunction;
import com.redis.om.spring.indexing.RediSearchIndexer;
import com.redis.om.spring.search.stream.EntityStream;
import java.util.List;
import java.util.Set;
import java.util.stream.Collectors;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.data.domain.Example;
import org.springframework.data.domain.PageRequest;
import org.springframework.data.domain.Sort;
import org.springframework.data.geo.Distance;
import org.springframework.data.geo.Metrics;
import org.springframework.data.geo.Point;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisClientConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.util.Streamable;

@SpringBootApplication
@EnableRedisDocumentRepositories(basePackages = "films")
public class Driver {
    static final String FOX = "20th Century-Fox";

    @Bean
    JedisConnectionFactory jedisConnectionFactory(@Value("${port}") int port) {
        return new JedisConnectionFactory(new RedisStandaloneConfiguration("127.0.0.1", port),
            JedisClientConfiguration.builder().readTimeout(java.time.Duration.ofSeconds(60)).usePooling().build());
    }

    static void equal(Object actual, Object expected) {
        if (!expected.equals(actual)) throw new AssertionError("got " + actual + ", expected " + expected);
    }

    static void expectYears(Iterable<Film> films, Integer... years) {
        equal(Streamable.of(films).stream().map(Film::getYear).sorted().toList(), List.of(years));
    }

    static void queries(Films films) {
        equal(films.count(), 3L);
        expectYears(films.findByStudioAndYearBetween(FOX, 1960, 1978), 1977);
        expectYears(films.findByGenresContainingAll(Set.of("space", "war")), 1977);
        expectYears(films.findAll(PageRequest.of(1, 2, Sort.by("year"))), 1979);
        expectYears(films.search("war"), 1966, 1977);
        expectYears(films.findByPlaceNear(new Point(-0.12, 51.5), new Distance(50, Metrics.KILOMETERS)), 1977, 1979);
        equal(Streamable.of(films.getAllGenres()).toSet(), Set.of("space", "war"));
    }

    // These pages come from cursors.
    static void pages(Films films) {
        var example = Example.of(Film.of(null, null, FOX, null, null));
        var first = films.findAll(example, PageRequest.of(0, 1, Sort.by("year")));
        equal(first.getTotalElements(), 2L);
        expectYears(first.and(films.findAll(example, first.nextPageable())), 1977, 1979);
    }

    static void streams(EntityStream entities) {
        expectYears(entities.of(Film.class).filter(Film$.YEAR.gt(1970)).collect(Collectors.toList()), 1977, 1979);
        var groups = entities.of(Film.class).groupBy(Film$.STUDIO).reduce(ReducerFunction.COUNT).as("films").aggregate();
        equal(groups.getRows().stream().map(row -> row.getLong("films")).sorted().toList(), List.of(1L, 2L));
    }

    public static void main(String[] arguments) {
        try (var context = SpringApplication.run(Driver.class, arguments)) {
            Films films = context.getBean(Films.class);
            films.save(Film.of("Star Wars", 1977, FOX, Set.of("space", "war"), new Point(-0.27, 51.66)));
            films.saveAll(List.of(Film.of("War and Peace", 1966, "Mosfilm", Set.of("war"), new Point(37.62, 55.75)),
                Film.of("Alien", 1979, FOX, Set.of("space"), new Point(-0.46, 51.41))));
            streams(context.getBean(EntityStream.class));
            queries(films);
            pages(films);
            films.deleteAll();
            equal(films.count(), 0L);

            RediSearchIndexer indexer = context.getBean(RediSearchIndexer.class);
            equal(indexer.indexExistsFor(Film.class), true);
            indexer.dropIndexFor(Film.class);
            equal(indexer.indexExistsFor(Film.class), false);
        }
    }
}
