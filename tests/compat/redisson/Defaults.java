// Redisson's default options, for database 12 at $PORT, or for Cluster mode if $CLUSTER_PORTS is set.
import org.redisson.config.Config;

class Defaults {
    static Config config() {
        Config config = new Config();
        String ports = System.getenv("CLUSTER_PORTS");
        if (ports == null) config.useSingleServer().setAddress("redis://127.0.0.1:" + System.getenv("PORT")).setDatabase(12);
        else for (String port : ports.split(",")) config.useClusterServers().addNodeAddress("redis://127.0.0.1:" + port);
        return config;
    }
}
