#include "node/resp/slot_rules.h"

#include "node/resp/slot.h"
#include "node/resp/slot_inner.h"
#include "storage/base/check.h"

#define DEFAULT_DELIMITER ':'
#define FNV_BASIS 2166136261u
#define FNV_PRIME 16777619u

STATIC_CHECK(SLOT_RULES_MAX <= 32, "slot_rules.candidates has a bit for each rule");
STATIC_CHECK(SLOT_RULES_PATTERN_SIZE_MAX % 8 == 0, "has_prefix() reads whole words");

const struct slot_rules *slot_rules_none(void)
{
    static const struct slot_rules none;
    return &none;
}

/* ---- matching -------------------------------------------------------------------------------- */

/* This and the next function work on words, because calls of memcmp() and memchr() would double the cost of a rule. */
static inline bool has_prefix(const struct slot_rule *rule, struct slice key)
{
    const uint8_t *prefix = (const uint8_t *)rule->pattern;
    const uint64_t size = rule->prefix_size;
    uint64_t at = 0;
    if (key.size < size) return false;
    for (; at < size && at + sizeof(uint64_t) <= key.size; at += sizeof(uint64_t)) {
        const uint64_t difference = get_u64(key.data + at) ^ get_u64(prefix + at);
        if (difference != 0) return at + (uint64_t)__builtin_ctzll(difference) / 8 >= size;
    }
    while (at < size && key.data[at] == prefix[at]) at++;
    return at >= size;
}

static inline const uint8_t *skip_to(const uint8_t *at, const uint8_t *end, uint8_t delimiter)
{
    const uint64_t ones = UINT64_MAX / 0xff;
    for (; (uint64_t)(end - at) >= sizeof ones; at += sizeof ones) {
        const uint64_t word = get_u64(at) ^ ones * delimiter;
        const uint64_t found = (word - ones) & ~word & ones << 7; /* Its lowest bit is exact. */
        if (found != 0) return at + __builtin_ctzll(found) / 8;
    }
    while (at != end && *at != delimiter) at++;
    return at;
}

/* Matches what follows the prefix, and gives the size of @key up to the end of the last wildcard. */
static inline bool matches_wildcards(const struct slot_rule *rule, struct slice key,
                                     uint64_t *group_size)
{
    const uint8_t *at = key.data + rule->prefix_size;
    const uint8_t *end = key.data + key.size;
    for (const uint8_t *next = (const uint8_t *)rule->pattern + rule->prefix_size; *next != 0;
         next++) {
        if (*next != '*') {
            if (at == end || *at++ != *next) return false;
            continue;
        }
        const uint8_t delimiter = next[1] != 0 ? next[1] : DEFAULT_DELIMITER;
        at = skip_to(at, end, delimiter);
        *group_size = (uint64_t)(at - key.data);
        if (next[1] == 0 || next[2] == 0) break;
    }
    return true;
}

static inline uint32_t probe(const struct slot_rules *rules, uint32_t at, struct slice key)
{
    const uint32_t offset = rules->offsets[at];
    return rules->candidates[at][offset < key.size ? key.data[offset] % SLOT_RULES_CLASSES : 0];
}

static inline const struct slot_rule *find(const struct slot_rules *rules, struct slice key,
                                           uint64_t *group_size)
{
    STATIC_CHECK(SLOT_RULES_PROBES == 3, "the loop is unrolled");
    uint32_t left = probe(rules, 0, key);
    if (left != 0) left &= probe(rules, 1, key) & probe(rules, 2, key);
    for (; left != 0; left &= left - 1) {
        const struct slot_rule *rule = &rules->list[__builtin_ctz(left)];
        if (has_prefix(rule, key) && matches_wildcards(rule, key, group_size)) return rule;
    }
    return NULL;
}

const struct slot_rule *slot_rules_match(const struct slot_rules *rules, struct slice key)
{
    uint64_t group_size = 0;
    return find(rules, key.size > 0 ? key : slice_text(""), &group_size);
}

static NOINLINE FLATTEN uint32_t place_by_rule(const struct slot_rules *rules, struct slice key)
{
    struct slice hashed = slot_hashed_part(key);
    uint64_t group_size = 0;
    const bool is_plain = hashed.size == key.size && key.size > 0;
    const struct slot_rule *rule = is_plain ? find(rules, key, &group_size) : NULL;
    if (rule != NULL && rule->is_fixed) return rule->slot;
    if (rule != NULL && !rule->is_spread) hashed.size = group_size;
    return slot_crc16(hashed) % SLOT_COUNT;
}

