// Both repositories of Spring Session, in database 6. The indexed one learns of ends by keyspace notifications.
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.listener.ChannelTopic;
import org.springframework.data.redis.listener.PatternTopic;
import org.springframework.data.redis.listener.RedisMessageListenerContainer;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;
import org.springframework.session.data.redis.config.ConfigureNotifyKeyspaceEventsAction;
import org.springframework.session.events.AbstractSessionEvent;
import org.springframework.session.events.SessionCreatedEvent;
import org.springframework.session.events.SessionDeletedEvent;
import org.springframework.session.events.SessionExpiredEvent;

public class Driver {
    static final int DATABASE = 6;
    static final BlockingQueue<AbstractSessionEvent> events = new LinkedBlockingQueue<>();

    static void expect(Object wanted, Object got) {
        if (!Objects.equals(wanted, got)) throw new AssertionError("wanted " + wanted + ", got " + got);
    }

    // Whoever started this program bounds its time.
    static void await(Class<?> kind, Session session) throws InterruptedException {
        AbstractSessionEvent event;
        do event = events.take();
        while (!kind.isInstance(event) || !event.getSessionId().equals(session.getId()));
    }

    static <S extends Session> void life(SessionRepository<S> sessions, int attributes) {
        S session = sessions.createSession();
        for (int i = 0; i < attributes; i++) session.setAttribute("item" + i, List.of(i));
        sessions.save(session);
        String before = session.getId();
        session = sessions.findById(before);
        session.removeAttribute("item0");
        String after = session.changeSessionId();
        sessions.save(session);
        expect(null, sessions.findById(before));
        expect(attributes - 1, sessions.findById(after).getAttributeNames().size());
        expect(List.of(1), sessions.findById(after).getAttribute("item1"));
        sessions.deleteById(after);
        expect(null, sessions.findById(after));
    }

    static <S extends Session> S login(SessionRepository<S> sessions, String user, int seconds) {
        S session = sessions.createSession();
        session.setAttribute(RedisIndexedSessionRepository.PRINCIPAL_NAME_INDEX_NAME, user);
        session.setMaxInactiveInterval(Duration.ofSeconds(seconds));
        sessions.save(session);
        return session;
    }

    // As @EnableRedisIndexedHttpSession puts it together.
    static RedisIndexedSessionRepository indexed(RedisTemplate<String, Object> template) {
        new ConfigureNotifyKeyspaceEventsAction().configure(template.getConnectionFactory().getConnection());
        var sessions = new RedisIndexedSessionRepository(template);
        sessions.setDatabase(DATABASE);
        sessions.setApplicationEventPublisher(event -> events.add((AbstractSessionEvent) event));
        var listener = new RedisMessageListenerContainer();
        listener.setConnectionFactory(template.getConnectionFactory());
        listener.setMaxSubscriptionRegistrationWaitingTime(30_000);
        listener.addMessageListener(sessions, List.of(new ChannelTopic(sessions.getSessionDeletedChannel()),
                new ChannelTopic(sessions.getSessionExpiredChannel()),
                new PatternTopic(sessions.getSessionCreatedChannelPrefix() + "*")));
        listener.afterPropertiesSet();
        listener.start();
        return sessions;
    }

    public static void main(String[] arguments) throws Exception {
        var factory = new LettuceConnectionFactory("127.0.0.1", Integer.parseInt(System.getenv("PORT")));
        factory.setDatabase(DATABASE);
        factory.afterPropertiesSet();
        var template = new RedisTemplate<String, Object>();
        template.setConnectionFactory(factory);
        template.setKeySerializer(RedisSerializer.string());
        template.setHashKeySerializer(RedisSerializer.string());
        template.afterPropertiesSet();

        var indexed = indexed(template);
        for (int attributes : List.of(2, 200)) {
            life(new RedisSessionRepository(template), attributes);
            life(indexed, attributes);
        }
        Session session = login(indexed, "ada", 1800);
        await(SessionCreatedEvent.class, session);
        expect(Set.of(session.getId()), indexed.findByPrincipalName("ada").keySet());
        indexed.deleteById(session.getId());
        await(SessionDeletedEvent.class, session);
        // Behind the proxy, the listener is on another node than the connection that has enabled the notifications.
        Set<String> expiring = new HashSet<>();
        for (int i = 0; i < 10; i++) expiring.add(login(indexed, "ada", 1).getId());
        while (!expiring.isEmpty()) {
            if (events.take() instanceof SessionExpiredEvent event) expiring.remove(event.getSessionId());
        }
        expect(Set.of(), indexed.findByPrincipalName("ada").keySet());
        System.out.println("ok");
        System.exit(0);
    }
}
