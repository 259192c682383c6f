/* The scan reads only applied keys, and examines each collection within one event loop iteration. A change of subkeys
 * shares a log entry with that of the metadata, so the scan needs no lock. The exceptions are a merge and a roll
 * forward: the scan stops before such a key, and the client repeats the call. */
#include "node/server/commands/cmd_check_collections.h"

#include "node/engine/locks/lock_manager.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"
#include "node/session/user.h"
#include "node/types/consistency.h"
#include "node/types/type.h"
#include "storage/prewrite.h"

/* A cursor is a stored database and a position of keydir_scan(). SWAPDB therefore does not disturb the scan. */
#define POSITION_BITS 48u
#define CURSOR_END ((uint64_t)SPACE_DATABASES << POSITION_BITS)
#define STEP_KEYS 4u
#define REPLY_SIZE_SOFT (256u * KIB)

struct totals {
    uint64_t checked_count, approximate_count, corrupt_count;
    uint64_t corrupt_size; /* Of scan.corrupt. */
};

struct scan {
    struct eval *eval;
    uint32_t stored;
    struct totals totals;
    struct buf corrupt; /* The items of the reply's list. */
    uint64_t units;
    bool is_blocked;
};

static void report(struct scan *scan, const struct keydir_info *info, const char *error)
{
    const struct eval *eval = scan->eval;
    const uint8_t *table = store_databases(eval->shard->store);
    uint32_t database = 0;
    uint64_t steps = 0;
    while (table[database] != scan->stored) database++;
    resp_put_array(&scan->corrupt, 4);
    resp_put_int(&scan->corrupt, database);
    if (user_sees_key(eval->session->user, database, info->key, &steps)) {
        resp_put_bulk(&scan->corrupt, info->key);
    } else {
        resp_put_null(&scan->corrupt, eval->protocol);
    }
    resp_put_text(&scan->corrupt, type_table[info->type].name);
    resp_put_text(&scan->corrupt, error);
    scan->units += steps / WORK_STEPS_PER_UNIT;
    scan->totals.corrupt_count++;
    scan->totals.corrupt_size = scan->corrupt.size;
}

static void visit(void *context, const struct keydir_entry *entry)
{
    struct scan *scan = context;
    struct shard *shard = scan->eval->shard;
    const struct keydir_info info = keydir_info(entry);
    struct consistency_counts counts;
    struct metadata metadata;
    scan->units++;
    if (!key_type_is_collection(info.type) || !metadata_decode(info.inline_value, &metadata) ||
        (metadata.flags & METADATA_SUBKEYS) == 0)
        return;
    /* A migration copies and deletes a foreign key apart from its subkeys. */
    if (moment_passed(scan->eval->gone, info.expiry_ms) ||
        ownership_is_foreign(shard, scan->stored, info.key))
        return;
    const struct lock_request request = {.access = LOCK_READ_APPLIED,
                                         .database = scan->stored,
                                         .key = info.key,
                                         .metadata = &metadata};
    /* An intent leaves the stored collection consistent. */
    scan->is_blocked |= (lock_check(shard, &request) & (LOCK_BY_MERGE | LOCK_BY_ROLL_FORWARD)) != 0;
    if (scan->is_blocked) return;
    scan->units += consistency_count(store_keydir(shard->store, space_of_elements(scan->stored)),
                                     info.type, &metadata, &shard->element_key, &counts);
    scan->totals.checked_count++;
    scan->totals.approximate_count += counts.live_min != counts.live_max;
    const char *error = consistency_error(info.type, &metadata, &counts);
    if (error != NULL) report(scan, &info, error);
}

/* Returns the next cursor. A step that is blocked has no result, so that each key is reported once. */
static uint64_t step(struct scan *scan, uint64_t cursor)
{
    const struct totals before = scan->totals;
    const uint64_t first = cursor >> POSITION_BITS << POSITION_BITS;
    scan->stored = (uint32_t)(cursor >> POSITION_BITS);
    const struct keydir *keys =
        store_spaces(scan->eval->shard->store)->keydirs[space_of_keys(scan->stored)];
    const uint64_t position = keys != NULL
                                  ? keydir_scan(keys, cursor - first, STEP_KEYS, visit, scan)
                                  : 0;
    scan->units += STEP_KEYS;
    if (!scan->is_blocked) return first + (position != 0 ? position : UINT64_C(1) << POSITION_BITS);
    scan->totals = before;
    return cursor;
}

void cmd_check_collections(struct eval *eval)
{
    struct scan scan = {.eval = eval};
    int64_t number = 0;
    if (!slice_int64(eval->args[2], &number) || (uint64_t)number >= CURSOR_END) {
        eval_error(eval, "ERR invalid cursor");
        return;
    }
    uint64_t cursor = (uint64_t)number;
    while (cursor != CURSOR_END && !scan.is_blocked && scan.units < CONFIG_SLICE_UNITS &&
           scan.corrupt.size < REPLY_SIZE_SOFT)
        cursor = step(&scan, cursor);
    work_charge(&eval->shard->work, scan.units / WORK_UNITS_PER_COMMAND);
    resp_put_map(eval->out, 6, eval->protocol);
    eval_field_int(eval, "cursor", cursor % CURSOR_END);
    eval_field_int(eval, "done", cursor == CURSOR_END);
    eval_field_int(eval, "blocked", scan.is_blocked);
    eval_field_int(eval, "checked", scan.totals.checked_count);
    eval_field_int(eval, "approximate", scan.totals.approximate_count);
    resp_put_text(eval->out, "corrupt");
    resp_put_array(eval->out, scan.totals.corrupt_count);
    buf_append(eval->out, scan.corrupt.data, scan.totals.corrupt_size);
    buf_close(&scan.corrupt);
}
