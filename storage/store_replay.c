#include "storage/store_replay.h"

#include "storage/base/check.h"
#include "storage/store_inner.h"

#define PIECE_SIZE (512u * KIB)

static void add_record(void *context, const struct record *record, struct slice bytes)
{
    struct store_replay *replay = context;
    if (record->index != replay->next_index) return;
    buf_append(&replay->records, bytes.data, bytes.size);
    replay->next_index++;
}

static enum err open_segment(struct store *store, struct store_replay *replay)
{
    const struct hint_source source = {.cluster_id = store->config.cluster_id,
                                       .shard = store->config.shard,
                                       .file = store_resync_segment(store, replay->next_index)};
    if (source.file == NULL) return ERR_NOT_FOUND;
    hint_build_stream_open(&replay->stream, &source, NULL, replay);
    replay->stream.visit_record = add_record;
    replay->is_open = true;
    return OK;
}

static enum err take_piece(struct store *store, struct store_replay *replay)
{
    const struct hint_build *build = &replay->stream.build;
    struct slice bytes;
    enum err err = store_piece_take(store, &replay->piece, &bytes);
    if (err != OK) return err;

    err = hint_build_stream_feed(&replay->stream, bytes);
    if (err == ERR_MORE) return OK;
    if (err != OK) {
        store_note_damage(store, build->file.number, build->offset, SEGMENT_BLOCK_SIZE);
        return ERR_CORRUPT;
    }
    CHECK(replay->next_index == build->file.last_index + 1);
    hint_build_stream_close(&replay->stream);
    replay->is_open = false;
    return OK;
}

enum err store_replay_turn(struct store *store, struct store_replay *replay, uint64_t size_max)
{
    if (replay->piece.number != 0 && !store_piece_is_done(&replay->piece)) return OK;
    enum err err = replay->piece.number != 0 ? take_piece(store, replay) : OK;
    if (err == OK && !replay->is_open) err = open_segment(store, replay);
    if (err != OK) return err;

    /* The first pass adds no records, so it can run while the owner uses those of the previous segment. */
    if (replay->stream.has_all_cuts && replay->records.size >= size_max) return OK;
    return store_piece_begin(store, &replay->piece, replay->stream.build.file.file_id,
                             replay->stream.offset, PIECE_SIZE);
}

void store_replay_close(struct store_replay *replay)
{
    store_piece_close(&replay->piece);
    hint_build_stream_close(&replay->stream);
    buf_close(&replay->records);
}
