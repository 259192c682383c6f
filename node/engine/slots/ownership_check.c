/* ownership_check.c - verifies the invariants of slot ownership (ownership.h). It changes nothing. */
#include "node/engine/slots/migration_record.h"
#include "node/engine/slots/ownership_inner.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"

/* The records change rarely, and counting their slots is slow. Each is verified in one of this many iterations. */
#define STATES_PERIOD 128u

/* ---- the ownership records ------------------------------------------------------------------- */

/* The lookup of a slot's revisions is a binary search, and a client must never see a revision decrease. */
static void check_segments(const struct ownership_state *state)
{
    const struct ownership_segment *segments = (const void *)state->segments.data;
    const uint64_t count = state->segments.size / sizeof *segments;
    CHECK(count > 0);
    CHECK(count <= OWNERSHIP_SEGMENTS_MAX);
    CHECK(segments[0].first == 0);

    for (uint64_t i = 0; i < count; i++) {
        if (i > 0) CHECK(segments[i].first > segments[i - 1].first);
        CHECK(segments[i].first < SLOT_COUNT);
        CHECK(segments[i].revision_offset <= state->record.revision_offset);
    }

    /* A range query reports one revision for all keys. */
    if (ownership_state_is_whole(state)) CHECK(count == 1);
}

static void check_state(const struct ownership *ownership, uint64_t database)
{
    const struct ownership_state *state = &ownership->states[database];
    CHECK(state->database == database);
    check_segments(state);

    /* Commands on a whole database skip the test of their slots. */
    uint32_t count = 0;
    for (uint32_t i = 0; i < SLOT_COUNT / 64; i++)
        count += (uint32_t)__builtin_popcountll(state->record.slots[i]);
    CHECK(count == state->slot_count);
    if (state->is_aligned) CHECK(state->record.is_split);

    /* The next owner derives its revisions from offset_max. */
    CHECK(state->record.revision_offset <= ownership->offset_max);
}

/* ---- the migration record -------------------------------------------------------------------- */

static void check_range(const struct ownership_record *record, struct slot_range range,
                        bool is_owned)
{
    const uint64_t expected = is_owned ? UINT64_MAX : 0;
    for (uint32_t word = range.first / 64u; word <= range.last / 64u; word++) {
        uint64_t mask = UINT64_MAX;
        if (word == range.first / 64u) mask &= UINT64_MAX << range.first % 64u;
        if (word == range.last / 64u) mask &= UINT64_MAX >> (63u - range.last % 64u);
        CHECK((record->slots[word] & mask) == (expected & mask));
    }
}

/* Both records change in the same log entry. If they disagreed, the slots would have two owners or none after a leader
 * change, or the cleanup would delete keys that clients use. */
static void check_migration_record(const struct ownership *ownership,
                                   const struct migration_record *migration)
{
    const struct ownership_record *record = &ownership->states[migration->range.database].record;
    switch (migration->state) {
    case MIGRATION_OUTGOING:
    case MIGRATION_ABORTING:
        check_range(record, migration->range, true);
        CHECK(!migration->is_clean);
        break;
    case MIGRATION_RELEASED:
    case MIGRATION_INCOMING:
    case MIGRATION_READY:
        check_range(record, migration->range, false);
        CHECK(!migration->is_clean);
        CHECK(record->has_foreign_keys);
        break;
    case MIGRATION_OWNED:
        check_range(record, migration->range, true);
        CHECK(migration->is_clean);
        break;
    case MIGRATION_DONE: check_range(record, migration->range, false); break;
    case MIGRATION_DISCARDED:
        /* A clean record may be only a fence, for slots that this shard owns. */
        if (!migration->is_clean) check_range(record, migration->range, false);
        break;
    case MIGRATION_ABORTED: CHECK(migration->is_clean); break;
    default: UNREACHABLE();
    }

    /* Only the cleanup clears this flag, and every scan has to filter its keys until then. */
    if (migration->is_clean) CHECK(!record->has_foreign_keys);
}

void ownership_check(const struct shard *shard)
{
    const struct ownership *ownership = shard->ownership;
    if (ownership == NULL) return;

    /* Nothing on a follower would end a pause or a split. */
    if (ownership->hold != OWNERSHIP_OPEN) CHECK(shard->was_ready);
    if (ownership->split != NULL) CHECK(shard->was_ready);

    /* The next ownership_refresh() reads the entries that were applied since. */
    if (shard->ownership_index != store_applied_index(shard->store)) return;
    const struct keydir_entry *marker = keydir_find(store_keys(shard->store),
                                                    ownership_marker_key());
    CHECK(ownership->marker_revision == (marker != NULL ? marker->revision : 0));

    const uint64_t phase = shard->core->stats.turns_total % STATES_PERIOD;
    if (phase < SPACE_DATABASES) check_state(ownership, phase);

    struct migration_record migration;
    const struct item item = view_find(shard, RESERVED_SPACE, migration_record_key(), true);
    if (item.has_value && migration_record_decode(item.value, &migration))
        check_migration_record(ownership, &migration);
}
