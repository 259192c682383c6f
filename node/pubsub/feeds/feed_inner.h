/* feed_inner.h - change feed internals, shared by feed.c (scheduling), feed_tell.c (reading and encoding events) and
 * feed_gather.c (large transactions). */
#ifndef KV_PUBSUB_FEEDS_FEED_INNER_H
#define KV_PUBSUB_FEEDS_FEED_INNER_H

#include "node/engine/slots/migration_record.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/pubsub/feeds/change.h"
#include "node/pubsub/feeds/commit.h"
#include "node/pubsub/feeds/feed.h"
#include "node/pubsub/feeds/token.h"
#include "storage/format/effect.h"

enum feed_state {
    FEED_RESTS, /* The feed has sent all its events up to feeds.seen. */
    /* The current command changes the feed's keys. The feed is in feeds.concerned. */
    FEED_MATCHED,
    FEED_BEHIND, /* The feed is catching up from the log. It is in feeds.busy. */
};

/* What a feed holds back between the commit record of a large transaction and the end of its roll forward. */
struct feed_gather {
    uint64_t commit;           /* Revision of the commit record; 0: the feed is not gathering. */
    struct commit transaction; /* Of the commit record. */
    uint64_t sent;             /* The client has all changes up to this revision. */
    struct buf rows;           /* The transaction's rows so far. */
    uint32_t row_count;
    /* Messages of other commands, to be sent later: u64 revision, u32 row count, u64 size, struct commit, rows. */
    struct buf deferred;
    uint64_t deferred_offset; /* Of the first message that is not sent yet. */
    /* Other commands after this revision did not fit and are read again; 0: all fit. */
    uint64_t reread;
    uint64_t size;    /* The share of feeds.gathered_size. */
    bool is_complete; /* The roll forward has ended, and the messages are being sent. */
};

/* What a feed tracks for chunked strings. A message is named by the revision of its commit record or first row. */
struct feed_strings {
    uint64_t key_revision;      /* Of the last change of any key that the feed has passed. */
    uint64_t assembled_message; /* The last message for which a string was assembled. */
    uint64_t omitting_message;  /* This one was too long, and omits its chunked strings. */
};

struct feed {
    struct span span; /* The watched key range, in feeds.spans of its database. */
    struct list all;  /* In feeds.all. */
    struct list busy; /* In the list for the feed's state. */
    struct list own;  /* In push.watches. */
    struct list mark; /* In feeds.marks if the client requested progress marks. */
    struct feeds *feeds;
    struct push *push;
    uint64_t id;
    uint8_t database; /* The stored database number. */
    uint8_t selected; /* The same database as the client names it. */
    bool is_key;
    struct ownership_revisions revisions; /* The other fields have revisions of the log. */
    struct token_part *part;              /* These two are as in feed_want. */
    uint64_t sought_id;
    uint64_t rewrite_index; /* The last entry in which a flush has rewritten the reserved keys. */
    bool has_previous;
    bool has_time;
    bool has_commit;
    uint64_t progress_ms;
    uint64_t last_message_ms; /* Time of the last message. */
    /* Position in the log. */
    enum feed_state state;
    uint64_t told;     /* Changes up to this revision were sent or gathered, or did not match. */
    uint64_t until;    /* The last revision that may match. Equals `told` in FEED_RESTS. */
    uint64_t next;     /* The next log entry to read. */
    uint64_t position; /* Position within that entry, as in effect_walk. */
    uint32_t ordinal;  /* Ordinal of the next effect; 0: the entry has not been started. */
    struct commit transaction; /* With has_time: that of the message under construction. */
    struct commit_cursor cursor;
    struct store_records records;
    struct store_records before; /* Reads previous values. */
    bool is_reader;              /* Counted in feeds.readers. */
    /* The message under construction: the events of one command so far. */
    struct buf rows;
    uint32_t row_count;
    bool is_rolled;                                /* The rows are rolled effects. */
    uint64_t row_revision;                         /* Revision of the last row. */
    struct change change;                          /* The unencoded rest of the last row. */
    struct unpacking value;                        /* The value for the next row. */
    struct unpacking previous;                     /* The previous value for the next row. */
    struct assembly assembled, assembled_previous; /* The same two, if they are chunked strings. */
    struct feed_strings strings[2];                /* For ordinary and for rolled effects. */
    /* Progress of the search from a change back to the preceding put. The search skips expiry changes, each of which
     * may need a background read. */
    uint64_t search_from; /* Revision of the change. */
    uint64_t search_at;   /* The next revision to read; 0: none. */
    uint32_t search_steps;
    /* Reads a previous value whose log entry is no longer retained, from where the old version is stored now. */
    struct store_past *past;
    struct buf past_from; /* Start of the range to read: the key. */
    struct buf past_to;   /* End of the range to read: the key's successor. */
    struct fetch *fetch;
    /* Position and ordinal of the message's first event. The feed restarts there if it has to discard a partial
     * message. */
    uint64_t row_position;
    uint32_t row_ordinal;
    bool is_builder;    /* Counted in feeds.makers. */
    bool wants_builder; /* The message is long and waits for a free slot in feeds.makers. */
    struct feed_gather gather;
    /* The feed had to discard a large transaction and waits to become feeds.gatherer. */
    bool wants_gatherer;
};

