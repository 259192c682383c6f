#include "storage/format/effect.h"

#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/format/compress.h"

STATIC_CHECK(EFFECT_HEADER_SIZE % 8 == 0, "effects begin aligned");
STATIC_CHECK(EFFECT_BODY_HEADER_SIZE % 8 == 0, "the first effect begins aligned");

#define FLAGS_PLAIN                                                                                \
    (EFFECT_FLAG_EXPIRED | EFFECT_FLAG_LZ4 | EFFECT_FLAG_JOINED | EFFECT_FLAG_ROLLED)
#define FLAG_SPACE 64u /* only in the bytes */

/* Which parts each kind has is checked on both sides, before encoding and after decoding. */
static bool shape_valid(uint8_t kind, uint64_t key_size, uint64_t value_size)
{
    if (key_size > KEY_SIZE_MAX || value_size > VALUE_SIZE_MAX) return false;
    if (kind == EFFECT_FLUSH) return key_size == 0 && value_size == 0;
    if (!effect_is_change(kind)) return key_size == 0 && value_size == EFFECT_NUMBERS_SIZE;
    if (key_size == 0) return false;
    return kind == EFFECT_PUT || value_size == 0;
}

/* Only a put is packed, and then its value says so itself. */
static bool packing_valid(uint8_t kind, uint8_t flags, struct slice value)
{
    if ((flags & EFFECT_FLAG_LZ4) == 0) return true;
    return kind == EFFECT_PUT && compress_valid(value);
}

static bool kind_known(uint8_t kind)
{
    return kind >= EFFECT_PUT && kind <= EFFECT_CHECK;
}

/* Flags and space of the header at @at. */
static inline enum err check_flags(const uint8_t *at)
{
    const uint8_t kind = at[4];
    const uint8_t flags = at[5];
    const uint16_t space = at[6];
    if ((get_u32(at + 4) >> 8 & ~(uint32_t)FLAGS_PLAIN) == 0) return OK; /* a string in space 0 */
    if ((flags & ~(FLAGS_PLAIN | EFFECT_TYPE_MASK | FLAG_SPACE)) != 0) return ERR_NEWER;
    if (get_u16(at + 6) != 0 && (flags & FLAG_SPACE) == 0) return ERR_CORRUPT;
    if (effect_type_in(flags) >= KEY_STORED_TYPES || space >= SPACE_COUNT) return ERR_NEWER;
    if (kind == EFFECT_PUT || kind == EFFECT_DELETE) return OK;
    if (at[7] != 0) return ERR_NEWER;
    if (effect_type_in(flags) != KEY_STRING || !effect_is_change(kind)) return ERR_CORRUPT;
    return kind == EFFECT_FLUSH && space_has_elements(space) ? ERR_CORRUPT : OK;
}

uint64_t effect_size(const struct effect *effect)
{
    return align_up(EFFECT_HEADER_SIZE + effect->key.size + effect->value.size, 8);
}

uint64_t effect_size_in(const uint8_t *at)
{
    return align_up(EFFECT_HEADER_SIZE + (uint64_t)get_u32(at + 8) + get_u32(at + 12), 8);
}

void effect_finish(const struct effect *effect, uint8_t *at)
{
    CHECK(kind_known(effect->kind));
    CHECK(shape_valid(effect->kind, effect->key.size, effect->value.size));
    CHECK(packing_valid(effect->kind, effect->flags, effect->value));

    const uint64_t used = EFFECT_HEADER_SIZE + effect->key.size + effect->value.size;
    at[4] = effect->kind;
    at[5] = effect->flags;
    const uint16_t space_and_event = (uint16_t)(effect->space | effect->event << 8);
    if (effect_needs_spaces(space_and_event, effect->key)) at[5] |= FLAG_SPACE;
    put_u16(at + 6, space_and_event);
    CHECK(check_flags(at) == OK);
    put_u32(at + 8, (uint32_t)effect->key.size);
    put_u32(at + 12, (uint32_t)effect->value.size);
    put_u64(at + 16, effect->expiry_ms);
    put_u64(at + 24, effect->previous_revision);
    if (used % 8 != 0) memset(at + used, 0, 8 - used % 8);
    put_u32(at, (uint32_t)hash64(at + 4, used - 4));
}

void effect_encode(const struct effect *effect, struct buf *out)
{
    uint8_t *at = buf_extend(out, effect_size(effect));
    uint8_t *tail = at + EFFECT_HEADER_SIZE;
    if (effect->key.size > 0) memcpy(tail, effect->key.data, effect->key.size);
    tail += effect->key.size;
    if (effect->value.size > 0) memcpy(tail, effect->value.data, effect->value.size);
    effect_finish(effect, at);
}

