/* ctl_redis.h - one connection to a server of Redis or Valkey, from which kvctl imports.
 *
 * libkvclient hides a lost connection, cannot subscribe, and logs in as only Redis 6 and newer can. An import must know
 * of the first and needs the others. The first failure stays: all later calls do nothing, and read a null. */
#ifndef KV_KVCTL_CTL_REDIS_H
#define KV_KVCTL_CTL_REDIS_H

#include "client/kvctl/ctl_access.h"
#include "client/resp/resp.h"

#define CTL_HOST_SIZE 256u

struct ctl_redis_url {
    bool has_tls;
    char user[CTL_HOST_SIZE];
    char password[CTL_PASSWORD_SIZE];
    char host[CTL_HOST_SIZE];
    char port[8];
    char address[CTL_HOST_SIZE + 16]; /* for people */
    int64_t database;                 /* -1: it names none */
    /* The caller's to fill in. */
    const char *ca_file, *cert_file, *key_file;
    int64_t timeout_ms; /* of silence */
};
/* redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DB]. Gives what is wrong, without quoting anything, or NULL. */
const char *ctl_redis_url_parse(const char *text, struct ctl_redis_url *url);

enum ctl_redis_state {
    CTL_REDIS_CLOSED,
    CTL_REDIS_OPEN,
    CTL_REDIS_LOST,    /* Another connection may do better, */
    CTL_REDIS_REFUSED, /* or will not. */
};

/* All zero: closed. */
struct ctl_redis {
    enum ctl_redis_state state;
    char why[512];
    const struct ctl_redis_url *url;
    struct bio_st *bio;
    int fd;
    struct buf out, in;
    uint64_t taken_size; /* of in */
    struct resp_reply reply;
    struct resp_node bulk;
};

/* Closes what there is, connects and logs in. Keeps @url. */
void ctl_redis_open(struct ctl_redis *redis, const struct ctl_redis_url *url);
void ctl_redis_close(struct ctl_redis *redis);
void ctl_redis_fail(struct ctl_redis *redis, enum ctl_redis_state state, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Queues the command of the few @words, which spaces divide, and of @last unless its data is NULL. */
void ctl_redis_put(struct ctl_redis *redis, const char *words, struct slice last);
/* Sends what is queued, and gives the nodes of the next reply until the next call. */
const struct resp_node *ctl_redis_read(struct ctl_redis *redis);
/* Gives @reply, unless it is an error: that is a failure of the command @name. */
const struct resp_node *ctl_redis_check(struct ctl_redis *redis, const struct resp_node *reply,
                                        const char *name);
/* Read and check. */
const struct resp_node *ctl_redis_expect(struct ctl_redis *redis, const char *name);
/* Put and expect. */
const struct resp_node *ctl_redis_call(struct ctl_redis *redis, const char *words,
                                       struct slice last);
/* Whether a reply has begun to come. Does not wait. */
bool ctl_redis_has_more(struct ctl_redis *redis);

#endif
