/* query_inner.h - query internals, shared only by the query*.c files. */
#ifndef KV_COMMANDS_RANGES_QUERY_INNER_H
#define KV_COMMANDS_RANGES_QUERY_INNER_H

#include "node/commands/ranges/query.h"
#include "node/engine/eval.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/pubsub/feeds/assembly.h"
#include "node/pubsub/feeds/change.h"
#include "node/pubsub/feeds/commit.h"
#include "node/pubsub/feeds/token.h"
#include "storage/format/block.h"
#include "storage/store_past.h"

#define QUERY_FAR_UNITS 4 /* Work units for a value that is not in the keydir. */

enum query_stage {
    QUERY_WAIT,     /* Waiting until this node has applied all acknowledged writes. */
    QUERY_LOCKED,   /* Waiting until a large transaction is rolled forward. */
    QUERY_OPEN,     /* Waiting for a slot: concurrent reads of old revisions are limited. */
    QUERY_COUNT,    /* Counting the range. */
    QUERY_ELEMENTS, /* Sending the range. */
    QUERY_REST,     /* Sending an error in place of missing elements. */
    QUERY_LOG,      /* Reading the log backwards for a history. */
};

/* The sections that a point query reads. Each has two pasts: that of the collection, then that of its delta. */
enum query_section { QUERY_LOOSE, QUERY_BLOCKS, QUERY_MASKS, QUERY_SECTIONS };
#define QUERY_PASTS (2u * QUERY_SECTIONS)

/* State of a point query whose key is a collection stored as subkeys. */
struct query_subkeys {
    struct contents to;
    struct metadata metadata;
    uint64_t key_revision;
    bool is_deleted; /* The iterator is within a range tombstone. */
    int64_t ttl_ms;
    struct moment now; /* Fields that have expired by this time are omitted. */
    uint64_t revision; /* The revision at which the elements match the metadata. */
    struct buf from[QUERY_PASTS], end[QUERY_PASTS]; /* The key range of each past. */
    /* The block that is being sent, and the rank of its next entry. */
    struct block block;
    struct block_mask mask;
    uint32_t block_at;
    bool has_counted_blocks;
};

struct query {
    enum command_query kind;
    enum query_stage stage;
    struct core *core;
    bool is_kept;     /* The query is a resumable page, owned by struct core. */
    uint64_t kept_ms; /* When is_kept was set. */
    /* The request. */
    struct buf from; /* Also the key of a point or history query. */
    struct buf to;
    struct buf pattern; /* The pattern of KEYS; is_every: it matches all keys. */
    bool is_every;
    bool has_slot; /* Only keys in `slot` match. */
    uint32_t slot;
    struct query_options options;
    struct token_part *part; /* With a revision token, otherwise NULL. */
    uint8_t database;        /* The stored database number. */
    uint64_t revision;       /* The revision being read. */
    uint64_t since_ms;       /* When the query began to wait for a slot or for a leader. */
    uint64_t slice_epoch;    /* The store's epoch in the last slice, as in struct fetches. */
    uint64_t overdue_ms;     /* The log time for overdue_exists(); 0: none. */
    uint64_t expired_ms;     /* Keys that expire by this log time are omitted in any case. */
    uint32_t restarts;
    struct ownership_revisions revisions; /* Translates `revision` for the client. */
    uint64_t ownership_version;           /* When `revision` was chosen. */
    union {
        struct store_past *past;
        struct store_past *pasts[QUERY_PASTS]; /* For subkeys; NULL: nothing to read there. */
    };
    bool is_blocked; /* A value is being read from disk. */
    bool has_awaited_intents;
    bool has_header;      /* The reply has been started, but perhaps not sent. */
    bool is_streaming;    /* Part of the reply has been sent. */
    uint64_t reply_begin; /* session_end() before this slice. */
    bool has_sent;        /* Output was sent in this slice. */
    uint64_t count;       /* Elements in the range, once counted. */
    uint64_t done;        /* Elements sent so far. */
    struct buf gathered;  /* Buffers a reply that is sent only when complete. */
    struct buf unsent;    /* The reply so far, while it is short or forwarded. */
    bool is_truncated;    /* The reply cannot be completed. */
    /* For a collection stored as subkeys. `past` then reads its elements. */
    bool has_subkeys;
    struct query_subkeys subkeys;
    struct assembly assembly; /* The next value, if it is a chunked string. */
    /* For a history. */
    uint64_t key_revision; /* That of the key at `revision`. */
    struct change change;  /* The unencoded rest of the last row. */
    uint64_t row_offset;   /* Offset of the last row in `gathered`. */
    struct store_records records;
    uint64_t epoch;     /* The store's epoch when `records` were requested, as in struct fetches. */
    uint64_t next;      /* The next log entry to read. */
    bool is_log_opened; /* The keydir has been consulted. */
    /* The changes of entry `next` from ordinal `below` on are already in the reply. */
    bool has_below;
    uint32_t below;
    /* The commit record of the last rolled effect. Its revision is 0 before a search, and 1 if it is not retained. */
    uint64_t large_revision;
    struct commit large;
    uint64_t search_revision; /* A commit record is sought at or before this one; 0: none is. */
};

