/* prefetch_window.h - what a session has prefetched, and for which commands. node/commands/prefetch.h fills it.
 *
 * A window exists only after a miss. Commands are numbered by session.command_count. The numbers only keep the node
 * from examining a command twice: values are found by their place, so a wrong number costs at most a read. */
#ifndef KV_ENGINE_PREFETCH_WINDOW_H
#define KV_ENGINE_PREFETCH_WINDOW_H

#include "node/engine/batch/fetch.h"
#include "node/engine/eval.h"

struct prefetch_window {
    struct fetch *values; /* NULL: no command has been examined yet. */
    uint64_t end;         /* The first command that has not been examined completely. */
    uint64_t input_size;  /* At the last look. */
    /* The command that missed last, and how many of its keys and names have been examined. */
    uint64_t head, head_cursor;
    bool head_is_job;
    bool head_awaits; /* It waits for all values of the window. */
    /* How often the commands before repeat_end have been examined again. */
    uint32_t repeat_count;
    uint64_t repeat_end;
    /* The last call of a script that missed: u8 database, sized arguments. */
    struct buf call;
    uint64_t call_cursor;
    bool call_repeats;    /* The one before differed only in its first key. */
    uint64_t seen_number; /* The head command at the last tick, */
    uint64_t seen_ms;     /* and when the session last made progress. */
};

/* NULL if @session has prefetched nothing. */
static inline struct fetch *prefetch_window_values(const struct session *session)
{
    return session->prefetch != NULL ? session->prefetch->values : NULL;
}

/* Creates the window if there is none. */
struct prefetch_window *prefetch_window_of(struct session *session);
/* Replaces the values by an empty set. */
void prefetch_window_renew(struct shard *shard, struct session *session);
/* Records that the script's call @part has missed. */
void prefetch_window_note_call(const struct eval *part);
/* Closes the window of a session that has passed it or is stalled, so that others can use the memory. */
void prefetch_window_tick(struct session *session, uint64_t now_ms);
/* @session may have none. */
void prefetch_window_close(struct session *session);

#endif
