package films;

import com.redis.om.spring.repository.RedisDocumentRepository;
import java.util.List;
import java.util.Set;
import org.springframework.data.geo.Distance;
import org.springframework.data.geo.Point;

public interface Films extends RedisDocumentRepository<Film, String> {
    List<Film> findByStudioAndYearBetween(String studio, int first, int last);
    List<Film> findByGenresContainingAll(Set<String> genres);
    List<Film> findByPlaceNear(Point center, Distance radius);
    List<Film> search(String text);
    Iterable<String> getAllGenres();
}
