/* slowlog.h - slow commands, as SLOWLOG GET tells them: the newest slowlog-max-len of those that took longer than
 * slowlog-log-slower-than. Of each at most 32 arguments are kept, of each argument 128 bytes.
 *
 * A node has those that it carried out, and those of its own clients that the leader did. The leader learns who the
 * client is, and what its node takes for slow, behind the login (node/users/login.h), and sends the entry back:
 *
 *   FORWARD_LOGIN  ...  u64 slowlog-log-slower-than   u32 size, the client's name   u32 size, its traceparent
 *                       u8 1: that is for transactions alone
 *   SLOW           u64 microseconds   u32 count   {u32 size, bytes}: address, name, traceparent, count arguments */
#ifndef KV_MONITORING_METRICS_SLOWLOG_H
#define KV_MONITORING_METRICS_SLOWLOG_H

#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"
#include "storage/base/list.h"

#define SLOWLOG_ARGS_MAX 32u
#define SLOWLOG_ARG_SIZE_MAX 128u
#define SLOWLOG_REDACTED "(redacted)"

struct core;
struct commandstats_call;
struct session;
struct wire_frame;

struct slowlog_entry {
    struct list all;
    uint64_t id;
    uint64_t wall_s;
    char node[NAME_SIZE_MAX + 1]; /* that carried it out */
    struct buf body;              /* as that of SLOW */
};

/* What a body says; it borrows from that. */
struct slowlog_facts {
    uint64_t us;
    struct slice address, name, trace;
    uint32_t count;
    struct slice args[SLOWLOG_ARGS_MAX];
};

struct slowlog {
    struct list entries; /* the newest last */
    uint32_t count;
    uint64_t next_id;
};

void slowlog_init(struct slowlog *slowlog);
/* Forgets all entries but the newest @count. */
void slowlog_cut(struct slowlog *slowlog, uint64_t count);
/* A command was carried out here, and took @us. */
void slowlog_note(struct core *core, const struct session *session,
                  const struct commandstats_call *call, uint64_t us);
/* A SLOW. ERR_CORRUPT: nonsense. */
enum err slowlog_receive(struct core *core, const struct wire_frame *frame);
/* False: nonsense. */
bool slowlog_read(struct slice body, struct slowlog_facts *facts);
/* Of the client; that of its node, if that is of a release that does not tell. */
const char *slowlog_address(struct core *core, const struct session *session);

#endif
