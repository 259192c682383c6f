#include "node/metrics/large_keys.h"

#include "node/engine/databases.h"
#include "node/engine/memory/budget_size.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"

#define TICK_STEPS 4096u     /* A step is about one cache miss. */
#define COLLECTION_STEPS 64u /* To estimate the size of a collection that is stored as subkeys. */
#define SCAN_COUNT 16u
#define REST_MS_MIN                                                                                \
    5000u /* Between passes. A pass that takes longer is followed by a longer rest. */

struct visitor {
    const struct shard *shard;
    struct large_keys *search;
    uint32_t stored;
    uint32_t step_count;
};

static void visit(void *context, const struct keydir_entry *found)
{
    struct visitor *visitor = context;
    const struct shard *shard = visitor->shard;
    struct workload_report *report = &visitor->search->current;
    const struct keydir_info info = keydir_info(found);
    struct metadata metadata = {0};
    uint64_t size = info.key.size + info.value_size;
    visitor->step_count++;
    visitor->search->examined_count++;
    if (reserved_key(info.key) || moment_passed(shard->now, info.expiry_ms)) return;
    if (key_type_is_collection(info.type) && info.is_inline &&
        metadata_decode(info.inline_value, &metadata) && (metadata.flags & METADATA_SUBKEYS) != 0) {
        size = budget_key_cost(shard, visitor->stored, found, &metadata.id).size;
        visitor->step_count += COLLECTION_STEPS;
    }
    const struct workload_entry *last = workload_report_at(report, WORKLOAD_LARGE,
                                                           WORKLOAD_REPORT_SENT - 1);
    if (last != NULL && size <= last->value) return;
    if (ownership_is_foreign(shard, visitor->stored, info.key)) return;
    struct workload_entry entry = {.value = size,
                                   .extra = key_type_has_chunks(info.type) ? metadata.added_count
                                                                           : metadata.count,
                                   .shard = (uint8_t)shard->id,
                                   .database = (uint8_t)visitor->search->database,
                                   .type = (uint8_t)key_type_visible(info.type)};
    workload_report_name(&entry, info.key);
    workload_report_add(report, WORKLOAD_LARGE, entry);
}

static const struct keydir *keys_of(const struct shard *shard, uint32_t stored)
{
    return store_spaces(shard->store)->keydirs[space_of_keys(stored)];
}

static void finish_pass(struct large_keys *search, uint64_t now_ms)
{
    const uint64_t took_ms = now_ms - search->begun_ms;
    const struct workload_report result = search->current;
    workload_report_close(&search->result);
    *search = (struct large_keys){.begun_ms = now_ms +
                                              (took_ms > REST_MS_MIN ? took_ms : REST_MS_MIN),
                                  .has_result = true,
                                  .result = result};
}

void large_keys_tick(struct core *core, struct large_keys *search)
{
    struct visitor visitor = {.shard = core->shard, .search = search};
    if (core->now_ms < search->begun_ms) return;
    if (search->begun_ms == 0) search->begun_ms = core->now_ms;
    search->current.capacity = WORKLOAD_REPORT_SENT;
    while (visitor.step_count < TICK_STEPS && search->database < SPACE_DATABASES) {
        visitor.stored = databases_stored(core->shard, search->database);
        const struct keydir *keys = keys_of(core->shard, visitor.stored);
        search->cursor = keys != NULL
                             ? keydir_scan(keys, search->cursor, SCAN_COUNT, visit, &visitor)
                             : 0;
        search->database += search->cursor == 0;
        visitor.step_count += SCAN_COUNT / 4; /* A scan may pass an empty part of the table. */
    }
    if (search->database == SPACE_DATABASES) {
        finish_pass(search, core->now_ms);
    } else {
        core->active_ms = core->now_ms; /* An idle shard would tick less often. */
    }
}

void large_keys_report(const struct core *core, const struct large_keys *search,
                       struct workload_report *report)
{
    const struct workload_report *found = search->has_result ? &search->result : &search->current;
    const struct workload_entry *entry = NULL;
    uint64_t count = 0;
    for (uint32_t at = 0; (entry = workload_report_at(found, WORKLOAD_LARGE, at)) != NULL; at++)
        workload_report_add(report, WORKLOAD_LARGE, *entry);
    for (uint32_t stored = 0; stored < SPACE_DATABASES; stored++) {
        const struct keydir *keys = keys_of(core->shard, stored);
        if (keys != NULL) count += keydir_count(keys);
    }
    report->numbers[WORKLOAD_KEYS] += count;
    report->numbers[WORKLOAD_EXAMINED] += search->has_result || search->examined_count > count
                                              ? count
                                              : search->examined_count;
}

void large_keys_close(struct large_keys *search)
{
    workload_report_close(&search->current);
    workload_report_close(&search->result);
    *search = (struct large_keys){0};
}
