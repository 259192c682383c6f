#include "client/kvctl/backup/cutoff.h"

#include "storage/format/effect.h"
#include "storage/format/moment.h"
#include "storage/offsets.h"

/* The effects of one command, transaction or script. */
struct transaction {
    bool has_key; /* False if all effects are auxiliary. */
    bool has_flush;
    uint32_t first; /* Ordinal of the first effect. */
    bool has_client_key;
    uint32_t ordinal; /* A restore keeps the transaction if it reaches this effect. */
};

static bool has_family(struct slice key, const char *family)
{
    return key.size >= RESERVED_PREFIX_SIZE + strlen(family) &&
           memcmp(key.data + RESERVED_PREFIX_SIZE, family, strlen(family)) == 0;
}

/* Background work, such as merging a delta or sorting the script cache, does not mark its effects as joined. A
 * restore therefore never stops between two effects of these kinds. */
static bool is_auxiliary(const struct effect *effect)
{
    if (!effect_is_internal(effect)) return space_has_elements(effect->space);
    return has_family(effect->key, "loaded#") || has_family(effect->key, "seen#");
}

/* False at the end of the entry. */
static bool next_transaction(struct effect_walk *walk, struct transaction *transaction)
{
    struct effect effect;
    bool is_begun = false;
    *transaction = (struct transaction){.first = walk->ordinal + 1, .ordinal = walk->ordinal + 1};
    for (struct effect_walk ahead = *walk; effect_walk_next_checked(&ahead, &effect);) {
        if (is_begun && (effect.flags & EFFECT_FLAG_JOINED) == 0) break;
        is_begun = true;
        *walk = ahead;
        if (is_auxiliary(&effect)) continue;
        const bool is_client_key = !effect_is_internal(&effect);
        if (!transaction->has_key || effect.kind == EFFECT_FLUSH ||
            (is_client_key && !transaction->has_client_key))
            transaction->ordinal = walk->ordinal;
        transaction->has_key = true;
        transaction->has_flush |= effect.kind == EFFECT_FLUSH;
        transaction->has_client_key |= is_client_key;
    }
    return is_begun;
}

uint32_t cutoff_count(const struct record *record, uint64_t revision)
{
    struct effect_walk walk;
    struct transaction transaction;
    uint32_t count = 0;
    if (record->type != RECORD_COMMAND) return CUTOFF_ALL;
    effect_walk_open(&walk, record->payload);
    while (next_transaction(&walk, &transaction)) {
        if (revision_of(record->index, transaction.ordinal) > revision)
            return transaction.has_flush ? transaction.first : count;
        if (transaction.has_key) count = walk.ordinal + 1;
    }
    return CUTOFF_ALL;
}

bool cutoff_is_inside(const struct record *record, uint64_t revision)
{
    const uint32_t count = cutoff_count(record, revision);
    struct effect_walk walk;
    struct effect effect;
    if (record->type != RECORD_COMMAND) return false;
    effect_walk_open(&walk, record->payload);
    while (effect_walk_next_checked(&walk, &effect)) {
        if (revision_of(record->index, walk.ordinal) <= revision ||
            space_has_elements(effect.space) || effect_is_internal(&effect))
            continue;
        return walk.ordinal < count || (effect.flags & EFFECT_FLAG_ROLLED) != 0;
    }
    return false;
}

void cutoff_encode(const struct record *record, uint32_t count, struct buf *out)
{
    struct record shortened = *record;
    shortened.payload.size = EFFECT_BODY_HEADER_SIZE;
    for (uint32_t i = 0; i < count; i++)
        shortened.payload.size += effect_size_in(record->payload.data + shortened.payload.size);
    uint8_t *at = buf_extend(out, record_size(shortened.payload.size));
    memcpy(at + RECORD_HEADER_SIZE, record->payload.data, shortened.payload.size);
    put_u32(at + RECORD_HEADER_SIZE, count);
    (void)record_seal(at, &shortened);
}

uint64_t cutoff_wall_ms(const struct record *record, int64_t offset_ms)
{
    struct effect_walk walk;
    struct effect effect;
    effect_walk_open(&walk, record->payload);
    while (record->type == RECORD_COMMAND && effect_walk_next_checked(&walk, &effect)) {
        if (effect.kind != EFFECT_PUT || !effect_is_internal(&effect)) continue;
        struct offsets offsets = {.first_ms = offset_ms};
        offsets_note(&offsets, effect.key, effect.value, 0);
        offset_ms = offsets_at(&offsets, UINT64_MAX);
    }
    return moment_of(record->stamp_ms, offset_ms).wall_ms;
}