/* What the header at @at says. */
static inline struct effect effect_at(const uint8_t *at)
{
    const uint64_t key_size = get_u32(at + 8);
    return (struct effect){.kind = at[4],
                           .flags = (uint8_t)(at[5] & ~FLAG_SPACE),
                           .space = at[6],
                           .event = at[7],
                           .expiry_ms = get_u64(at + 16),
                           .previous_revision = get_u64(at + 24),
                           .key = slice_of(at + EFFECT_HEADER_SIZE, key_size),
                           .value = slice_of(at + EFFECT_HEADER_SIZE + key_size, get_u32(at + 12))};
}

struct effect effect_head(struct slice bytes)
{
    CHECK(bytes.size >= EFFECT_HEADER_SIZE);
    CHECK(bytes.size >= EFFECT_HEADER_SIZE + (uint64_t)get_u32(bytes.data + 8));
    struct effect effect = effect_at(bytes.data);
    effect.value.data = NULL;
    return effect;
}

/* The padding behind the @used bytes at @at is the upper bytes of the last word. */
static inline bool is_padded(const uint8_t *at, uint64_t used)
{
    return used % 8 == 0 || get_u64(at + used / 8 * 8) >> used % 8 * 8 == 0;
}

/* Of a string in space 0, without an event and not packed. If it has a key, check_form() finds nothing. */
static inline bool is_plain_put(const uint8_t *at)
{
    return (get_u32(at + 4) & ~((uint32_t)EFFECT_FLAG_JOINED << 8)) == EFFECT_PUT;
}

/* A delete or an uncompressed put of any type, space and event, with the same guarantee. */
static inline bool is_collection_change(const uint8_t *at)
{
    const uint32_t flags = at[5] & ~(uint32_t)(EFFECT_FLAG_JOINED | EFFECT_TYPE_MASK);
    return (at[4] == EFFECT_PUT || (at[4] == EFFECT_DELETE && get_u32(at + 12) == 0)) &&
           flags == (get_u16(at + 6) != 0 ? FLAG_SPACE : 0) && at[6] < SPACE_COUNT &&
           effect_type_in(at[5]) < KEY_STORED_TYPES;
}

/* Do kind, flags, key and value of the effect at @at go together? All of it is there. */
static NOINLINE enum err check_form(const uint8_t *at)
{
    const struct effect effect = effect_at(at);
    if (!kind_known(effect.kind)) return ERR_NEWER;
    const enum err err = check_flags(at);
    if (err != OK) return err;
    if (!shape_valid(effect.kind, effect.key.size, effect.value.size)) return ERR_CORRUPT;
    if ((at[5] & FLAG_SPACE) != 0 && !effect_needs_spaces(get_u16(at + 6), effect.key))
        return ERR_CORRUPT;
    return packing_valid(effect.kind, effect.flags, effect.value) ? OK : ERR_CORRUPT;
}

/* Everything but the checksum: the bounds are checked for trusted bytes too, it costs next to nothing. */
static enum err decode(struct slice bytes, bool verify, struct effect *effect, uint64_t *size)
{
    if (bytes.size < EFFECT_HEADER_SIZE) return ERR_CORRUPT;
    const uint8_t *at = bytes.data;
    const uint64_t key_size = get_u32(at + 8);
    const uint64_t value_size = get_u32(at + 12);
    if (key_size > KEY_SIZE_MAX || value_size > VALUE_SIZE_MAX) return ERR_CORRUPT;
    const uint64_t used = EFFECT_HEADER_SIZE + key_size + value_size;
    const uint64_t total = align_up(used, 8);
    if (bytes.size < total) return ERR_CORRUPT;
    if (verify && get_u32(at) != (uint32_t)hash64(at + 4, used - 4)) return ERR_CORRUPT;
    const enum err err = (is_plain_put(at) || is_collection_change(at)) && key_size > 0
                             ? OK
                             : check_form(at);
    if (err != OK) return err;
    if (!is_padded(at, used)) return ERR_CORRUPT;
    *effect = effect_at(at);
    *size = total;
    return OK;
}

enum err effect_decode(struct slice bytes, struct effect *effect, uint64_t *size)
{
    return decode(bytes, true, effect, size);
}

enum err effect_decode_trusted(struct slice bytes, struct effect *effect, uint64_t *size)
{
    return decode(bytes, false, effect, size);
}

/* This function is not inlined, so that the common path needs no stack space for an effect. The caller has checked
 * the sizes and the padding. */
