/* advice_rules.c - proposes placement rules from the writes that cross.
 *
 * 1. Keys of one command that share leading segments, as in bull:mail:wait and bull:mail:17, suggest a pattern.
 * 2. Keys that are unrelated by name, but are used together again and again, suggest a named group.
 *
 * A group cannot outgrow a shard, so both steps need keys or suffixes that recur, which those of a cache do not. A
 * proposal is kept only if it makes fewer samples cross. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/advice.h"
#include "storage/base/mem.h"

#define DELIMITER ':'
#define SAMPLES_MIN 3u /* Evidence for a rule, */
#define CALLS_MIN 20u  /* and the commands that it must represent. */
#define MANY 8u        /* So many distinct keys or groups suggest that there is no bound. */
#define CANDIDATES_MAX 256u
#define PATTERN_SIZE (SLOT_RULES_PATTERN_SIZE_MAX + 1)

struct inference {
    const struct advice_sample **samples; /* Of the database. */
    uint32_t sample_count;
    struct slice *keys; /* Of those samples: sorted and distinct. */
    uint32_t key_count;
    struct slot_rules rules; /* Including the accepted proposals. */
    struct advice_rules *advice;
};

/* ---- keys ------------------------------------------------------------------------------------ */

static int compare_slices(const void *a, const void *b)
{
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* Sorts the slices in @list, and gives them with their @count. */
static struct slice *sorted(struct buf *list, uint32_t *count)
{
    (void)buf_reserve(list, 1); /* An empty list has an address too. */
    *count = (uint32_t)(list->size / sizeof(struct slice));
    qsort(list->data, *count, sizeof(struct slice), compare_slices);
    return (struct slice *)(void *)list->data;
}

static uint32_t remove_repeats(struct slice *list, uint32_t count)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++)
        if (kept == 0 || !slice_equal(list[kept - 1], list[i])) list[kept++] = list[i];
    return kept;
}

static bool starts_with(struct slice text, struct slice prefix)
{
    return advice_common_size(text, prefix) == prefix.size;
}

static struct slice after(struct slice text, uint64_t size)
{
    return size < text.size ? slice_of(text.data + size, text.size - size) : slice_text("");
}

static struct slice first_segment(struct slice text)
{
    const uint8_t *end = memchr(text.data, DELIMITER, text.size);
    return end != NULL ? slice_of(text.data, (uint64_t)(end - text.data)) : text;
}

/* Returns @text up to and including its last delimiter. */
static struct slice parent_of(struct slice text)
{
    while (text.size > 0 && text.data[text.size - 1] != DELIMITER) text.size--;
    return text;
}

/* True if a segment is a number, or contains what looks like a hash or a UUID. */
static bool has_id(struct slice text)
{
    for (; text.size > 0; text = after(text, first_segment(text).size + 1)) {
        const struct slice segment = first_segment(text);
        uint64_t run = 0;
        uint64_t digits = 0; /* In this run of hexadecimal ones. */
        for (uint64_t i = 0; i < segment.size; i++) {
            run = isxdigit(segment.data[i]) ? run + 1 : 0;
            digits = run > 0 ? digits + (isdigit(segment.data[i]) != 0) : 0;
            if (digits == segment.size || (run >= 8 && digits > 0)) return true;
        }
    }
    return false;
}

/* Returns the longest prefix of @text that means itself in a pattern, and between single quotes on a command line. */
static struct slice literal_part(struct slice text)
{
    uint64_t size = 0;
    while (size < text.size && text.data[size] > ' ' && text.data[size] <= '~' &&
           strchr(size == 0 ? "-*'\"`\\" : "*'\"`\\", text.data[size]) == NULL)
        size++;
    return slice_of(text.data, size);
}

/* ---- evaluation ------------------------------------------------------------------------------ */

static bool crosses(const struct slot_rules *rules, const struct advice_sample *sample)
{
    const uint32_t slot = slot_rules_place(rules, sample->keys[0]);
    for (uint32_t i = 1; i < sample->key_count; i++)
        if (slot_rules_place(rules, sample->keys[i]) != slot) return true;
    return false;
}

static bool is_evidence(const struct inference *inference, const struct advice_sample *sample)
{
    return sample->is_write && crosses(&inference->rules, sample);
}

