#include "node/runtime/exit_history.h"

#include "storage/base/bytes.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define VERSION 1u

enum {
    AT_VERSION = 8,
    AT_KIND = 9,
    AT_STREAK = 12,
    AT_SEQUENCE = 16,
    AT_TIME = 24,
    AT_RESTART = 32,
    AT_POISON = 40,
    AT_REPORT = AT_POISON + EXIT_POISON_SIZE,
};
STATIC_CHECK(AT_REPORT + EXIT_REPORT_SIZE == EXIT_SLOT_SIZE, "the report ends the slot");

/* A record from the future must age too, or a clock that was set back would keep it recent. */
static uint64_t distance(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms > b_ms ? a_ms - b_ms : b_ms - a_ms;
}

uint32_t exit_history_count(const struct exit_history *history, uint64_t wall_ms,
                            uint64_t window_ms)
{
    uint32_t count = 0;
    for (uint32_t i = 0; history != NULL && i < history->count; i++)
        count += distance(history->list[i].time_ms, wall_ms) <= window_ms;
    return count;
}

const struct exit_record *exit_history_last_crash(const struct exit_history *history)
{
    for (uint32_t i = 0; history != NULL && i < history->count; i++) {
        if (history->list[i].kind == EXIT_KIND_CRASH) return &history->list[i];
    }
    return NULL;
}

bool exit_history_is_unblocked(const struct exit_history *history)
{
    return history != NULL && history->is_unblocked != NULL && *history->is_unblocked;
}

uint64_t exit_history_age_ms(const struct exit_record *record, uint64_t wall_ms)
{
    return distance(record->restart_ms, wall_ms);
}

void exit_history_add(struct exit_history *history, const struct exit_record *record)
{
    uint32_t at = 0;
    while (at < history->count && history->list[at].sequence > record->sequence) at++;
    if (at == EXIT_HISTORY_MAX) return;

    if (history->count < EXIT_HISTORY_MAX) history->count++;
    memmove(history->list + at + 1, history->list + at, (history->count - 1 - at) * sizeof *record);
    history->list[at] = *record;
}

static uint64_t checksum_of(const uint8_t *slot)
{
    return hash64(slot + AT_VERSION, EXIT_SLOT_SIZE - AT_VERSION);
}

void exit_history_encode(const struct exit_record *record, uint8_t slot[EXIT_SLOT_SIZE])
{
    memset(slot, 0, EXIT_SLOT_SIZE);
    slot[AT_VERSION] = VERSION;
    slot[AT_KIND] = (uint8_t)record->kind;
    put_u32(slot + AT_STREAK, record->streak);
    put_u64(slot + AT_SEQUENCE, record->sequence);
    put_u64(slot + AT_TIME, record->time_ms);
    put_u64(slot + AT_RESTART, record->restart_ms);
    memcpy(slot + AT_POISON, record->poison, EXIT_POISON_SIZE);
    memcpy(slot + AT_REPORT, record->report, strnlen(record->report, EXIT_REPORT_SIZE - 1));
    put_u64(slot, checksum_of(slot));
}

bool exit_history_decode(const uint8_t slot[EXIT_SLOT_SIZE], struct exit_record *record)
{
    if (get_u64(slot) != checksum_of(slot)) return false;
    if (slot[AT_VERSION] != VERSION || slot[AT_KIND] > EXIT_KIND_CRASH) return false;

    *record = (struct exit_record){.kind = (enum exit_kind)slot[AT_KIND],
                                   .streak = get_u32(slot + AT_STREAK),
                                   .sequence = get_u64(slot + AT_SEQUENCE),
                                   .time_ms = get_u64(slot + AT_TIME),
                                   .restart_ms = get_u64(slot + AT_RESTART)};
    memcpy(record->poison, slot + AT_POISON, EXIT_POISON_SIZE);
    for (uint32_t i = 0; i < EXIT_REPORT_SIZE - 1 && slot[AT_REPORT + i] != 0; i++) {
        const uint8_t byte = slot[AT_REPORT + i];
        record->report[i] = (char)(byte == '\n' || (byte >= ' ' && byte <= '~') ? byte : '?');
    }
    return true;
}