/* The result of one time slice. */
enum feed_outcome {
    OUTCOME_IDLE,  /* The feed has nothing more to send. */
    OUTCOME_MORE,  /* The slice's budget is used up. */
    OUTCOME_WAITS, /* The feed is waiting for the disk or the client. */
    OUTCOME_OVER,  /* The feed has ended. */
};

/* Returns whether clients that watch the key are notified of @effect. */
static inline bool feed_is_public(const struct effect *effect)
{
    return effect_is_change(effect->kind) && !space_has_elements(effect->space) &&
           !effect_is_internal(effect);
}

static inline bool feed_is_migration(const struct effect *effect)
{
    return effect->kind == EFFECT_PUT && effect_is_internal(effect) &&
           slice_equal(effect->key, migration_record_key());
}

/* Returns the index of the entry with the first change after @revision. Log indexes start at 1. */
static inline uint64_t feed_entry_after(uint64_t revision)
{
    const uint64_t index = revision_index(revision + 1);
    return index > 0 ? index : 1;
}

/* Returns the revision from which the client would resume, given that the feed has read up to @revision. */
static inline uint64_t feed_resume_revision(const struct feed *feed, uint64_t revision)
{
    return feed->gather.commit != 0 ? feed->gather.sent : revision;
}

/* Advances through the log up to feed.until. OUTCOME_OVER: the client was notified, and the caller frees the feed. */
enum feed_outcome feed_run(struct core *core, struct feed *feed, int64_t *budget);
/* True if the keys of @feed have migrated, or no longer have common revisions. */
bool feed_has_migrated(struct core *core, const struct feed *feed);
/* Backpressure: returns true if the client has so much unsent output that the feed must pause. */
bool feed_is_full(const struct core *core, const struct feed *feed);
/* To send a message of @items items: call begin, append the items that follow the feed id, then call end. */
struct buf *feed_message_begin(const struct feed *feed, uint32_t items, const char *name);
void feed_message_end(struct core *core, struct feed *feed);
/* Sends a kv.watch message of @count encoded @rows, which belong to @commit. */
void feed_send(struct core *core, struct feed *feed, uint64_t revision, const struct commit *commit,
               uint32_t count, struct slice rows);
/* Records that a message was just sent, which postpones the next progress mark. */
void feed_note_message(struct core *core, struct feed *feed);
/* Releases the message under construction and the feed's disk reads. */
void feed_stop(struct core *core, struct feed *feed);

/* ---- feed_gather.c ---------------------------------------------------------------------------------------- */

/* Starts gathering at the commit record @effect, unless the transaction is known to have no key of @feed. May return
 * ERR_CORRUPT. */
enum err feed_gather_begin(struct core *core, struct feed *feed, const struct effect *effect,
                           uint64_t revision);
/* Copies the finished rows of one command, or of one slice of the roll forward. Call before advancing feed.told. */
void feed_gather_add(struct core *core, struct feed *feed);
/* Returns whether the feed may keep what it has gathered. If not, the caller calls feed_gather_restart(). */
bool feed_gather_may_keep(struct core *core, struct feed *feed);
/* Returns false while the feed must wait for memory before it reads on. */
bool feed_gather_may_run(struct feed *feed);
/* Discards what was gathered, and moves the feed back to the last revision that its client has. */
void feed_gather_restart(struct core *core, struct feed *feed);
/* Sends the next message of a complete gather, and ends the gather after the last one. */
void feed_gather_send(struct core *core, struct feed *feed, int64_t *budget);
void feed_gather_close(struct core *core, struct feed *feed);

#endif
