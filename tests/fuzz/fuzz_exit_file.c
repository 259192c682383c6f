/* fuzz_exit_file.c - the file `exits`. Any bytes give an ordered history of printable reports. */
#include <stddef.h>

#include "node/runtime/exit_file.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define PIECE_SIZE 160u /* Of the input for each slot, so that a short input fills the history. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct exit_history history;
    struct buf file = {0};
    exit_file_parse(slice_of(data, size), 1, &history);

    for (size_t at = 0; at < size && file.size <= EXIT_FILE_SIZE_MAX; at += PIECE_SIZE) {
        uint8_t *slot = buf_extend(&file, EXIT_SLOT_SIZE);
        for (size_t i = 0; i < EXIT_SLOT_SIZE; i++) slot[i] = data[(at + i) % size];
        slot[8] = 1;
        slot[9] %= 3;
        put_u64(slot, hash64(slot + 8, EXIT_SLOT_SIZE - 8));
    }
    exit_file_parse(buf_slice(&file), 1, &history);
    buf_close(&file);

    CHECK(history.count <= EXIT_HISTORY_MAX);
    for (uint32_t i = 0; i < history.count; i++) {
        const struct exit_record *record = &history.list[i];
        if (i > 0) CHECK(record->sequence <= history.list[i - 1].sequence);
        CHECK(record->restart_ms != 0);
        CHECK(record->report[EXIT_REPORT_SIZE - 1] == 0);
        for (const char *at = record->report; *at != 0; at++)
            CHECK(*at == '\n' || (*at >= ' ' && *at <= '~'));
    }
    return 0;
}
