/* query_inner.h - the inside of queries, shared by query.c and its relatives only. */
#ifndef KV_CLIENTS_QUERY_INNER_H
#define KV_CLIENTS_QUERY_INNER_H

#include "node/clients/change.h"
#include "node/clients/query.h"
#include "node/shard/eval.h"
#include "storage/store_past.h"

#define QUERY_FAR_UNITS 4 /* for a value that the keydir does not hold */

enum query_stage {
    QUERY_WAIT,     /* For what was acknowledged before to be applied here. */
    QUERY_OPEN,     /* For room: so many old revisions are read at a time. */
    QUERY_COUNT,    /* The range is counted, */
    QUERY_ELEMENTS, /* and sent. */
    QUERY_REST,     /* Elements are missing: an error stands in their place. */
    QUERY_LOG,      /* A history: the log is read backwards. */
};

/* The spread collection that a point turned out to be. */
struct query_subkeys {
    struct contents to;
    struct metadata metadata;
    uint64_t key_revision;
    int64_t ttl_ms;
    struct moment now;          /* Fields that expired until then are left out. */
    uint64_t revision;          /* at which the elements are those of the anchor */
    struct buf from[2], end[2]; /* The ranges of its elements, and of its stage. */
};

struct query {
    enum command_query kind;
    enum query_stage stage;
    struct core *core;
    bool is_kept;     /* A page that may be gone on with: struct core has it, */
    uint64_t kept_ms; /* since then. */
    /* What was asked for. */
    struct buf from; /* Also the key of a point or a history, */
    struct buf to;
    struct buf pattern; /* and what KEYS looks for; is_every: all. */
    bool is_every;
    bool has_slot; /* Only keys of this slot. */
    uint32_t slot;
    struct query_options options;
    uint8_t database;  /* as it is stored */
    uint64_t revision; /* that is shown */
    uint64_t since_ms; /* when it began to wait for room */
    uint32_t restarts;
    struct store_past *past;
    bool is_blocked;     /* a value is on its way */
    bool has_begun;      /* a part of the range was sent */
    bool has_sent;       /* in this slice */
    uint64_t count;      /* elements of the range, once it is counted */
    uint64_t done;       /* elements that were sent */
    struct buf gathered; /* a reply that is not sent before it is complete */
    /* A spread collection: then past is that of its elements. */
    bool has_subkeys;
    struct query_subkeys subkeys;
    struct store_past *staged; /* NULL: it has no stage */
    /* A history. */
    struct change change; /* What is left of the last row, */
    uint64_t row_offset;  /* which begins there in what is gathered. */
    struct store_records records;
    uint64_t epoch;     /* of the store that they were asked of, as in struct fetches */
    uint64_t next;      /* entry to look at */
    bool is_log_opened; /* What the keydir knows was looked at. */
    bool has_below;     /* Some changes in that entry were told: all from this one on. */
    uint32_t below;
};

/* What came of a slice. */
enum query_result {
    QUERY_MORE,  /* It goes on in a later turn: the slice is over, or something is being read. */
    QUERY_DONE,  /* The reply is complete. */
    QUERY_AGAIN, /* Go on at once with another stage. */
};

/* The stage QUERY_LOG. */
enum query_result query_history(struct query *query, struct eval *eval, int64_t *budget);
/* The reply is one error. */
enum query_result query_error(struct eval *eval, const char *text);
enum query_result query_compacted(struct query *query, struct eval *eval);
bool query_is_client_full(const struct session *session);
void query_close_pasts(struct query *query);
/* The count is known: the walk begins anew, and for the last time. */
void query_begin_sending(struct query *query);
/* Once, and not before the first element is at hand: what fails until then is an ordinary error. */
void query_put_header(struct query *query, struct eval *eval);
/* @entry, which @walk gave, goes out. ERR_AGAIN: its value is on its way, and the walk is void. */
enum err query_send(struct query *query, struct eval *eval, struct store_past *past,
                    struct past_walk *walk, const struct keydir_entry *entry, int64_t *budget);

/* The key of a point has this spread @metadata. */
void query_subkeys_note(struct query *query, const struct keydir_info *info,
                        const struct metadata *metadata);
/* Opens its pasts. False: there is no room for them now. */
bool query_subkeys_open(struct query *query);
/* The elements of one window, and one of them: as walk_window() and put_element() of query.c. */
enum query_result query_subkeys_window(struct query *query, struct eval *eval, int64_t *budget,
                                       enum err *err);
enum err query_subkeys_put(struct query *query, struct eval *eval, const struct keydir_entry *entry,
                           int64_t *budget);
void query_subkeys_close(struct query_subkeys *subkeys);

#endif
