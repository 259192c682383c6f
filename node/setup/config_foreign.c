/* config_foreign.c - options of Redis and etcd that people know, and what stands in their place here. */
#include "node/setup/config.h"

/* A name that ends with * stands for all that begin so: the first that fits. */
static const struct {
    const char *here;
    const char *names;
} foreign[] = {
    {"it is a part of client = host:port", "port bind"},
    {"there is none: the system chooses", "bind-source-addr"},
    {"there is none; clients connect to the address that client names", "unixsocket*"},
    {"here it is tls-client = host:port; without it client itself speaks TLS", "tls-port"},
    {"here it is tls-cert-file", "cert-file"},
    {"here it is tls-key-file", "key-file"},
    {"here it is tls-ca-cert-file, one file with all authorities",
     "trusted-ca-file tls-ca-cert-dir"},
    {"here it is tls-auth-clients", "client-cert-auth"},
    {"here it is tls-crl-file", "client-crl-file"},
    {"here it is peer-ca-cert-file", "peer-trusted-ca-file"},
    {"nodes speak mutual TLS with peer-cert-file, peer-key-file and peer-ca-cert-file",
     "tls-replication tls-cluster tls-client-cert-file tls-client-key-file peer-client-*"},
    {"there is none: a certificate names its user or member (docs/operating/security.md)",
     "client-cert-* peer-cert-*"},
    {"there is none: deploy/certs makes certificates", "auto-tls peer-auto-tls"},
    {"there is none: keys are read without a passphrase",
     "tls-key-file-pass tls-client-key-file-pass"},
    {"there is none: TLS 1.2 and 1.3 with AEAD ciphers are spoken, and no session is resumed",
     "tls-* cipher-suites"},
    {"here it is advertise-tls-cluster-client", "cluster-announce-tls-port"},
    {"there is none: it is on; idle-timeout closes clients that ask nothing", "tcp-keepalive"},
    {"there is none: it is as long as the system lets it be", "tcp-backlog"},
    {"here it is idle-timeout, in milliseconds, or as 300s", "timeout"},
    {"here it is max-connections", "maxclients"},
    {"nodes know each other by peer-cert-file; one that joins has join-user and join-password",
     "masterauth masteruser"},
    {"there is none: a listener beyond loopback needs TLS and passwords, or insecure",
     "protected-mode"},
    {"users are lines of the file that aclfile names, or are made by ACL SETUSER", "user acl*"},
    {"there are no tokens: a connection logs in with AUTH or a certificate", "auth-token*"},
    {"there is none: commands have one name", "rename-command"},
    {"here it is data", "dir data-dir"},
    {"there is none: all files lie in the directory that data names",
     "dbfilename cluster-config-file wal-dir"},
    {"there is none: each write is on the disks of a majority before it is answered",
     "append* aof-* auto-aof-* no-appendfsync-on-rewrite rdb* save stop-writes-on-bgsave-error"},
    {"values lie on the disk; the index of keys is bounded by max-index-memory", "maxmemory"},
    {"there is none: nothing is evicted; see max-index-memory", "maxmemory-*"},
    {"here it is log-level", "loglevel"},
    {"there is none: the log goes to standard error", "logfile syslog-* log-outputs"},
    {"there is none: a node stays in the foreground; see deploy/kvnode.service",
     "daemonize supervised pidfile"},
    {"there is none: a node reads one file", "include"},
    {"there is none: there are no modules", "loadmodule"},
    {"the members are named by cluster, the same line on each of them",
     "replicaof slaveof discovery*"},
    {"here it is advertise-client", "replica-announce-* slave-announce-*"},
    {"there is none: every member takes part, and the leader is elected",
     "replica-* slave-* repl-*"},
    {"there is none: a write always needs a majority", "min-replicas-* min-slaves-*"},
    {"here it is retention", "repl-backlog-size snapshot-count"},
    {"every node answers clients of Sentinel, for the name in sentinel-master", "sentinel"},
    {"clients of Redis Cluster are served where cluster-client listens", "cluster-enabled"},
    {"here it is a part of peer = host:port", "cluster-port"},
    {"here it is advertise-peer", "cluster-announce-bus-port"},
    {"here it is advertise-cluster-client", "cluster-announce-*"},
    {"here it is election-timeout", "cluster-node-timeout"},
    {"there is none: all members hold all keys", "cluster-*"},
    {"others are served while a script runs, and script-time-limit ends it",
     "lua-time-limit busy-reply-threshold"},
    {"here it is output-limit", "client-output-buffer-limit"},
    {"here it is max-inflight", "client-query-buffer-limit"},
    {"here it is max-value", "proto-max-bulk-len max-request-bytes"},
    {"there is none: the threads of io-threads always read, too", "io-threads-do-reads"},
    {"there is none: how a type is stored is fixed",
     "hash-* list-* set-max-* zset-* query-* hll-* stream-node-max-bytes"},
    {"there is none: memory is given back in the background", "lazyfree-*"},
    {"there is none: a node does this by itself", "active* hz dynamic-hz"},
    {"there is none", "set-proc-title proc-title-template initial-election-tick-advance"},
    {"here it is client, as host:port", "listen-client-urls"},
    {"here it is http, as host:port", "listen-client-http-urls listen-metrics-urls"},
    {"here it is peer, as host:port", "listen-peer-urls"},
    {"here it is advertise-client, as host:port", "advertise-client-urls"},
    {"here it is advertise-peer, as host:port", "initial-advertise-peer-urls"},
    {"here it is cluster, with addresses as host:port", "initial-cluster"},
    {"here it is cluster-token", "initial-cluster-token"},
    {"there is none: cluster is used at the first start only", "initial-cluster-state"},
    {"here it is heartbeat", "heartbeat-interval"},
    {"there is none; CONFIG GET limit-* shows what bounds a transaction", "max-txn-ops"},
    {"there is none: the disk is the limit; see max-index-memory", "quota-backend-bytes"},
    {"compaction runs by itself; see compaction-rate and retention",
     "max-snapshots max-wals auto-compaction-*"},
    {"it is a command: kvnode recover --force --data DIR", "force-new-cluster"},
    {"here it is log-format", "logger"},
    {"here it is --config FILE", "config-file"},
};

const char *config_foreign(struct slice name, bool by_beginning)
{
    char dashed[40] = ""; /* longer than every name */
    for (uint64_t i = 0; i < name.size && i + 1 < sizeof dashed; i++) {
        dashed[i] = name.data[i] == '_' ? '-' : (char)name.data[i];
    }
    for (uint32_t i = 0; i < sizeof foreign / sizeof foreign[0]; i++) {
        for (const char *at = foreign[i].names; *at != 0; at += strspn(at, " *")) {
            const size_t size = strcspn(at, " *");
            const bool is_begin = at[size] == '*';
            const bool fits = is_begin ? name.size >= size : name.size == size;
            if (fits && is_begin == by_beginning && strncasecmp(dashed, at, size) == 0) {
                return foreign[i].here;
            }
            at += size;
        }
    }
    return NULL;
}
