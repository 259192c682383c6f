#include "node/metrics/workload_report.h"

#include "node/monitoring/finding.h"
#include "storage/format/space.h"

#define NUMBER_MAX (UINT64_C(1) << 53) /* Exact in JavaScript; sums cannot overflow. */

void workload_report_close(struct workload_report *report)
{
    for (uint32_t list = 0; list < WORKLOAD_LISTS; list++) buf_close(&report->lists[list]);
}

void workload_report_name(struct workload_entry *entry, struct slice bytes)
{
    const uint64_t room = sizeof entry->name - entry->size;
    const uint64_t size = bytes.size < room ? bytes.size : room;
    if (size > 0) memcpy(entry->name + entry->size, bytes.data, size);
    entry->size = (uint8_t)(entry->size + size);
    entry->is_truncated |= size < bytes.size;
}

/* A slow command is in the logs of two nodes if it was forwarded. */
static bool is_same(enum workload_list list, const struct workload_entry *a,
                    const struct workload_entry *b)
{
    if (a->database != b->database || a->is_truncated != b->is_truncated ||
        !slice_equal(slice_of(a->name, a->size), slice_of(b->name, b->size)))
        return false;
    return list != WORKLOAD_SLOW || (a->extra == b->extra && strcmp(a->client, b->client) == 0);
}

void workload_report_add(struct workload_report *report, enum workload_list list,
                         struct workload_entry entry)
{
    struct buf *all = &report->lists[list];
    const uint64_t count = all->size / sizeof entry;
    uint64_t at = 0;
    while (at < count && !is_same(list, workload_report_at(report, list, (uint32_t)at), &entry))
        at++;
    if (at < count && list != WORKLOAD_COMMANDS && list != WORKLOAD_HOT) return;
    if (at == count) (void)buf_extend(all, sizeof entry); /* Filled below. */
    struct workload_entry *entries = (struct workload_entry *)(void *)all->data;
    if (at < count) {
        entry.value += entries[at].value;
        entry.extra += entries[at].extra;
    }
    for (; at > 0 && entries[at - 1].value < entry.value; at--) entries[at] = entries[at - 1];
    entries[at] = entry;
    if (all->size > report->capacity * sizeof entry) all->size -= sizeof entry;
}

const struct workload_entry *workload_report_at(const struct workload_report *report,
                                                enum workload_list list, uint32_t at)
{
    const struct buf *all = &report->lists[list];
    if (at >= all->size / sizeof(struct workload_entry)) return NULL;
    return (const struct workload_entry *)(const void *)all->data + at;
}

void workload_report_encode(const struct workload_report *report, struct buf *out)
{
    buf_u8(out, WORKLOAD_NUMBERS);
    for (uint32_t i = 0; i < WORKLOAD_NUMBERS; i++) buf_u64(out, report->numbers[i]);
    for (enum workload_list list = 0; list < WORKLOAD_LISTS; list++) {
        const struct workload_entry *entry = NULL;
        for (uint32_t at = 0; (entry = workload_report_at(report, list, at)) != NULL; at++) {
            buf_u8(out, (uint8_t)list);
            buf_u64(out, entry->value);
            buf_u64(out, entry->extra);
            buf_u8(out, entry->shard);
            buf_u8(out, entry->database);
            buf_u8(out, entry->type);
            buf_u8(out, entry->is_truncated);
            buf_sized(out, slice_of(entry->name, entry->size));
            buf_sized(out, slice_text(entry->node));
            buf_sized(out, slice_text(entry->client));
        }
    }
}

void workload_report_merge(struct workload_report *report, struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    const uint32_t count = reader_u8(&reader);
    for (uint32_t i = 0; i < count; i++) {
        const uint64_t number = reader_u64(&reader);
        if (i < WORKLOAD_NUMBERS) report->numbers[i] += number % NUMBER_MAX;
    }
    while (!reader.bad && reader.at < reader.end) {
        const uint32_t list = reader_u8(&reader);
        struct workload_entry entry = {.value = reader_u64(&reader) % NUMBER_MAX};
        entry.extra = reader_u64(&reader) % NUMBER_MAX;
        entry.shard = reader_u8(&reader);
        entry.database = reader_u8(&reader);
        entry.type = reader_u8(&reader);
        entry.is_truncated = reader_u8(&reader) != 0;
        workload_report_name(&entry, reader_sized(&reader));
        finding_copy(entry.node, sizeof entry.node, reader_sized(&reader));
        finding_copy(entry.client, sizeof entry.client, reader_sized(&reader));
        if (reader.bad || entry.database >= SPACE_DATABASES) return;
        if (list < WORKLOAD_LISTS) workload_report_add(report, (enum workload_list)list, entry);
    }
}
