package films;

import com.redis.om.spring.annotations.Document;
import com.redis.om.spring.annotations.Indexed;
import com.redis.om.spring.annotations.Searchable;
import java.util.Set;
import org.springframework.data.annotation.Id;
import org.springframework.data.geo.Point;

@Document
public class Film {
    @Id private String id;
    @Searchable private String title;
    @Indexed(sortable = true) private Integer year;
    @Indexed private String studio;
    @Indexed private Set<String> genres;
    @Indexed private Point place;

    static Film of(String title, Integer year, String studio, Set<String> genres, Point place) {
        Film film = new Film();
        film.title = title;
        film.year = year;
        film.studio = studio;
        film.genres = genres;
        film.place = place;
        return film;
    }

    public String getId() { return id; }
    public void setId(String id) { this.id = id; }
    public String getTitle() { return title; }
    public Integer getYear() { return year; }
    public String getStudio() { return studio; }
    public Set<String> getGenres() { return genres; }
    public Point getPlace() { return place; }
}
