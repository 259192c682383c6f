/* slowlog.h - the slow log (SLOWLOG GET): the latest slowlog-max-len commands that took longer than
 * slowlog-log-slower-than. An entry keeps at most 32 arguments and 128 bytes per argument.
 *
 * A node logs the commands that it executed, and the commands of its own clients that the leader executed. The
 * client's node appends its threshold and the client's identity to the login frame (node/acl/login.h), and the
 * leader sends slow entries back:
 *
 *   FORWARD_LOGIN  ...  u64 slowlog-log-slower-than   u32 size, the client's name   u32 size, its traceparent
 *                       u8 1: the traceparent applies only to transactions
 *   SLOW           u64 microseconds   u32 count   {u32 size, bytes}: address, name, traceparent, count arguments
 *                  only with shards, optionally: u64 mask of shards   u32 attempts */
#ifndef KV_METRICS_SLOWLOG_H
#define KV_METRICS_SLOWLOG_H

#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"
#include "storage/base/list.h"

#define SLOWLOG_ARGS_MAX 32u
#define SLOWLOG_ARG_SIZE_MAX 128u

struct command;
struct core;
struct commandstats_call;
struct session;
struct wire_frame;

struct slowlog_entry {
    struct list all;
    uint64_t id;
    uint64_t wall_s;
    char node[NAME_SIZE_MAX + 1]; /* the node that executed the command */
    struct buf body;              /* encoded like the body of a SLOW frame */
};

/* A decoded body. The slices point into the body. */
struct slowlog_fields {
    uint64_t us;
    struct slice address, name, trace;
    uint32_t count;
    struct slice args[SLOWLOG_ARGS_MAX];
    /* Zero unless the command was a cross-shard transaction or waited for one. */
    uint64_t shards; /* a bit for each, including the coordinator */
    uint32_t attempt_count;
};

struct slowlog {
    struct list entries; /* the newest last */
    uint32_t count;
    uint64_t next_id;
};

void slowlog_init(struct slowlog *slowlog);
/* Removes all but the newest @count entries. */
void slowlog_trim(struct slowlog *slowlog, uint64_t count);
/* Returns when the head command first needed another shard or a key that one has locked; 0: it has not. */
uint64_t slowlog_cross_shard_ms(const struct session *session);
/* Records a command that this node executed in @us microseconds. The time since slowlog_cross_shard_ms() counts too. */
void slowlog_record(struct core *core, const struct session *session,
                    const struct commandstats_call *call, uint64_t us);
/* Reports that @command ran for @ms without a pause. The slices of a job together stall nobody. */
void slowlog_record_stall(struct core *core, const struct session *session,
                          const struct command *command, uint64_t ms);
/* Handles a SLOW frame. Returns ERR_CORRUPT if it is malformed. */
enum err slowlog_receive(struct core *core, const struct wire_frame *frame);
/* Returns false if @body is malformed. */
bool slowlog_read(struct slice body, struct slowlog_fields *facts);

#endif
