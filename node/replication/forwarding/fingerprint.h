/* fingerprint.h - identifies a request on all nodes without its contents, and finds the one that a core is executing.
 * All functions are async-signal-safe. */
#ifndef KV_REPLICATION_FORWARDING_FINGERPRINT_H
#define KV_REPLICATION_FORWARDING_FINGERPRINT_H

#include "storage/base/bytes.h"

#define FINGERPRINT_NAME_SIZE 32u
/* Where the client's command begins within one shard's part of a search, without and with locks. */
#define FINGERPRINT_ROUND_AT 4u
#define FINGERPRINT_SHARD_PART_AT 5u
/* Longer scripts are rejected, and a signal handler must not spend long on their digests. */
#define FINGERPRINT_SCRIPT_SIZE_MAX (1u << 20)

struct command;
struct core;

struct fingerprint {
    uint64_t hash;
    uint64_t size;                    /* Of all arguments. It spares hashing most requests. */
    char name[FINGERPRINT_NAME_SIZE]; /* From the command table, for messages. */
};

/* Borrows everything. */
struct fingerprint_request {
    const struct command *command; /* NULL: none. */
    const struct slice *args;
    uint32_t count;
};

const char *fingerprint_name(const struct command *command);
struct fingerprint fingerprint_of(struct fingerprint_request request);
bool fingerprint_matches(const struct fingerprint *fingerprint, struct fingerprint_request request);

/* The next two are for a signal handler on the thread of @core. They ignore a request that is being parsed or released,
 * but may fault if the signal has interrupted another change of the session's buffers. */
/* The request of the session that is being served. */
struct fingerprint_request fingerprint_serving(const struct core *core);
/* Gives the request to blame for a crash. False: there is none, or it must never be blocked. */
bool fingerprint_culprit(const struct core *core, struct fingerprint *fingerprint);

#endif
