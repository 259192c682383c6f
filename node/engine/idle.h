/* idle.h - the time since a key was last used, for OBJECT IDLETIME.
 *
 * Cleanup jobs delete idle keys, so an idle time may be too low, but must not be too high. The sketches of touches.h
 * forget and sample, and therefore serve only eviction. An idle time is the least of three ages:
 *
 *   the last write    A timeline translates the key's revision into a time, with no memory per key.
 *   the last lookup   keydir_entry.access has a stamp of it.
 *   the horizon       Before that, this replica may have missed lookups: it has started, or lost a report.
 *
 * A stamp is 0 for none, or a time since the start of the node. With the top bit, the rest counts seconds, and without,
 * it counts IDLE_COARSE_S from 1. Both wrap around, so a background pass converts old stamps in time.
 *
 * Lookups are not logged. A replica reports the first lookup of a key in each second to its peers in an ACCESSES frame:
 *
 *   0  u32 number of the frame, from 1      4  for each key: u8 stored database, u32 size, key
 *
 * A replica that is too busy to report skips a number, which moves the horizon of its peers like a lost frame. */
#ifndef KV_ENGINE_IDLE_H
#define KV_ENGINE_IDLE_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

#define IDLE_COARSE_S 1024u

struct eval;
struct keydir_entry;
struct shard;

/* Zero-initialized. */
struct idle {
    uint16_t stamp;           /* Of the present second; 0 before the first tick. */
    bool is_reporting;        /* Lookups are added to the next frame. */
    struct idle_state *state; /* NULL before the first tick. */
};

/* Call for each lookup of an applied key whose @entry does not have idle.stamp. */
void idle_note(const struct eval *eval, const struct keydir_entry *entry);
/* Advances the clock and the timeline, sends the report, and converts old stamps. */
void idle_tick(struct shard *shard);
/* Handles an ACCESSES frame of the node @from. ERR_CORRUPT: it is malformed. */
enum err idle_receive(struct shard *shard, uint64_t from, struct slice body);
/* Call when the keydirs are dropped, and with them the stamps. */
void idle_forget(struct shard *shard);
void idle_close(struct idle *idle);

/* Returns the idle time of the key of @entry, in seconds. */
uint64_t idle_seconds(const struct shard *shard, const struct keydir_entry *entry);
/* Returns the time since this replica applied the entry @index. It is at most one sixteenth too low. */
uint64_t idle_entry_age_ms(const struct shard *shard, uint64_t index);

#endif
