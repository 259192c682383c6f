/* config_foreign.c - well-known options of Redis and etcd, and their equivalents here. */
#include "node/config/config.h"

/* A name that ends with * matches as a prefix. The first match wins. */
static const struct {
    const char *advice;
    const char *names;
} foreign[] = {
    {"it is part of client = host:port", "port bind"},
    {"not supported: the kernel chooses", "bind-source-addr"},
    {"not supported: put unixsocket in a setgid directory of that group", "unixsocketgroup"},
    {"use tls-client = host:port; without it client itself uses TLS", "tls-port"},
    {"use tls-cert-file", "cert-file"},
    {"use tls-key-file", "key-file"},
    {"use tls-ca-cert-file, one file with all CAs", "trusted-ca-file tls-ca-cert-dir"},
    {"use tls-auth-clients", "client-cert-auth"},
    {"use tls-crl-file", "client-crl-file"},
    {"use peer-ca-cert-file", "peer-trusted-ca-file"},
    {"nodes use mutual TLS with peer-cert-file, peer-key-file and peer-ca-cert-file",
     "tls-replication tls-cluster tls-client-cert-file tls-client-key-file peer-client-*"},
    {"not supported: a certificate names its user or member (docs/operating/security.md)",
     "client-cert-* peer-cert-*"},
    {"not supported: deploy/certs makes certificates", "auto-tls peer-auto-tls"},
    {"not supported: keys are read without a passphrase",
     "tls-key-file-pass tls-client-key-file-pass"},
    {"not supported: TLS 1.2 and 1.3 with AEAD ciphers are used, and no session is resumed",
     "tls-* cipher-suites"},
    {"use advertise-tls-cluster-client", "cluster-announce-tls-port"},
    {"it is 60 s unless CONFIG SET changes it; idle-timeout closes idle clients", "tcp-keepalive"},
    {"not supported: the backlog is fixed", "tcp-backlog"},
    {"use idle-timeout, in milliseconds, or as 300s", "timeout"},
    {"use max-connections", "maxclients"},
    {"nodes authenticate with peer-cert-file; a joining node uses join-user and join-password",
     "masterauth masteruser"},
    {"not supported: a listener beyond loopback needs TLS and passwords, or insecure",
     "protected-mode"},
    {"users are lines of the file that aclfile names, or are made by ACL SETUSER", "user acl*"},
    {"there are no tokens: a connection authenticates with AUTH or a certificate", "auth-token*"},
    {"only a directive of redis-server mode; deny the command with an ACL rule", "rename-command"},
    {"use data", "dir data-dir"},
    {"not supported: all files are in the data directory",
     "dbfilename cluster-config-file wal-dir"},
    {"not supported: each write is on the disks of a quorum before it is acknowledged",
     "append* aof-* auto-aof-* no-appendfsync-on-rewrite rdb* save stop-writes-on-bgsave-error"},
    {"a replicated setting: use CONFIG SET on the running cluster; see also max-index-memory",
     "maxmemory maxmemory-policy"},
    {"a replicated setting: use CONFIG SET on the running cluster",
     "hnsw data-layout client-scope"},
    {"not supported: only maxmemory and maxmemory-policy control eviction", "maxmemory-*"},
    {"use log-level", "loglevel"},
    {"not supported: the log goes to standard error", "logfile syslog-* log-outputs"},
    {"not supported: a node stays in the foreground; see deploy/kvnode.service",
     "daemonize supervised pidfile"},
    {"not supported: a node reads one file", "include"},
    {"not supported: there are no modules", "loadmodule"},
    {"the members are named by cluster, the same line on each of them",
     "replicaof slaveof discovery*"},
    {"use advertise-client", "replica-announce-* slave-announce-*"},
    {"not supported: every member takes part, and the leader is elected",
     "replica-* slave-* repl-*"},
    {"not supported: a write always needs a quorum", "min-replicas-* min-slaves-*"},
    {"use retention", "repl-backlog-size snapshot-count"},
    {"every node answers clients of Sentinel, for the name in sentinel-master", "sentinel"},
    {"clients of Redis Cluster are served where cluster-client listens", "cluster-enabled"},
    {"it is part of peer = host:port", "cluster-port"},
    {"use advertise-peer", "cluster-announce-bus-port"},
    {"use advertise-cluster-client", "cluster-announce-*"},
    {"use election-timeout", "cluster-node-timeout"},
    {"not supported: all members hold all keys", "cluster-*"},
    {"other clients are served while a script runs, and script-time-limit aborts it",
     "lua-time-limit busy-reply-threshold"},
    {"use output-limit", "client-output-buffer-limit"},
    {"use max-inflight", "client-query-buffer-limit"},
    {"use max-value", "proto-max-bulk-len max-request-bytes"},
    {"not supported: the threads of io-threads always read, too", "io-threads-do-reads"},
    {"not supported: how a type is stored is fixed",
     "hash-* list-* set-max-* zset-* query-* hll-* stream-node-max-bytes"},
    {"not supported: memory is freed in the background", "lazyfree-*"},
    {"not supported: a node does this automatically", "active* hz dynamic-hz"},
    {"not supported", "set-proc-title proc-title-template initial-election-tick-advance"},
    {"use client, as host:port", "listen-client-urls"},
    {"use http, as host:port", "listen-client-http-urls listen-metrics-urls"},
    {"use peer, as host:port", "listen-peer-urls"},
    {"use advertise-client, as host:port", "advertise-client-urls"},
    {"use advertise-peer, as host:port", "initial-advertise-peer-urls"},
    {"use cluster, with addresses as host:port", "initial-cluster"},
    {"use cluster-token", "initial-cluster-token"},
    {"not supported: cluster is used at the first start only", "initial-cluster-state"},
    {"use heartbeat", "heartbeat-interval"},
    {"not supported; CONFIG GET limit-* shows what bounds a transaction", "max-txn-ops"},
    {"not supported: the disk is the limit; see max-index-memory", "quota-backend-bytes"},
    {"compaction runs automatically; see compaction-rate and retention",
     "max-snapshots max-wals auto-compaction-*"},
    {"it is a command: kvnode recover --force --data DIR", "force-new-cluster"},
    {"use log-format", "logger"},
    {"use --config FILE", "config-file"},
};

const char *config_foreign(struct slice name, bool by_prefix)
{
    char dashed[40] = ""; /* longer than every name */
    for (uint64_t i = 0; i < name.size && i + 1 < sizeof dashed; i++) {
        dashed[i] = name.data[i] == '_' ? '-' : (char)name.data[i];
    }
    for (uint32_t i = 0; i < sizeof foreign / sizeof foreign[0]; i++) {
        for (const char *at = foreign[i].names; *at != 0; at += strspn(at, " *")) {
            const size_t size = strcspn(at, " *");
            const bool is_prefix = at[size] == '*';
            const bool fits = is_prefix ? name.size >= size : name.size == size;
            if (fits && is_prefix == by_prefix && strncasecmp(dashed, at, size) == 0) {
                return foreign[i].advice;
            }
            at += size;
        }
    }
    return NULL;
}
