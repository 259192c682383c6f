/* notices.h - keyspace notifications that no change of a key records: `keymiss`, and the events of writes that change
 * nothing, such as an LTRIM that keeps every element.
 *
 * Notices go through the log, so that every node sends them in order with the other events. They cost nothing unless
 * notify-keyspace-events has their class. The leader puts them into the internal key `events`, and deletes that key
 * with the next effect. In a write set, a random u64 follows the key's name. The value is a sequence of:
 *
 *   u8 enum metadata_event    u8 stored database    u32 size, key
 *
 * A command may run again, so its notices are pending until its first change or its end. No reply waits for them. A
 * replica that cannot log them, such as a follower that serves a read, sends them to its own subscribers. */
#ifndef KV_ENGINE_NOTICES_H
#define KV_ENGINE_NOTICES_H

#include "storage/format/effect.h"
#include "storage/format/metadata.h"

struct eval;
struct write_set;

/* Zero-initialized. */
struct notices {
    struct buf pending;  /* Its first eval.notice_size bytes are those of the running command. */
    struct buf unlogged; /* For pubsub_turn(). */
    uint64_t
        dropped_count; /* How often a limit has dropped some, until pubsub_turn() counts that. */
};

struct notice {
    uint8_t event;    /* enum metadata_event */
    uint8_t database; /* As stored. */
    struct slice key; /* Borrowed from the reader. */
};

/* The enum config_event of @event; 0 if it is unknown. */
uint32_t notices_class(uint8_t event);

bool notices_are_enabled(const struct eval *eval, enum metadata_event event);
/* Sends @event for @key in the command's database, before the events of its later changes. */
void notices_add(struct eval *eval, struct slice key, enum metadata_event event);
/* If eval.notice_size is not 0, call the first before adding an @effect, and the second when the command returns. */
void notices_precede(struct eval *eval, const struct effect *effect);
void notices_finish(struct eval *eval);
/* Sends those that precede the changes of @write_set, which is not entered. Call when it commits or votes, after
 * which it is unlikely to restart. */
void notices_release(struct write_set *write_set);
void notices_close(struct notices *notices);

/* True if @key is the internal key that holds notices. */
bool notices_is_key(struct slice key);
/* Consumes the next notice. False at the end, or if the rest is malformed. */
bool notices_read(struct reader *reader, struct notice *notice);

#endif