static struct advice_crossing evaluate(const struct inference *inference,
                                       const struct slot_rules *rules)
{
    struct advice_crossing sum = {0};
    for (uint32_t i = 0; i < inference->sample_count; i++) {
        const struct advice_sample *sample = inference->samples[i];
        if (!crosses(rules, sample)) continue;
        sum.weight += sample->weight;
        sum.write_weight += sample->is_write ? sample->weight : 0;
        sum.sample_count++;
        sum.calls += sample->calls;
    }
    return sum;
}

/* Existing rules are the operator's choice, so none is replaced. */
static bool add_rules(struct slot_rules *rules, const struct advice_group *group)
{
    for (uint32_t i = 0; i < group->pattern_count; i++) {
        const uint32_t count = rules->count;
        const struct slice pattern = slice_text(group->patterns[i]);
        if (slot_rules_add(rules, pattern, slice_text(group->name), false) != NULL ||
            rules->count == count)
            return false;
    }
    return true;
}

/* Accepts all of the @groups that have patterns, or none. */
static void try_groups(struct inference *inference, const struct advice_group *groups,
                       uint32_t count)
{
    struct advice_rules *advice = inference->advice;
    struct slot_rules rules = inference->rules;
    for (uint32_t i = 0; i < count; i++)
        if (!add_rules(&rules, &groups[i])) return;
    const struct advice_crossing crossing = evaluate(inference, &rules);
    if (crossing.sample_count + SAMPLES_MIN > advice->after.sample_count ||
        crossing.calls + CALLS_MIN > advice->after.calls || crossing.weight > advice->after.weight)
        return;
    inference->rules = rules;
    advice->after = crossing;
    for (uint32_t i = 0; i < count; i++)
        if (groups[i].pattern_count > 0) advice->groups[advice->group_count++] = groups[i];
}

/* ---- step 1: shared segments ----------------------------------------------------------------- */

struct candidate {
    char pattern[PATTERN_SIZE];
    double weight;
    uint32_t sample_count;
    struct buf prefixes; /* Of each sample, its shared segments. */
    struct buf suffixes; /* Of each key, what follows them. */
};

static struct slice shared_segments(const struct advice_sample *sample)
{
    struct slice shared = sample->keys[0];
    for (uint32_t i = 1; i < sample->key_count; i++)
        shared.size = advice_common_size(shared, sample->keys[i]);
    for (uint32_t i = 0; i < sample->key_count; i++) {
        const struct slice rest = after(sample->keys[i], shared.size);
        if (rest.size == 0 || rest.data[0] == DELIMITER) continue;
        shared = parent_of(shared);
        shared.size -= shared.size > 0;
        break;
    }
    return shared;
}

/* The last shared segment, which may be a queue's name, and all ids become wildcards. A single segment stays, but is
 * left to step 2 unless a key has an id. Returns false if there is no pattern. */
static bool find_pattern(const struct advice_sample *sample, struct slice shared, char *pattern)
{
    struct slice parent = parent_of(shared);
    struct buf text = {0};
    bool is_valid = parent.size > 0;
    for (uint32_t i = 0; shared.size > 0 && !has_id(shared) && i < sample->key_count; i++)
        is_valid |= has_id(sample->keys[i]);
    const bool has_wildcard = parent.size > 0;
    for (parent = has_wildcard ? parent : shared; parent.size > 0;) {
        const struct slice segment = has_id(first_segment(parent)) ? slice_text("*")
                                                                   : first_segment(parent);
        is_valid &= has_id(first_segment(parent)) || literal_part(segment).size == segment.size;
        buf_append(&text, segment.data, segment.size);
        buf_u8(&text, DELIMITER);
        parent = after(parent, first_segment(parent).size + 1);
    }
    buf_printf(&text, "%s%c", has_wildcard ? "*:" : "", 0);
    is_valid &= text.size <= PATTERN_SIZE;
    if (is_valid) memcpy(pattern, text.data, text.size);
    buf_close(&text);
    return is_valid;
}

