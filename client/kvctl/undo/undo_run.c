/* Stores a struct undo_run in the checkpoint of the copy engine's marker. */
#include "client/kvctl/undo/undo.h"

struct target_checkpoint undo_run_encode(const struct undo_run *run)
{
    return (struct target_checkpoint){.state_hash = run->start_ms,
                                      .time_ms = run->mistake_ms,
                                      .index = run->revision,
                                      .offset_ms = run->shard | run->is_flush << 8 |
                                                   run->is_complete << 9};
}

bool undo_run_decode(struct slice marker, struct undo_run *run)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    if (marker.size == 0) return false;
    (void)ctl_import_key_text(marker, text);
    const struct target_checkpoint checkpoint = target_parse_marker(text);
    *run = (struct undo_run){.start_ms = checkpoint.state_hash,
                             .mistake_ms = checkpoint.time_ms,
                             .revision = checkpoint.index,
                             .shard = (uint8_t)checkpoint.offset_ms,
                             .is_flush = (checkpoint.offset_ms & 1 << 8) != 0,
                             .is_complete = (checkpoint.offset_ms & 1 << 9) != 0};
    return run->start_ms != 0;
}
