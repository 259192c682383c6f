/* workload_report.h - the rankings of commands and keys that replicas and nodes send each other (workload.h).
 *
 *   report   u8 count, count u64 (enum workload_number), then entries up to the end
 *   entry    u8 list, u64 value, u64 extra, u8 shard, u8 database, u8 type, u8 1 if the name is truncated,
 *            sized name, sized node, sized client
 *
 * A receiver skips numbers and lists that it does not know. */
#ifndef KV_METRICS_WORKLOAD_REPORT_H
#define KV_METRICS_WORKLOAD_REPORT_H

#include "node/engine/hot_keys.h"
#include "storage/base/limits.h"

#define WORKLOAD_REPORT_TOP 10u /* Entries per list that are shown. */
/* Entries per list that are sent. They are more, because a user may not be allowed to see the first ones. */
#define WORKLOAD_REPORT_SENT 64u

enum workload_number {
    WORKLOAD_HITS_S,
    WORKLOAD_MISSES_S,
    WORKLOAD_EXAMINED, /* Keys that the search for large keys has covered, */
    WORKLOAD_KEYS,     /* out of these. */
    WORKLOAD_NUMBERS
};

enum workload_list {
    WORKLOAD_COMMANDS, /* value: calls per second; extra: microseconds per second */
    WORKLOAD_SLOW,  /* value: Unix time in seconds; extra: microseconds; name: the command line */
    WORKLOAD_HOT,   /* value: accesses per second */
    WORKLOAD_LARGE, /* value: bytes; extra: elements, or 0 if unknown */
    WORKLOAD_LISTS
};

struct workload_entry {
    uint64_t value, extra;
    uint8_t shard, database, type; /* Of a key. The database is numbered as clients name it. */
    bool is_truncated;
    uint8_t size;
    uint8_t name[HOT_KEYS_NAME_SIZE];
    char node[NAME_SIZE_MAX + 1], client[64]; /* Of a slow command. */
};

/* Set capacity, and zero the rest. */
struct workload_report {
    uint32_t capacity; /* Entries per list. */
    uint64_t numbers[WORKLOAD_NUMBERS];
    struct buf lists[WORKLOAD_LISTS]; /* struct workload_entry, the highest value first. */
};

void workload_report_close(struct workload_report *report);
/* Appends as much of @bytes as fits to the name of @entry. */
void workload_report_name(struct workload_entry *entry, struct slice bytes);
/* Rates of the same command or key add up. Other duplicates are dropped. */
void workload_report_add(struct workload_report *report, enum workload_list list,
                         struct workload_entry entry);
/* Returns NULL past the end. */
const struct workload_entry *workload_report_at(const struct workload_report *report,
                                                enum workload_list list, uint32_t at);
void workload_report_encode(const struct workload_report *report, struct buf *out);
/* Adds an encoded report, up to its first malformed entry. */
void workload_report_merge(struct workload_report *report, struct slice bytes);

#endif
