/* commandstats.h - which commands this node carried out, how long they took, which errors it replied.
 *
 * The time of a command is that of its own work on the thread, all slices together. It is not what it waited for the
 * log, the disk or another node, nor what the system gave to other processes meanwhile. A clock asked for each would be
 * felt, so of the commands that are quick by their nature only some are timed, and each stands for those since the one
 * before. What may take long is timed each time: by its kind, by its size, or since it came in slices. With
 * slowlog-log-slower-than below COMMANDSTATS_ALL_US everything is timed.
 *
 * A command counts on the node that carries it out: one that was forwarded counts where it went. */
#ifndef KV_MONITORING_METRICS_COMMANDSTATS_H
#define KV_MONITORING_METRICS_COMMANDSTATS_H

#include <stdbool.h>
#include <stdint.h>

#include "node/commands/flushes.h"
#include "node/monitoring/metrics/slowlog.h"
#include "node/session/session.h"
#include "node/shard/traits.h"

#define COMMANDSTATS_INTERVAL 64u      /* of quick commands of a kind one in so many is timed, */
#define COMMANDSTATS_ALL_US 1000u      /* but no command of the others takes so long */
#define COMMANDSTATS_QUICK_ARGS 64u    /* more arguments, */
#define COMMANDSTATS_QUICK_SIZE 65536u /* or bytes: not quick */
#define COMMANDSTATS_BUCKETS 128u

struct core;

struct commandstats_row {
    uint64_t calls;    /* carried out here, */
    uint64_t told;     /* of them, those that the times speak of */
    uint64_t failed;   /* of them, those that replied an error */
    uint64_t rejected; /* refused before they were carried out */
    uint64_t sum_ns, last_ns;
    uint64_t *counts; /* by duration, see commandstats_bound_ns; NULL: none was timed */
    uint32_t left;    /* calls until one is timed */
    bool is_slow;     /* May take long whatever its arguments are: timed each time. */
};

/* What became of the command that is being carried out. */
enum commandstats_seen {
    COMMANDSTATS_RAN = 1,      /* Its function did all that it had to. */
    COMMANDSTATS_ERRED = 2,    /* An error was replied (node/util/errors.h), */
    COMMANDSTATS_FAILED = 4,   /* by itself, not by a command within it. */
    COMMANDSTATS_PARTS = 8,    /* It had commands within it: meter.parts. */
    COMMANDSTATS_FLUSHED = 16, /* It or one of those is in meter.flushes. */
};

struct commandstats {
    const struct command *first; /* row n belongs to first + n; those of subcommands come behind */
    struct commandstats_row *rows;
    uint32_t row_count;
    uint32_t seen; /* enum commandstats_seen */
    struct buf parts;
    uint64_t hits, misses; /* of keys that were read */
    uint64_t busy_ns;      /* processor time of the thread when the last round of the loop ended */
    struct slowlog slowlog;
    struct flushes flushes;
};

void commandstats_open(struct commandstats *commandstats);
void commandstats_close(struct commandstats *commandstats);
/* CONFIG RESETSTAT. The slow log stays. */
void commandstats_reset(struct commandstats *commandstats);
/* Options were changed: slowlog-log-slower-than may want all commands to be timed, or not any more. */
void commandstats_retime(struct commandstats *commandstats);

/* ---- around each command --------------------------------------------------------------------------------- */

/* The last one is that of what is no command. */
static inline struct commandstats_row *commandstats_row(const struct commandstats *commandstats,
                                                        const struct command *command)
{
    return command != NULL ? &commandstats->rows[command - commandstats->first]
                           : &commandstats->rows[commandstats->row_count];
}

/* A command begins. True: it is to be timed, with commandstats_now() before and commandstats_end() after it. */
static inline bool commandstats_begin(struct commandstats *commandstats,
                                      struct commandstats_row *row, const struct session *session,
                                      uint32_t count, uint64_t size)
{
    commandstats->seen = 0;
    return --row->left == 0 || session->work_ns != 0 || count > COMMANDSTATS_QUICK_ARGS ||
           size > COMMANDSTATS_QUICK_SIZE;
}

struct commandstats_call {
    const struct command *command; /* NULL: there is no such one */
    const struct slice *args;
    uint32_t count;
    uint64_t size;     /* of the request */
    uint64_t end;      /* where its reply begins in the output of the session */
    uint64_t begun_ns; /* commandstats_now(); 0: it is not timed */
    bool is_done;      /* false: it goes on in a later turn, or became another one */
};
uint64_t commandstats_now(const struct core *core);
void commandstats_end(struct core *core, struct session *session,
                      const struct commandstats_call *call);

/* A command within another one was carried out. */
void commandstats_part(struct commandstats *commandstats, const struct command *command,
                       const struct slice *args, uint32_t count, bool has_failed);

/* The row of the one that was number @at of these. */
uint32_t commandstats_part_at(const struct commandstats *commandstats, uint32_t at);

/* Now and then: what happened in the last second (struct core_rates). */
void commandstats_tick(struct core *core);

/* ---- insight --------------------------------------------------------------------------------------------------- */

/* "get", "config|get"; NULL past the end. */
const char *commandstats_name(const struct commandstats *commandstats, uint32_t at, char name[48]);
/* The durations of bucket @at are below this. */
uint64_t commandstats_bound_ns(uint32_t at);
/* Of the calls in the histogram, those that no sample stands for yet belong to the bucket of the last one. */
uint64_t commandstats_count_at(const struct commandstats_row *row, uint32_t at);
uint64_t commandstats_sum_ns(const struct commandstats_row *row);

#endif