/* The result of one time slice. */
enum query_result {
    /* Resume in a later event loop iteration: the slice is used up, or a read is pending. */
    QUERY_MORE,
    QUERY_DONE,  /* The reply is complete. */
    QUERY_AGAIN, /* Continue immediately with another stage. */
};

/* Reads the request. False: an error was replied. */
bool query_parse(struct query *query, struct eval *eval);
/* Runs the QUERY_LOG stage. */
enum query_result query_history(struct query *query, struct eval *eval, int64_t *budget);
/* True if a large transaction locks a key in the query's range. */
bool query_is_locked(const struct query *query);
/* Enters the QUERY_LOCKED stage. The query starts again once its range is unlocked. */
enum query_result query_wait_for_locks(struct query *query);
/* Restarts a query that has sent nothing if slots have migrated since it began. Returns true in that case. */
bool query_restart_if_migrated(struct query *query, struct eval *eval);
/* Makes one error the whole reply. */
enum query_result query_error(struct eval *eval, const char *text);
enum query_result query_compacted(struct query *query, struct eval *eval);
bool query_is_client_full(const struct session *session);
void query_close_pasts(struct query *query);
/* Restarts the walk for the final pass, once the count is known. */
void query_begin_sending(struct query *query);
/* Writes the header once. Call only when the first element is available, so that earlier failures are ordinary
 * errors. */
void query_put_header(struct query *query, struct eval *eval);
/* Sends @entry, which @walk returned. ERR_AGAIN: its value is being read, and @walk is no longer valid. */
enum err query_send(struct query *query, struct eval *eval, struct store_past *past,
                    struct past_walk *walk, const struct keydir_entry *entry, int64_t *budget);

/* Like assembly_read(), for the chunks at @revision. Close query.assembly after the row. */
enum err query_assemble(struct query *query, const struct eval *eval, uint64_t revision,
                        struct slice *value, int64_t *budget);

/* Returns a revision at which the subkeys match the metadata @info, which query.past has returned. */
uint64_t query_subkeys_revision(const struct query *query, const struct keydir_info *info);
/* Records that the key of a point query is stored as subkeys, with @metadata. */
void query_subkeys_note(struct query *query, const struct keydir_info *info,
                        const struct metadata *metadata);
/* Opens the collection's store_past readers. Returns false if no slot is free. */
bool query_subkeys_open(struct query *query);
/* The subkey counterparts of walk_window() and put_element() in query.c. */
enum query_result query_subkeys_window(struct query *query, struct eval *eval, int64_t *budget,
                                       enum err *err);
enum err query_subkeys_put(struct query *query, struct eval *eval, const struct keydir_entry *entry,
                           int64_t *budget);
void query_subkeys_close(struct query_subkeys *subkeys);

/* The stages QUERY_WAIT and QUERY_LOCKED. */
enum query_result query_wait_for_state(struct query *query, struct eval *eval);
enum query_result query_wait_for_unlock(struct query *query, struct eval *eval);
/* Such a query is followed by pages or a feed, so it must return exactly the keys of its revision. */
bool query_names_revision(const struct query *query);

#endif
