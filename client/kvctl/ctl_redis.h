/* ctl_redis.h - a connection to a server that kvctl imports from or exports to.
 *
 * The import cannot use libkvclient, which hides lost connections, cannot subscribe, and authenticates in a way that
 * needs Redis 6 or newer. The first failure is sticky: all later calls do nothing and read a null. */
#ifndef KV_KVCTL_CTL_REDIS_H
#define KV_KVCTL_CTL_REDIS_H

#include "client/kvctl/ctl_access.h"
#include "node/resp/resp.h"

#define CTL_HOST_SIZE 256u

struct ctl_redis_url {
    bool has_tls;
    char user[CTL_HOST_SIZE];
    char password[CTL_PASSWORD_SIZE];
    char host[CTL_HOST_SIZE];
    char port[8];
    char address[CTL_HOST_SIZE + 16]; /* for display */
    int64_t database;                 /* -1: none in the URL */
    /* The caller sets the remaining fields. */
    const char *ca_file, *cert_file, *key_file;
    const char *server_name; /* expected in the certificate; NULL: the host */
    bool is_target;          /* selects the options that errors name */
    int64_t timeout_ms;      /* inactivity timeout */
};
/* Parses redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DB]. Returns NULL, or an error text that quotes no part of the
 * URL. */
const char *ctl_redis_url_parse(const char *text, struct ctl_redis_url *url);
/* The same for a command's first word, with the TLS options and the password variable of a source or target. */
const char *ctl_redis_url_from_args(const struct ctl_args *args, bool is_target,
                                    struct ctl_redis_url *url);

enum ctl_redis_state {
    CTL_REDIS_CLOSED,
    CTL_REDIS_OPEN,
    CTL_REDIS_LOST,    /* Reconnecting may help. */
    CTL_REDIS_REFUSED, /* Reconnecting will not help. */
};

/* All zero: closed. */
struct ctl_redis {
    enum ctl_redis_state state;
    char why[512];
    const struct ctl_redis_url *url;
    struct bio_st *bio;
    int fd;
    struct buf out, in;
    uint64_t taken_size; /* consumed bytes of in */
    struct resp_reply reply;
    struct resp_node bulk;
};

/* Closes any previous connection, then connects and authenticates. Borrows @url. */
void ctl_redis_open(struct ctl_redis *redis, const struct ctl_redis_url *url);
void ctl_redis_close(struct ctl_redis *redis);
void ctl_redis_fail(struct ctl_redis *redis, enum ctl_redis_state state, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Queues a command made of the few space-separated @words, followed by @last unless its data is NULL. */
void ctl_redis_put(struct ctl_redis *redis, const char *words, struct slice last);
/* Sends the queued commands and returns the nodes of the next reply, which are valid until the next call. */
const struct resp_node *ctl_redis_read(struct ctl_redis *redis);
/* Returns @reply. An error reply fails the connection, and is attributed to the command @name. */
const struct resp_node *ctl_redis_check(struct ctl_redis *redis, const struct resp_node *reply,
                                        const char *name);
/* ctl_redis_read(), then ctl_redis_check(). */
const struct resp_node *ctl_redis_expect(struct ctl_redis *redis, const char *name);
/* ctl_redis_put(), then ctl_redis_expect(). */
const struct resp_node *ctl_redis_call(struct ctl_redis *redis, const char *words,
                                       struct slice last);
/* Returns the element @at of @array, or the value of @name in an array of names and values. A null if there is none. */
const struct resp_node *ctl_redis_item(const struct resp_node *array, uint64_t at);
const struct resp_node *ctl_redis_field(const struct resp_node *array, const char *name);
/* Whether part of a reply has arrived. Does not block. */
bool ctl_redis_has_more(struct ctl_redis *redis);

#endif