uint32_t slot_rules_place(const struct slot_rules *rules, struct slice key)
{
    return rules->count > 0 ? place_by_rule(rules, key) : slot_of_key(key);
}

/* ---- the filter ------------------------------------------------------------------------------ */

static uint32_t class_at(const struct slot_rule *rule, uint32_t offset)
{
    return (uint8_t)rule->pattern[offset] % SLOT_RULES_CLASSES;
}

static void list_candidates(const struct slot_rules *rules, uint32_t offset,
                            uint32_t candidates[SLOT_RULES_CLASSES])
{
    uint32_t any = 0;
    for (uint32_t i = 0; i < rules->count; i++)
        any |= (uint32_t)(rules->list[i].prefix_size <= offset) << i;
    for (uint32_t i = 0; i < SLOT_RULES_CLASSES; i++) candidates[i] = any;
    for (uint32_t i = 0; i < rules->count; i++)
        candidates[class_at(&rules->list[i], offset)] |= 1u << i;
}

/* Returns the offset that best separates each rule from its @rivals, which the earlier probes have left. */
static uint32_t choose_offset(const struct slot_rules *rules, const uint32_t *rivals)
{
    uint32_t candidates[SLOT_RULES_CLASSES];
    uint32_t best = 0;
    int best_gain = 0;
    for (uint32_t offset = 0; offset < rules->list[0].prefix_size; offset++) {
        int gain = 0;
        list_candidates(rules, offset, candidates);
        for (uint32_t i = 0; i < rules->count && offset < rules->list[i].prefix_size; i++)
            gain += __builtin_popcount(rivals[i] & ~candidates[class_at(&rules->list[i], offset)]);
        if (gain <= best_gain) continue;
        best = offset;
        best_gain = gain;
    }
    return best;
}

/* Derives the filter and the hash from the list. */
static void index_rules(struct slot_rules *rules)
{
    uint32_t rivals[SLOT_RULES_MAX];
    struct buf bytes = {0};
    memset(rivals, 0xFF, sizeof rivals);
    for (uint32_t at = 0; at < SLOT_RULES_PROBES; at++) {
        const uint32_t offset = choose_offset(rules, rivals);
        rules->offsets[at] = (uint8_t)offset;
        list_candidates(rules, offset, rules->candidates[at]);
        for (uint32_t i = 0; i < rules->count && offset < rules->list[i].prefix_size; i++)
            rivals[i] &= rules->candidates[at][class_at(&rules->list[i], offset)];
    }
    slot_rules_encode(rules, &bytes);
    uint32_t hash = FNV_BASIS;
    for (uint64_t i = 0; i < bytes.size; i++) hash = (hash ^ bytes.data[i]) * FNV_PRIME;
    rules->hash = rules->count > 0 ? hash | 1u << 31 : 0;
    buf_close(&bytes);
}

/* ---- changes --------------------------------------------------------------------------------- */

static bool has_control(struct slice text)
{
    for (uint64_t i = 0; i < text.size; i++)
        if (text.data[i] < ' ' || text.data[i] == 0x7F) return true;
    return false;
}

static const char *parse(struct slice pattern, struct slice name, bool is_spread,
                         struct slot_rule *rule)
{
    *rule = (struct slot_rule){.pattern_size = (uint8_t)pattern.size, .is_spread = is_spread};
    if (pattern.size > SLOT_RULES_PATTERN_SIZE_MAX) return "a pattern must not exceed 80 bytes";
    if (name.size > SLOT_RULES_NAME_SIZE_MAX) return "a group's name must not exceed 32 bytes";
    if (has_control(pattern) || has_control(name))
        return "patterns and names must not contain control characters";
    if (is_spread && name.size > 0) return "keys that are spread have no group to name";
    if (pattern.size > 0) memcpy(rule->pattern, pattern.data, pattern.size);
    if (name.size > 0) memcpy(rule->name, name.data, name.size);
    if (strstr(rule->pattern, "**") != NULL)
        return "a * must be followed by its delimiter, as in 'bull:*:'";
    rule->prefix_size = (uint8_t)strcspn(rule->pattern, "*");
    rule->is_fixed = !is_spread && (name.size > 0 || rule->prefix_size == pattern.size);
    if (rule->is_fixed) rule->slot = slot_crc16(name.size > 0 ? name : pattern) % SLOT_COUNT;
    return NULL;
}