static uint32_t list_candidates(const struct inference *inference, struct candidate *candidates)
{
    uint32_t count = 0;
    char pattern[PATTERN_SIZE];
    for (uint32_t i = 0; i < inference->sample_count; i++) {
        const struct advice_sample *sample = inference->samples[i];
        const struct slice shared = shared_segments(sample);
        if (!is_evidence(inference, sample) || !find_pattern(sample, shared, pattern)) continue;
        uint32_t at = 0;
        while (at < count && strcmp(candidates[at].pattern, pattern) != 0) at++;
        if (at == CANDIDATES_MAX) continue;
        struct candidate *candidate = &candidates[at];
        if (at == count) memcpy(candidates[count++].pattern, pattern, strlen(pattern) + 1);
        candidate->weight += sample->weight;
        candidate->sample_count++;
        buf_append(&candidate->prefixes, &shared, sizeof shared);
        for (uint32_t key = 0; key < sample->key_count; key++) {
            const struct slice suffix = after(sample->keys[key], shared.size + 1);
            buf_append(&candidate->suffixes, &suffix, sizeof suffix);
        }
    }
    return count;
}

/* True if most keys have a suffix that recurs, such as "wait". Ids count only if there are many groups: otherwise they
 * are the entries of a small cache. */
static bool has_structure(struct candidate *candidate)
{
    uint32_t count = 0;
    uint32_t recurring = 0;
    struct slice *prefixes = sorted(&candidate->prefixes, &count);
    const bool has_many_groups = remove_repeats(prefixes, count) >= MANY;
    const struct slice *suffixes = sorted(&candidate->suffixes, &count);
    for (uint32_t first = 0, end = 0; first < count; first = end) {
        while (end < count && slice_equal(suffixes[first], suffixes[end])) end++;
        if (end - first >= SAMPLES_MIN && (end - first) * MANY >= candidate->sample_count &&
            (has_many_groups || !has_id(suffixes[first])))
            recurring += end - first;
    }
    return recurring > count / 2;
}

static bool uses_segment(const struct candidate *candidate, struct slice segment)
{
    const struct slice *suffixes = (const struct slice *)(void *)candidate->suffixes.data;
    for (uint64_t i = 0; i < candidate->suffixes.size / sizeof *suffixes; i++)
        if (slice_equal(first_segment(suffixes[i]), segment)) return true;
    return false;
}

/* True if the shared segments are only a namespace: a group would also get many keys such as app:prod:cache:17. */
static bool captures_others(const struct inference *inference, const struct candidate *candidate)
{
    struct slot_rules rule = {0};
    struct slice family = slice_text("");
    uint32_t run = 0;
    if (slot_rules_add(&rule, slice_text(candidate->pattern), slice_text(""), false) != NULL)
        return true;
    for (uint32_t i = 0; i < inference->key_count; i++) {
        const struct slice key = inference->keys[i];
        struct slice rest = key;
        for (const char *at = candidate->pattern; *at != 0; at++)
            if (*at == DELIMITER) rest = after(rest, first_segment(rest).size + 1);
        const struct slice segment = first_segment(rest);
        if (segment.size == rest.size || slot_rules_match(&rule, key) == NULL) continue;
        const struct slice own = slice_of(key.data, key.size - rest.size + segment.size);
        run = slice_equal(own, family) ? run + 1 : 1;
        family = own;
        if (run == MANY && !uses_segment(candidate, segment)) return true;
    }
    return false;
}

static int compare_candidates(const void *a, const void *b)
{
    const struct candidate *first = a;
    const struct candidate *second = b;
    const int order = (first->weight < second->weight) - (first->weight > second->weight);
    return order != 0 ? order : strcmp(first->pattern, second->pattern);
}

static void propose_patterns(struct inference *inference)
{
    struct candidate *candidates = mem_zero(CANDIDATES_MAX * sizeof *candidates);
    const uint32_t count = list_candidates(inference, candidates);
    qsort(candidates, count, sizeof *candidates, compare_candidates);
    for (uint32_t i = 0; i < count; i++) {
        struct advice_group group = {.pattern_count = 1};
        memcpy(group.patterns[0], candidates[i].pattern, PATTERN_SIZE);
        if (has_structure(&candidates[i]) && !captures_others(inference, &candidates[i]))
            try_groups(inference, &group, 1);
        buf_close(&candidates[i].prefixes);
        buf_close(&candidates[i].suffixes);
    }
    mem_free(candidates);
}

/* ---- step 2: keys that are used together ----------------------------------------------------- */

/* Indexed like inference.keys. */
struct vertex {
    uint32_t use_count; /* In the evidence; 0 for a key with an id. */
    uint32_t parent;    /* Of the union-find structure. */
    bool is_linked;
};

static uint32_t index_of(const struct inference *inference, struct slice key)
{
    const struct slice *found = bsearch(&key, inference->keys, inference->key_count, sizeof key,
                                        compare_slices);
    return (uint32_t)(found - inference->keys);
}

