/* chunk_view.h - the chunks (storage/format/string_chunk.h) of one database at a revision that can move.
 *
 * The view is a map of the chunks that existed at its revision and have been overwritten or deleted since. All other
 * chunks of that revision are still in the keydir. Entries of either that are newer than the revision do not count.
 *
 * Each effect names the revision that it replaces, so one pass over the later log builds the map. Unlike a past
 * (storage/past.h), the view then moves in either direction at the cost of the log in between, and looks up a value's
 * place only on demand. A feed or history therefore reads the log a constant number of times for all its rows. The view
 * pins no files, and treats rolled effects like any others.
 *
 * A flush does not name what it removes. Before one, the map is correct but may lack chunks, which the caller detects
 * from their count. chunk_view_replay() recovers them from earlier effects.
 *
 * Functions with a budget return ERR_AGAIN if it is used up or a read is pending, ERR_NOT_FOUND if the data is no
 * longer retained, or ERR_CORRUPT or ERR_IO. A caller may abandon any work and seek again. */
#ifndef KV_PUBSUB_FEEDS_CHUNK_VIEW_H
#define KV_PUBSUB_FEEDS_CHUNK_VIEW_H

#include "node/engine/batch/places.h"
#include "storage/format/element.h"
#include "storage/store_past.h"

enum chunk_replay {
    CHUNK_REPLAY_NONE,
    CHUNK_REPLAY_LOG,     /* The entries shortly before the revision were replayed. */
    CHUNK_REPLAY_LOADING, /* The files are being replayed. */
    CHUNK_REPLAY_FILES,
};

/* Zero-initialize, set the first three fields, and do not move it. */
struct chunk_view {
    struct store *store;
    struct places *places;
    uint16_t space;
    struct keydir *map; /* An entry in file 0 has yet to be located. */
    uint64_t revision, target;
    /* The map reflects the log up to `scanned`, except for the effects after `gap` up to `gap_end`. */
    uint64_t scanned, gap, gap_end;
    bool is_flushed; /* The next effect after `scanned` is a flush. */
    enum chunk_replay replay;
    uint64_t replayed; /* A replay of the files ignores the effects up to this revision. */
    bool is_narrow;    /* The map has only the chunks of `id`. */
    struct element_id id;
    uint64_t sought;     /* The revision of the chunk that was last searched for; 0: none. */
    bool has_read_entry; /* The last search had to wait for `lookup`. */
    uint64_t step_count; /* Effects examined since they were last charged. */
    struct store_records log, lookup;
    struct store_scan scan;
};

/* Starts a move to @revision, in order to read the string @id. */
void chunk_view_seek(struct chunk_view *view, uint64_t revision, const struct element_id *id);
/* Continues the move. After OK, the view is valid until the next entry is applied. */
enum err chunk_view_step(struct chunk_view *view, int64_t *budget);
/* True if the value of the map's @entry can be read. */
bool chunk_view_is_located(const struct chunk_view *view, const struct keydir_entry *entry);
/* Searches for the place of the map's @entry. Afterwards, step and look the chunk up again. */
enum err chunk_view_locate(struct chunk_view *view, const struct keydir_entry *entry,
                           int64_t *budget);
/* Starts to look further back for flushed chunks. False if there is nothing more to look at. */
bool chunk_view_replay(struct chunk_view *view);
/* Saves memory: starts over with only the string of the last seek. A seek for another string starts over again. */
void chunk_view_narrow(struct chunk_view *view);
/* Frees the read buffers, which keep their files from being removed. Seek before the next step. */
void chunk_view_end_reads(struct chunk_view *view);
/* Also allowed after the store was closed. */
void chunk_view_close(struct chunk_view *view);

#endif