/* Negative if @a takes precedence; 0 if the patterns are equal. */
static int compare(const struct slot_rule *a, const struct slot_rule *b)
{
    if (a->prefix_size != b->prefix_size) return b->prefix_size - a->prefix_size;
    if (a->pattern_size != b->pattern_size) return b->pattern_size - a->pattern_size;
    return strcmp(a->pattern, b->pattern);
}

const char *slot_rules_add(struct slot_rules *rules, struct slice pattern, struct slice name,
                           bool is_spread)
{
    struct slot_rule rule;
    const char *error = parse(pattern, name, is_spread, &rule);
    if (error != NULL) return error;
    uint32_t at = 0;
    while (at < rules->count && compare(&rules->list[at], &rule) < 0) at++;
    if (at == rules->count || compare(&rules->list[at], &rule) != 0) {
        if (rules->count == SLOT_RULES_MAX)
            return "a database cannot exceed 32 rules: use * in a pattern, or remove a rule";
        memmove(rules->list + at + 1, rules->list + at, (rules->count++ - at) * sizeof rule);
    }
    rules->list[at] = rule;
    index_rules(rules);
    return NULL;
}

bool slot_rules_remove(struct slot_rules *rules, struct slice text)
{
    bool is_pattern = text.size == 0;
    uint32_t count = 0;
    for (uint32_t i = 0; i < rules->count; i++)
        is_pattern |= slice_equal(text, slice_text(rules->list[i].pattern));
    for (uint32_t i = 0; i < rules->count; i++) {
        const struct slot_rule rule = rules->list[i];
        if (!slice_equal(text, slice_text(is_pattern ? rule.pattern : rule.name)))
            rules->list[count++] = rule;
    }
    if (count == rules->count) return false;
    rules->count = count;
    index_rules(rules);
    return true;
}

bool slot_rules_equal(const struct slot_rules *a, const struct slot_rules *b)
{
    if (a->count != b->count) return false;
    for (uint32_t i = 0; i < a->count; i++) {
        if (compare(&a->list[i], &b->list[i]) != 0 ||
            a->list[i].is_spread != b->list[i].is_spread ||
            strcmp(a->list[i].name, b->list[i].name) != 0)
            return false;
    }
    return true;
}

/* ---- encoding -------------------------------------------------------------------------------- */

static void put_text(const char *text, struct buf *out)
{
    buf_u8(out, (uint8_t)strlen(text));
    buf_append(out, text, strlen(text));
}

void slot_rules_encode(const struct slot_rules *rules, struct buf *out)
{
    buf_u8(out, (uint8_t)rules->count);
    for (uint32_t i = 0; i < rules->count; i++) {
        buf_u8(out, rules->list[i].is_spread);
        put_text(rules->list[i].pattern, out);
        put_text(rules->list[i].name, out);
    }
}

void slot_rules_read(struct reader *reader, struct slot_rules *rules)
{
    const uint32_t count = reader_u8(reader);
    memset(rules, 0, sizeof *rules);
    if (count > SLOT_RULES_MAX) reader->bad = true;
    for (uint32_t i = 0; i < count && !reader->bad; i++) {
        const uint8_t is_spread = reader_u8(reader);
        const struct slice pattern = reader_bytes(reader, reader_u8(reader));
        const struct slice name = reader_bytes(reader, reader_u8(reader));
        if (reader->bad || is_spread > 1 ||
            parse(pattern, name, is_spread == 1, &rules->list[i]) != NULL ||
            (i > 0 && compare(&rules->list[i - 1], &rules->list[i]) >= 0))
            reader->bad = true;
    }
    if (reader->bad || count == 0) return;
    rules->count = count;
    index_rules(rules);
}

bool slot_rules_decode(struct slice bytes, struct slot_rules *rules)
{
    struct reader reader = reader_of(bytes.size > 0 ? bytes : slice_of("", 1));
    slot_rules_read(&reader, rules);
    return !reader.bad && reader.at == reader.end;
}
