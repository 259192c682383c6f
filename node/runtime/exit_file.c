#include "node/runtime/exit_file.h"

void exit_file_parse(struct slice bytes, uint64_t wall_ms, struct exit_history *history)
{
    history->count = history->streak = 0;
    for (uint64_t at = 0; at + EXIT_SLOT_SIZE <= bytes.size; at += EXIT_SLOT_SIZE) {
        struct exit_record record;
        if (!exit_history_decode(bytes.data + at, &record)) continue;
        if (record.restart_ms == 0) {
            record.restart_ms = wall_ms;
            if (record.kind != EXIT_KIND_CRASH) record.time_ms = wall_ms;
            history->streak = record.streak;
        }
        exit_history_add(history, &record);
    }
}

void exit_file_read(struct disk *disk, uint64_t wall_ms, struct exit_history *history)
{
    struct buf bytes = {0};
    if (disk_read_whole(disk, EXIT_FILE, EXIT_FILE_SIZE_MAX, &bytes) != OK) bytes.size = 0;
    exit_file_parse(buf_slice(&bytes), wall_ms, history);
    buf_close(&bytes);
}

enum err exit_file_write(struct disk *disk, const struct exit_history *history,
                         struct exit_record *run, uint8_t room[EXIT_FILE_SIZE_MAX])
{
    uint64_t size = 0;
    if (run != NULL) {
        run->sequence = history->count > 0 ? history->list[0].sequence + 1 : 1;
        run->streak = history->streak + 1;
        exit_history_encode(run, room);
        size = EXIT_SLOT_SIZE;
    }
    for (uint32_t i = 0; i < history->count; i++, size += EXIT_SLOT_SIZE) {
        struct exit_record record = history->list[i];
        if (exit_history_is_unblocked(history)) memset(record.poison, 0, sizeof record.poison);
        exit_history_encode(&record, room + size);
    }

    if (size == 0) return disk->remove(disk->context, EXIT_FILE);
    return disk->replace(disk->context, EXIT_FILE, slice_of(room, size));
}