static uint32_t root_of(const struct vertex *vertices, uint32_t at)
{
    while (vertices[at].parent != at) at = vertices[at].parent;
    return at;
}

static int compare_pairs(const void *a, const void *b)
{
    return memcmp(a, b, 2 * sizeof(uint32_t));
}

/* Counts the uses of the keys, and appends the indexes of each pair that a sample has. */
static void list_pairs(const struct inference *inference, struct vertex *vertices,
                       struct buf *pairs)
{
    struct buf indexes = {0};
    for (uint32_t i = 0; i < inference->sample_count; i++) {
        const struct advice_sample *sample = inference->samples[i];
        const uint32_t count = is_evidence(inference, sample) ? sample->key_count : 0;
        indexes.size = 0;
        for (uint32_t key = 0; key < count; key++) {
            if (has_id(sample->keys[key])) continue;
            const uint32_t index = index_of(inference, sample->keys[key]);
            vertices[index].use_count++;
            for (uint64_t at = 0; at < indexes.size; at += sizeof index) {
                const uint32_t other = get_u32(indexes.data + at);
                buf_u32(pairs, other < index ? other : index);
                buf_u32(pairs, other < index ? index : other);
            }
            buf_u32(&indexes, index);
        }
    }
    buf_close(&indexes);
}

/* Links two keys if one of them is used with the other at least half of the time. A root is its set's lowest index. */
static void link_keys(const struct inference *inference, struct vertex *vertices)
{
    const uint64_t size = 2 * sizeof(uint32_t);
    struct buf pairs = {0};
    for (uint32_t i = 0; i < inference->key_count; i++) vertices[i].parent = i;
    list_pairs(inference, vertices, &pairs);
    if (pairs.size > 0) qsort(pairs.data, pairs.size / size, size, compare_pairs);
    for (uint64_t first = 0, end = 0; first < pairs.size; first = end) {
        while (end < pairs.size && compare_pairs(pairs.data + first, pairs.data + end) == 0)
            end += size;
        const uint64_t count = (end - first) / size;
        const uint32_t a = get_u32(pairs.data + first);
        const uint32_t b = get_u32(pairs.data + first + sizeof a);
        if (count < SAMPLES_MIN ||
            (2 * count < vertices[a].use_count && 2 * count < vertices[b].use_count))
            continue;
        const uint32_t roots[] = {root_of(vertices, a), root_of(vertices, b)};
        vertices[roots[roots[0] < roots[1]]].parent = roots[roots[0] >= roots[1]];
        vertices[a].is_linked = vertices[b].is_linked = true;
    }
    buf_close(&pairs);
}

/* Returns the number of samples with a key outside the set @root that begins with @prefix, or 0 if there are only a few
 * such keys. Gives the prefix that the middle half of them has in @common. */
static uint32_t count_others(const struct inference *inference, const struct vertex *vertices,
                             uint32_t root, struct slice prefix, struct slice *common)
{
    struct buf list = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < inference->sample_count; i++) {
        const struct advice_sample *sample = inference->samples[i];
        for (const struct slice *key = sample->keys; key < sample->keys + sample->key_count;
             key++) {
            if (!starts_with(*key, prefix) || root_of(vertices, index_of(inference, *key)) == root)
                continue;
            buf_append(&list, key, sizeof *key);
            break;
        }
    }
    struct slice *others = sorted(&list, &count);
    *common = count > 0 ? others[count / 4] : prefix;
    if (count > 0) common->size = advice_common_size(*common, others[count - 1 - count / 4]);
    if (remove_repeats(others, count) < MANY) count = 0;
    buf_close(&list);
    return count;
}

static void add_pattern(struct advice_group *group, struct slice text, const char *suffix)
{
    if (group->pattern_count == ADVICE_PATTERNS_MAX || text.size + strlen(suffix) >= PATTERN_SIZE)
        return;
    (void)snprintf(group->patterns[group->pattern_count++], PATTERN_SIZE, "%.*s%s", (int)text.size,
                   (const char *)text.data, suffix);
}

/* Adds the prefix that stands for @key to @group: queue: for queue:mail, unless all keys of the set, which share
 * @shared_size bytes, or many others have it. If the key itself is the prefix of many busy ones, such as celery of
 * celery-task-meta-ID, a pattern in @spread keeps those apart. */