static NOINLINE bool is_any_put(struct slice bytes, bool is_packed)
{
    struct effect effect;
    uint64_t size = 0;
    if (is_collection_change(bytes.data)) return bytes.data[4] == EFFECT_PUT && !is_packed;
    if (decode(bytes, false, &effect, &size) != OK) return false;
    return effect.kind == EFFECT_PUT && ((effect.flags & EFFECT_FLAG_LZ4) != 0) == is_packed;
}

bool effect_is_put(struct slice bytes, struct slice key, uint32_t value_size, bool is_packed,
                   bool verify)
{
    const uint8_t *at = bytes.data;
    const uint64_t used = EFFECT_HEADER_SIZE + key.size + value_size;
    if (key.size - 1 >= KEY_SIZE_MAX || value_size > VALUE_SIZE_MAX) return false;
    if (bytes.size != align_up(used, 8)) return false;
    if (get_u32(at + 8) != key.size || get_u32(at + 12) != value_size) return false;
    if (!is_padded(at, used)) return false;
    if ((!is_plain_put(at) || is_packed) && !is_any_put(bytes, is_packed)) return false;
    if (!slice_equal_short(slice_of(at + EFFECT_HEADER_SIZE, key.size), key)) return false;
    return !verify || get_u32(at) == (uint32_t)hash64(at + 4, used - 4);
}

void effect_encode_numbers(uint8_t kind, uint64_t first, uint64_t second, struct buf *out)
{
    uint8_t numbers[EFFECT_NUMBERS_SIZE];
    CHECK(!effect_is_change(kind));
    put_u64(numbers, first);
    put_u64(numbers + 8, second);
    buf_u32(out, 1);
    buf_u32(out, 0);
    effect_encode(&(struct effect){.kind = kind, .value = slice_of(numbers, sizeof numbers)}, out);
}

void effect_walk_resume(struct effect_walk *walk, struct slice payload, uint64_t position,
                        uint32_t next)
{
    effect_walk_open(walk, payload);
    if (next == 0) return;
    walk->position = position;
    walk->ordinal = next - 1;
}

void effect_walk_open(struct effect_walk *walk, struct slice payload)
{
    *walk = (struct effect_walk){.body = payload, .position = EFFECT_BODY_HEADER_SIZE};
    if (payload.size >= EFFECT_BODY_HEADER_SIZE) walk->count = get_u32(payload.data);
    walk->ordinal = UINT32_MAX; /* the first one is one more: 0 */
}

enum err effect_walk_next(struct effect_walk *walk, struct effect *effect)
{
    if (walk->body.size < EFFECT_BODY_HEADER_SIZE) return ERR_CORRUPT;
    if (get_u32(walk->body.data + 4) != 0) return ERR_CORRUPT;
    if (walk->count > BATCH_EFFECTS_MAX) return ERR_CORRUPT;
    if (walk->ordinal + 1 == walk->count) {
        return walk->position == walk->body.size ? ERR_NOT_FOUND : ERR_CORRUPT;
    }
    const uint8_t *at = walk->body.data + walk->position;
    uint64_t size = 0;
    const enum err err = effect_decode_trusted(slice_of(at, walk->body.size - walk->position),
                                               effect, &size);
    if (err != OK) return err;
    walk->offset = (uint32_t)walk->position;
    walk->position += size;
    walk->ordinal++;
    return OK;
}

FLATTEN NOINLINE enum err effect_body_check(struct slice payload)
{
    struct effect_walk walk;
    struct effect effect;
    enum err err;
    effect_walk_open(&walk, payload);
    do {
        /* Each header gives the position of the next, so the cache misses would not overlap. */
        __builtin_prefetch((const void *)((uintptr_t)payload.data + walk.position + 2 * KIB));
        err = effect_walk_next(&walk, &effect);
    } while (err == OK);
    return err == ERR_NOT_FOUND ? OK : err;
}

bool effect_walk_next_checked(struct effect_walk *walk, struct effect *effect)
{
    if (walk->position == walk->body.size) return false;
    *effect = effect_at(walk->body.data + walk->position);
    walk->offset = (uint32_t)walk->position;
    walk->position += effect_size(effect);
    walk->ordinal++;
    return true;
}

const char *effect_word(const struct effect *effect)
{
    switch (effect->kind) {
    case EFFECT_PUT: return "put";
    case EFFECT_EXPIRE_AT: return "expire-change";
    case EFFECT_FLUSH: return "flush";
    default: return (effect->flags & EFFECT_FLAG_EXPIRED) != 0 ? "expired" : "delete";
    }
}
