#include "node/config/redis_directives.h"

#include "node/config/redis_conf.h"

#define FIELD(field)                                                                               \
    .offset = offsetof(struct redis_conf, field), .size = sizeof(((struct redis_conf *)0)->field)
#define IGNORED(type, list)                                                                        \
    {                                                                                              \
        DIRECTIVE_IGNORED_##type, .names = (list)                                                  \
    }

/* The first match wins. */
static const struct redis_directive directives[] = {
    /* Translated. */
    {DIRECTIVE_OPTION,
     .names = "aclfile databases latency-monitor-threshold notify-keyspace-events "
              "requirepass slowlog-log-slower-than stream-node-max-entries "
              "tls-auth-clients tls-ca-cert-file tls-cert-file tls-key-file "
              "tracking-table-max-keys unixsocket unixsocketperm search-timeout"},
    {DIRECTIVE_CAPACITY, .names = "io-threads", .option = "io-threads"},
    {DIRECTIVE_CAPACITY, .names = "maxclients", .option = "max-connections"},
    {DIRECTIVE_OPTION, .names = "commandlog-execution-slower-than",
     .option = "slowlog-log-slower-than"},
    {DIRECTIVE_CAPACITY, .names = "slowlog-max-len commandlog-slow-execution-max-len",
     .option = "slowlog-max-len"},
    {DIRECTIVE_TIMEOUT, .names = "timeout"},
    {DIRECTIVE_BULK_SIZE, .names = "proto-max-bulk-len"},
    {DIRECTIVE_PROTECTED_MODE, .names = "protected-mode"},
    {DIRECTIVE_LOG_LEVEL, .names = "loglevel"},
    {DIRECTIVE_LOG_FORMAT, .names = "log-format"},
    {DIRECTIVE_FLAG, .names = "appendonly", FIELD(appendonly)},
    {DIRECTIVE_FLAG, .names = "daemonize", FIELD(daemonize)},
    {DIRECTIVE_FLAG, .names = "ignore-redis-files", FIELD(ignore_redis_files)},
    {DIRECTIVE_TEXT, .names = "logfile", FIELD(logfile)},
    {DIRECTIVE_TEXT, .names = "pidfile", FIELD(pidfile)},
    {DIRECTIVE_TEXT, .names = "maxmemory-policy", FIELD(maxmemory_policy)},
    {DIRECTIVE_PATH, .names = "dir", FIELD(dir)},
    {DIRECTIVE_PATH, .names = "include", FIELD(include)},
    {DIRECTIVE_FILE_NAME, .names = "dbfilename", FIELD(dbfilename)},
    {DIRECTIVE_FILE_NAME, .names = "appendfilename", FIELD(appendfilename)},
    {DIRECTIVE_FILE_NAME, .names = "appenddirname", FIELD(appenddirname)},
    {DIRECTIVE_PORT, .names = "port", FIELD(port)},
    {DIRECTIVE_PORT, .names = "tls-port", FIELD(tls_port)},
    {DIRECTIVE_SIZE, .names = "maxmemory", FIELD(maxmemory)},
    {DIRECTIVE_SUPERVISED, .names = "supervised"},
    {DIRECTIVE_SHUTDOWN, .names = "shutdown-on-sigint", FIELD(saves_on_sigint)},
    {DIRECTIVE_SHUTDOWN, .names = "shutdown-on-sigterm", FIELD(saves_on_sigterm)},
    {DIRECTIVE_BIND, .names = "bind"},
    {DIRECTIVE_SAVE, .names = "save"},
    {DIRECTIVE_USER, .names = "user"},
    {DIRECTIVE_TLS_PROTOCOLS, .names = "tls-protocols"},

    /* Rejected. */
    {DIRECTIVE_REJECTED, "rename-command",
     .advice = "deny the command with an ACL rule, such as -flushall in a user directive"},
    {DIRECTIVE_REJECTED, "acl-pubsub-default", .except = "resetchannels",
     .advice = "give each user the rule allchannels"},
    {DIRECTIVE_REJECTED, "replicaof slaveof", .except = "no one",
     .advice = "copy from Redis with kvctl import --follow, or run a cluster of kvnode processes"},
    {DIRECTIVE_REJECTED, "min-replicas-to-write min-slaves-to-write", .except = "0",
     .advice =
         "this is a single node; in a cluster of kvnode processes, each write reaches a quorum"},
    {DIRECTIVE_REJECTED, "cluster-enabled", .except = "no",
     .advice = "use cluster-client HOST:PORT for Redis Cluster clients"},
    {DIRECTIVE_REJECTED, "sentinel",
     .advice = "the server itself answers Sentinel clients, for the name in sentinel-master"},
    {DIRECTIVE_REJECTED, "loadmodule search-* ts-* bf-* cf-*",
     .advice = "remove it; JSON and search are built in, and there are no other modules"},
    {DIRECTIVE_REJECTED, "tls-ciphers tls-ciphersuites", .except = "",
     .advice = "remove it if ECDHE with AES-GCM or ChaCha20-Poly1305 is acceptable"},
    {DIRECTIVE_REJECTED, "tls-ca-cert-dir", .except = "",
     .advice = "put all CAs into tls-ca-cert-file"},
    {DIRECTIVE_REJECTED, "tls-key-file-pass", .except = "",
     .advice = "decrypt the key with openssl pkey"},
    {DIRECTIVE_REJECTED, "tls-auth-clients-user", .except = "off",
     .advice = "name the user in the certificate as docs/operating/security.md describes"},
    {DIRECTIVE_REJECTED, "unixsocketgroup", .except = "",
     .advice = "put unixsocket in a setgid directory of that group"},
    {DIRECTIVE_REJECTED, "socket-mark-id", .except = "0",
     .advice = "match the port or the user in firewall rules"},
    {DIRECTIVE_REJECTED, "rdma-port", .except = "0", .advice = "use port or unixsocket"},
    {DIRECTIVE_REJECTED, "gopher-enabled", .except = "no", .advice = "use a Redis client"},
    {DIRECTIVE_REJECTED, "import-mode", .except = "no", .advice = "copy data with kvctl import"},
    {DIRECTIVE_REJECTED, "stream-idmp-duration stream-idmp-maxsize", .except = "100",
     .advice = "set it for each stream with XCFGSET"},
    {DIRECTIVE_REJECTED, "client tls-client", .advice = "use port, tls-port and bind"},
    {DIRECTIVE_REJECTED, "peer advertise-peer cluster join config",
     .advice = "start kvnode under its own name"},

    /* Persistence: each write is on disk before it is acknowledged. */
    IGNORED(
        FLAG,
        "aof-disable-auto-gc aof-load-broken aof-load-truncated aof-rewrite-incremental-fsync "
        "aof-timestamp-enabled aof-use-rdb-preamble no-appendfsync-on-rewrite rdb-del-sync-files "
        "rdb-save-incremental-fsync rdbchecksum rdbcompression stop-writes-on-bgsave-error"),
    IGNORED(NUMBER, "aof-load-broken-max-size aof-load-corrupt-tail-max-size "
                    "auto-aof-rewrite-min-size auto-aof-rewrite-percentage key-load-delay "
                    "loading-process-events-interval-bytes rdb-key-save-delay shutdown-timeout"),
    IGNORED(TEXT, "aof-rewrite-cpulist appendfsync rdb-version-check sanitize-dump-payload"),

    /* Replication and Redis Cluster: the directives that enable them are rejected. */
    IGNORED(
        FLAG,
        "cluster-allow-pubsubshard-when-down cluster-allow-reads-when-down "
        "cluster-allow-replica-migration cluster-replica-no-failover cluster-require-full-coverage "
        "cluster-slave-no-failover dual-channel-replication-enabled repl-disable-tcp-nodelay "
        "repl-diskless-sync repl-mptcp repl-rdb-channel replica-announced "
        "replica-ignore-disk-write-errors replica-ignore-maxmemory replica-lazy-flush "
        "replica-read-only replica-serve-stale-data slave-ignore-maxmemory slave-lazy-flush "
        "slave-read-only slave-serve-stale-data tls-cluster tls-replication"),
    IGNORED(
        NUMBER,
        "cluster-announce-bus-port cluster-announce-client-port cluster-announce-client-tls-port "
        "cluster-announce-port cluster-announce-tls-port cluster-blacklist-ttl "
        "cluster-compatibility-sample-ratio cluster-databases cluster-link-sendbuf-limit "
        "cluster-manual-failover-timeout cluster-message-gossip-perc cluster-migration-barrier "
        "cluster-node-timeout cluster-ping-interval cluster-port cluster-replica-validity-factor "
        "cluster-slave-validity-factor cluster-slot-migration-handoff-max-lag-bytes "
        "cluster-slot-migration-log-max-len cluster-slot-migration-max-archived-tasks "
        "cluster-slot-migration-sync-buffer-drain-timeout "
        "cluster-slot-migration-write-pause-timeout min-replicas-max-lag min-slaves-max-lag "
        "repl-backlog-size repl-backlog-ttl repl-diskless-sync-delay "
        "repl-diskless-sync-max-replicas repl-ping-replica-period repl-ping-slave-period "
        "repl-timeout replica-announce-port replica-full-sync-buffer-limit replica-priority "
        "slave-announce-port slave-priority slot-migration-max-failover-repl-bytes"),
    IGNORED(
        TEXT,
        "availability-zone bind-source-addr cluster-announce-client-ipv4 "
        "cluster-announce-client-ipv6 cluster-announce-hostname cluster-announce-human-nodename "
        "cluster-announce-ip cluster-config-file cluster-config-save-behavior "
        "cluster-preferred-endpoint-type masterauth masteruser primaryauth primaryuser "
        "propagation-error-behavior repl-diskless-load replica-announce-ip slave-announce-ip "
        "tls-client-cert-file tls-client-key-file tls-client-key-file-pass"),
    IGNORED(LIST, "cluster-slot-stats-enabled"),

    /* Encodings and memory management: FlashKV has its own. */
    IGNORED(FLAG, "activedefrag activerehashing disable-thp jemalloc-bg-thread "
                  "key-memory-histograms lazyexpire-nested-arbitrary-keys lazyfree-lazy-eviction "
                  "lazyfree-lazy-expire lazyfree-lazy-server-del lazyfree-lazy-user-del "
                  "lazyfree-lazy-user-flush vset-force-single-threaded-execution"),
    IGNORED(
        NUMBER,
        "active-defrag-cycle-max active-defrag-cycle-min active-defrag-cycle-us "
        "active-defrag-ignore-bytes active-defrag-max-scan-fields active-defrag-threshold-lower "
        "active-defrag-threshold-upper active-expire-effort array-slice-size array-sparse-kmax "
        "array-sparse-kmin hash-max-listpack-entries hash-max-listpack-value "
        "hash-max-ziplist-entries hash-max-ziplist-value hll-sparse-max-bytes lfu-decay-time "
        "lfu-log-factor list-compress-depth list-max-listpack-size list-max-ziplist-entries "
        "list-max-ziplist-size list-max-ziplist-value maxmemory-eviction-tenacity "
        "maxmemory-samples set-max-intset-entries set-max-listpack-entries set-max-listpack-value "
        "stream-node-max-bytes zset-max-listpack-entries zset-max-listpack-value "
        "zset-max-ziplist-entries zset-max-ziplist-value"),
    IGNORED(TEXT, "hash-seed maxmemory-clients"),

    /* Connections: output-limit, max-output and max-inflight bound the buffers. */
    IGNORED(FLAG, "mptcp tls-prefer-server-ciphers tls-session-caching"),
    IGNORED(
        NUMBER,
        "client-query-buffer-limit max-new-connections-per-cycle max-new-tls-connections-per-cycle "
        "rdma-completion-vector rdma-rx-size tcp-backlog tcp-keepalive tls-auto-reload-interval "
        "tls-session-cache-size tls-session-cache-timeout"),
    IGNORED(TEXT, "tls-dh-params-file"),
    IGNORED(LIST, "client-output-buffer-limit rdma-bind"),

    /* Scripts and debugging: script-time-limit applies, and there is no DEBUG, MODULE LOAD or CONFIG SET dir. */
    IGNORED(
        FLAG,
        "crash-log-enabled crash-memcheck-enabled enable-debug-assert lua-enable-deprecated-api "
        "lua-enable-insecure-api lua-replicate-commands use-exit-on-panic"),
    IGNORED(NUMBER, "busy-reply-threshold lua-time-limit watchdog-period"),
    IGNORED(TEXT,
            "debug-context enable-debug-command enable-module-command enable-protected-configs"),

    /* The process, its threads and its logs. */
    IGNORED(FLAG, "always-show-logo dynamic-hz extended-redis-compatibility "
                  "hide-user-data-from-log io-threads-always-active io-threads-do-reads "
                  "latency-tracking set-proc-title syslog-enabled"),
    IGNORED(NUMBER,
            "acllog-max-len commandlog-large-reply-max-len commandlog-large-request-max-len "
            "commandlog-reply-larger-than commandlog-request-larger-than events-per-io-thread hz "
            "lookahead min-io-threads-avoid-copy-reply min-string-size-avoid-copy-reply "
            "min-string-size-avoid-copy-reply-threaded prefetch-batch-max-size "
            "slowlog-entry-max-argc slowlog-entry-max-string-len"),
    IGNORED(TEXT, "bgsave-cpulist bio-cpulist locale-collate log-timestamp-format oom-score-adj "
                  "proc-title-template server-cpulist syslog-facility syslog-ident"),
    IGNORED(LIST, "ignore-warnings latency-tracking-info-percentiles oom-score-adj-values"),
};

static bool lists(const char *names, const char *name)
{
    for (const char *at = names; *at != 0; at += strspn(at, " *")) {
        const size_t size = strcspn(at, " *");
        if (strncmp(name, at, size) == 0 && (at[size] == '*' || name[size] == 0)) return true;
        at += size;
    }
    return false;
}

const struct redis_directive *redis_directives_find(const char *name)
{
    static const struct redis_directive own = {.kind = DIRECTIVE_OPTION};
    for (uint32_t i = 0; i < sizeof directives / sizeof directives[0]; i++) {
        if (lists(directives[i].names, name)) return &directives[i];
    }
    return config_option(config_find(slice_text(name))) != NULL ? &own : NULL;
}