static void add_prefix(const struct inference *inference, const struct vertex *vertices,
                       uint32_t root, struct slice key, uint64_t shared_size,
                       struct advice_group *spread, struct advice_group *group)
{
    struct slice common;
    struct slice prefix = parent_of(literal_part(key));
    if (prefix.size <= shared_size || count_others(inference, vertices, root, prefix, &common) > 0)
        prefix = literal_part(key);
    if (prefix.size == 0) return;
    if (count_others(inference, vertices, root, prefix, &common) > vertices[root].use_count / 2) {
        common = literal_part(common);
        while (common.size > 0 && isalnum(common.data[common.size - 1])) common.size--;
        if (common.size <= prefix.size) return;
        const struct slot_rule *rule = slot_rules_match(&inference->rules, common);
        if (rule == NULL || rule->prefix_size <= prefix.size) add_pattern(spread, common, "*");
    }
    add_pattern(group, prefix, "");
}

static bool is_covered(const struct advice_group *group, struct slice key)
{
    for (uint32_t i = 0; i < group->pattern_count; i++)
        if (starts_with(key, slice_text(group->patterns[i]))) return true;
    return false;
}

/* Returns the name of the existing group that has @key, or "". A single prefix is its own name. */
static const char *group_of(const struct inference *inference, struct slice key)
{
    const struct slot_rule *rule = slot_rules_match(&inference->rules, key);
    if (rule == NULL || !rule->is_fixed) return "";
    const char *name = rule->name[0] != 0 ? rule->name : rule->pattern;
    const uint64_t size = strlen(name);
    return size <= SLOT_RULES_NAME_SIZE_MAX && literal_part(slice_text(name)).size == size ? name
                                                                                           : "";
}

static void propose_set(struct inference *inference, const struct vertex *vertices, uint32_t root)
{
    struct advice_group groups[2] = {0};
    struct advice_group *group = &groups[1];
    struct slice shared = inference->keys[root];
    const char *name = "";
    for (uint32_t i = root; i < inference->key_count; i++) {
        if (root_of(vertices, i) != root) continue;
        shared.size = advice_common_size(shared, inference->keys[i]);
        if (name[0] == 0) name = group_of(inference, inference->keys[i]);
    }
    for (uint32_t i = root; i < inference->key_count; i++) {
        const struct slice key = inference->keys[i];
        if (root_of(vertices, i) != root || is_covered(group, key)) continue;
        if (name[0] == 0 || strcmp(name, group_of(inference, key)) != 0)
            add_prefix(inference, vertices, root, key, shared.size, &groups[0], group);
    }
    if (name[0] == 0 && group->pattern_count > 1) name = group->patterns[group->pattern_count - 1];
    memcpy(group->name, name, strnlen(name, SLOT_RULES_NAME_SIZE_MAX));
    try_groups(inference, groups, 2);
}

static void propose_sets(struct inference *inference)
{
    struct vertex *vertices = mem_zero((inference->key_count + 1ull) * sizeof *vertices);
    link_keys(inference, vertices);
    for (uint32_t i = 0, left = CANDIDATES_MAX; i < inference->key_count && left > 0; i++) {
        if (!vertices[i].is_linked || vertices[i].parent != i) continue;
        propose_set(inference, vertices, i);
        left--;
    }
    mem_free(vertices);
}

void advice_rules_propose(const struct advice_samples *samples, uint32_t database,
                          const struct slot_rules *rules, struct advice_rules *advice)
{
    struct inference inference = {.samples = (const struct advice_sample **)mem_alloc(
                                      (samples->count + 1ull) * sizeof(void *)),
                                  .rules = *rules,
                                  .advice = advice};
    struct buf keys = {0};
    memset(advice, 0, sizeof *advice);
    for (uint32_t i = 0; i < samples->count; i++) {
        const struct advice_sample *sample = &samples->list[i];
        if (sample->database != database) continue;
        inference.samples[inference.sample_count++] = sample;
        buf_append(&keys, sample->keys, sample->key_count * sizeof *sample->keys);
        advice->write_weight += sample->is_write ? sample->weight : 0;
    }
    inference.keys = sorted(&keys, &inference.key_count);
    inference.key_count = remove_repeats(inference.keys, inference.key_count);
    advice->sample_count = inference.sample_count;
    advice->before = advice->after = evaluate(&inference, rules);
    propose_patterns(&inference);
    propose_sets(&inference);
    buf_close(&keys);
    mem_free((void *)inference.samples);
}
