/* search_match_test.c - see search_match_inner.h.
 *
 * One pass over the occurrences of a document looks up each id among the bindings of all leaves. */
#include <stdlib.h>

#include "node/search/search_match_inner.h"
#include "node/search/stop_words.h"
#include "node/search/words.h"

#define GAP_LENGTH 99u /* The positions between two values of a field. */
#define BUCKETS_MIN 2048u
#define SPARSE_BUCKETS_MAX                                                                         \
    65536u /* Beyond this, few cache misses matter more than few collisions. */
#define BUCKETS_PER_BINDING 32u
#define GROUP_COUNT 16u  /* Of occurrences in four vectors. */
#define CHUNK_COUNT 256u /* Of occurrences. */

/* ---- bindings by id -------------------------------------------------------------------------- */

static void note_id(struct search_tester *tester, uint32_t id)
{
    if (tester->id_count < FEW_IDS_MAX) tester->few_ids[tester->id_count] = id;
    tester->id_count++;
}

static void hash_leaf(struct search_match *match, uint32_t at)
{
    struct search_tester *tester = match->tester;
    const struct search_step *step = &match->steps[at];
    for (uint32_t i = 0; i < step->binding_count; i++) {
        struct search_binding *binding = search_binding_at(match, step->first_binding + i);
        binding->next_hashed = tester->buckets[binding->id & tester->mask];
        tester->buckets[binding->id & tester->mask] = step->first_binding + i + 1;
        note_id(tester, binding->id);
        charge(match, 2);
        if (match->query->nodes[at].kind == SEARCH_PHRASE) return;
    }
}

static void note_fields(const struct search_match *match, uint32_t root, uint64_t *fields)
{
    const struct search_node *nodes = match->query->nodes;
    for (uint32_t at = nodes[root].first; at <= root; at++) {
        if (match->steps[at].binding_count > 0)
            fields[nodes[at].field / 64] |= UINT64_C(1) << nodes[at].field % 64;
    }
}

static NOINLINE void create_tester(struct search_match *match)
{
    const uint32_t node_count = match->query->node_count;
    const uint64_t count = match->bindings->size / sizeof(struct search_binding);
    struct search_tester *tester = task_alloc(match->eval, sizeof *tester);
    uint64_t bucket_count = BUCKETS_MIN;
    while (bucket_count < count * (bucket_count < SPARSE_BUCKETS_MAX ? BUCKETS_PER_BINDING : 1))
        bucket_count *= 2;

    *tester = (struct search_tester){
        .outcomes = task_alloc(match->eval, node_count * sizeof *tester->outcomes),
        .hits = task_buf(match->eval),
        .operands = search_match_zeros(match, node_count * sizeof *tester->operands),
        .stop_words = task_buf(match->eval),
        .buckets = search_match_zeros(match, bucket_count * sizeof *tester->buckets),
        .mask = (uint32_t)(bucket_count - 1),
        .planned_size = match->bindings->size + match->deferred->size};
    match->tester = tester;
    if (match->needs_positions) note_id(tester, SEARCH_GAP);
    for (uint32_t at = 0; at < node_count; at++) hash_leaf(match, at);
    note_fields(match, node_count - 1, tester->fields[SEARCH_TEST_ALL]);
    for (uint64_t at = 0; at < match->deferred->size; at += sizeof(uint32_t))
        note_fields(match, get_u32(match->deferred->data + at),
                    tester->fields[SEARCH_TEST_DEFERRED]);
}

static struct search_tester *tester_of(struct search_match *match)
{
    if (match->tester == NULL ||
        match->tester->planned_size != match->bindings->size + match->deferred->size)
        create_tester(match);
    return match->tester;
}

uint32_t search_match_first_hashed(struct search_match *match, uint32_t id)
{
    const struct search_tester *tester = tester_of(match);
    return tester->buckets[id & tester->mask];
}

/* ---- the pass over a document ---------------------------------------------------------------- */

/* One field of the document under test. */
struct text {
    const struct search_document *document;
    const struct search_value *value;
    const uint32_t *ids;
    uint32_t position; /* That of its first word, plus the excess of the gaps so far. */
};

/* Returns the list (stop_words.h) of @value, which is valid until the next call. */
static struct slice stop_words_of(struct search_match *match,
                                  const struct search_document *document,
                                  const struct search_value *value)
{
    struct search_tester *tester = match->tester;
    if (tester->unpacked_value != value) {
        const struct slice packed = search_stop_words_of(document, value);
        tester->unpacked_value = value;
        tester->stop_words->size = 0;
        stop_words_unpack(packed, match->index->schema.stop_word_count, tester->stop_words);
        charge(match, packed.size);
    }
    return buf_slice(tester->stop_words);
}

/* The first word of the phrase @at is at @place. */
static bool continues_phrase(struct search_match *match, const struct text *text, uint32_t at,
                             uint32_t place)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_step *step = &match->steps[at];
    const struct search_binding *words = search_binding_at(match, step->first_binding);
    if (step->binding_count < node->term_count || node->term_count > text->value->count - place)
        return false;
    for (uint32_t i = 1; i < node->term_count; i++) {
        charge(match, 1);
        if (text->ids[place + i] != words[i].id) return false;
    }
    if (node->stop_words.size == 0) return true;
    charge(match, stop_words_count(node->stop_words));
    return stop_words_match_phrase(stop_words_of(match, text->document, text->value),
                                   node->stop_words, place);
}

static void visit(struct search_match *match, struct text *text, uint32_t place)
{
    const struct search_tester *tester = match->tester;
    const uint32_t id = text->ids[place];
    if (id == SEARCH_GAP) text->position += GAP_LENGTH - 1;
    for (uint32_t next = tester->buckets[id & tester->mask]; next != 0;) {
        const struct search_binding *binding = search_binding_at(match, next - 1);
        const struct search_node *node = &match->query->nodes[binding->leaf];
        const bool is_phrase = node->kind == SEARCH_PHRASE;
        next = binding->next_hashed;
        charge(match, 2);
        if (binding->id != id ||
            (is_phrase && !continues_phrase(match, text, binding->leaf, place)))
            continue;

        struct search_outcome *outcome = &tester->outcomes[binding->leaf];
        outcome->is_match = true;
        for (uint32_t form = 0; form < SEARCH_FORMS; form++)
            outcome->counts[form] += binding->forms >> form & 1u;
        if (!match->needs_positions || text->position == 0) continue;
        *(struct search_hit *)(void *)buf_extend(tester->hits,
                                                 sizeof(struct search_hit)) = (struct search_hit){
            text->position + place, is_phrase ? node->term_count : 1, binding->leaf};
    }
}

/* Lists the places from @first to @end that may have a bound term or a gap. It has no branch to mispredict. */
static uint32_t find_hashed(const struct search_tester *tester, const uint32_t *ids, uint32_t first,
                            uint32_t end, uint16_t *places)
{
    const uint32_t *buckets = tester->buckets;
    const uint32_t mask = tester->mask;
    uint32_t count = 0;
    for (uint32_t i = first; i < end; i++) {
        places[count] = (uint16_t)i;
        count += (buckets[ids[i] & mask] != 0) | (ids[i] == SEARCH_GAP);
    }
    return count;
}

typedef uint32_t lanes __attribute__((vector_size(16), aligned(4)));

/* The same for a few terms, which vector instructions compare faster. Each lane collects the bits of its places. */
static uint32_t find_few(const struct search_tester *tester, const uint32_t *ids, uint32_t end,
                         uint16_t *places)
{
    uint32_t count = 0;
    uint32_t first = 0;
    for (; first + GROUP_COUNT <= end; first += GROUP_COUNT) {
        const lanes *group = (const void *)(ids + first);
        lanes found = {0};
        for (uint32_t i = 0; i < tester->id_count; i++) {
            const uint32_t id = tester->few_ids[i];
            found |= ((lanes)(group[0] == id) & (lanes){1, 2, 4, 8}) |
                     ((lanes)(group[1] == id) & (lanes){1, 2, 4, 8} << 4) |
                     ((lanes)(group[2] == id) & (lanes){1, 2, 4, 8} << 8) |
                     ((lanes)(group[3] == id) & (lanes){1, 2, 4, 8} << 12);
        }
        for (uint32_t bits = found[0] | found[1] | found[2] | found[3]; bits != 0; bits &= bits - 1)
            places[count++] = (uint16_t)(first + (uint32_t)__builtin_ctz(bits));
    }
    return count + find_hashed(tester, ids, first, end, places + count);
}

static void scan_field(struct search_match *match, struct text *text)
{
    const struct search_tester *tester = match->tester;
    const bool has_few = tester->id_count <= FEW_IDS_MAX;
    const uint32_t count = text->value->count;
    for (uint32_t first = 0; first < count; first += CHUNK_COUNT) {
        const uint32_t *ids = text->ids + first;
        const uint32_t end = count - first < CHUNK_COUNT ? count - first : CHUNK_COUNT;
        uint16_t places[CHUNK_COUNT];
        const uint32_t place_count = has_few ? find_few(tester, ids, end, places)
                                             : find_hashed(tester, ids, 0, end, places);
        /* NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): the first place_count are set. */
        for (uint32_t i = 0; i < place_count; i++) visit(match, text, first + places[i]);
        charge(match, 1 + end / (has_few ? 8 : 2));
    }
}

static void scan(struct search_match *match, const struct search_document *document,
                 const uint64_t *fields)
{
    const struct schema_field *schema = match->index->schema.fields;
    uint32_t position = 1;
    match->tester->hits->size = 0;
    for (uint32_t field = 0; field < document->field_count; field++) {
        const struct search_value *value = &document->values[field];
        const bool has_positions = match->needs_positions && schema[field].kind == SCHEMA_TEXT;
        if ((!has_positions && (fields[field / 64] >> field % 64 & 1) == 0) ||
            !search_is_live(match->eval, value))
            continue;
        struct text text = {document, value, search_occurrences_of(document) + value->first,
                            has_positions ? position : 0};
        scan_field(match, &text);
        if (has_positions) position = text.position + value->count;
    }
    charge(match, document->field_count / 2);
}

/* ---- leaves ---------------------------------------------------------------------------------- */

static bool has_term_in_range(struct search_match *match, const struct search_document *document,
                              const struct search_node *node)
{
    const struct search_value *value = &document->values[node->field];
    const uint32_t *ids = search_occurrences_of(document) + value->first;
    for (uint32_t i = 0; i < value->count; i++) {
        charge(match, 1);
        if (ids[i] != SEARCH_GAP &&
            search_match_is_in_range(node, search_term_bytes(search_term_at(match->index, ids[i])),
                                     &match->steps_done))
            return true;
    }
    return false;
}

static bool has_key(struct search_match *match, const struct search_document *document,
                    const struct search_node *node)
{
    const struct slice key = search_document_key(document);
    charge(match, STEPS_PER_UNIT + key.size);
    return bsearch(&key, node->terms, node->term_count, sizeof key, words_compare) != NULL;
}

static bool has_stop_words(struct search_match *match, const struct search_document *document,
                           const struct search_node *node)
{
    const struct slice text = stop_words_of(match, document, &document->values[node->field]);
    for (uint64_t first = 0; first < stop_words_count(text); first++) {
        charge(match, 1 + stop_words_count(node->stop_words));
        if (stop_words_match_alone(text, node->stop_words, first)) return true;
    }
    return false;
}

static bool matches_unbound(struct search_match *match, const struct search_document *document,
                            const struct search_node *node)
{
    if (node->kind == SEARCH_ALL) return true;
    if (node->kind == SEARCH_KEYS) return has_key(match, document, node);
    if (!search_has_value(match->eval, document, node->field)) return node->kind == SEARCH_MISSING;
    if (node->kind == SEARCH_MISSING) return false;
    if (node->kind == SEARCH_STOP_WORDS) return has_stop_words(match, document, node);
    if (node->kind != SEARCH_RADIUS) return has_term_in_range(match, document, node);

    const double distance = search_match_distance(match, document, node->field, node->vector);
    if (node->yields_distance && distance <= node->radius) match->distance = distance;
    return distance <= node->radius;
}

/* ---- the filter ------------------------------------------------------------------------------ */

static void test_operator(struct search_match *match, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    struct search_outcome *outcome = &match->tester->outcomes[at];
    const struct search_outcome *right = outcome - 1;
    if (node->kind < SEARCH_AND) {
        outcome->is_match = node->kind == SEARCH_OPTIONAL || !right->is_match;
        outcome->score = node->kind == SEARCH_OPTIONAL ? right->score : 0;
        return;
    }

    const struct search_outcome *left = &match->tester->outcomes[search_left_of(match, at)];
    outcome->is_match = node->kind == SEARCH_OR
                            ? left->is_match || right->is_match
                            : left->is_match && right->is_match &&
                                  (!search_has_proximity(node) || search_match_is_near(match, at));
    if (!outcome->is_match) return;
    outcome->score = search_takes_best(match, node) ? fmax(left->score, right->score)
                                                    : left->score + right->score;
    for (uint32_t form = 0; match->steps[at].is_scored && form < SEARCH_FORMS; form++)
        outcome->frequencies[form] = left->frequencies[form] + right->frequencies[form];
}

static bool test_subtree(struct search_match *match, const struct search_document *document,
                         uint32_t root)
{
    const struct search_node *nodes = match->query->nodes;
    struct search_outcome *outcomes = match->tester->outcomes;
    for (uint32_t at = nodes[root].first; at <= root; at++) {
        const struct search_step *step = &match->steps[at];
        struct search_outcome *outcome = &outcomes[at];
        if (nodes[at].kind >= SEARCH_NOT) {
            test_operator(match, at);
        } else if (!step->is_bound) {
            outcome->is_match = matches_unbound(match, document, &nodes[at]);
        }
        if (!outcome->is_match || !step->is_scored) continue;

        for (uint32_t form = 0; nodes[at].kind < SEARCH_NOT && form < SEARCH_FORMS; form++)
            outcome->frequencies[form] = search_weigh(&nodes[at], step, form,
                                                      outcome->counts[form]);
        if (!step->is_joined)
            outcome->score = search_score_step(match, step, outcome->frequencies,
                                               document->word_count);
    }
    charge(match, 2 * (uint64_t)(root + 1 - nodes[root].first));
    return outcomes[root].is_match;
}

static void clear_subtree(const struct search_match *match, uint32_t root)
{
    const uint32_t first = match->query->nodes[root].first;
    memset(match->tester->outcomes + first, 0, (root + 1 - first) * sizeof(struct search_outcome));
}

bool search_match_test(struct search_match *match, const struct search_document *document)
{
    const struct search_tester *tester = tester_of(match);
    const uint32_t root = match->query->node_count - 1;
    match->distance = NAN;
    clear_subtree(match, root);
    scan(match, document, tester->fields[SEARCH_TEST_ALL]);
    const bool passes = test_subtree(match, document, root);
    match->score = passes ? search_match_score(match, document, tester->outcomes[root].score) : 0;
    if (match->score > 0 && search_match_uses_spread(match))
        match->score /= search_match_spread(match);
    return passes;
}

bool search_match_test_deferred(struct search_match *match, const struct search_document *document)
{
    const struct search_tester *tester = tester_of(match);
    const uint32_t *roots = (const void *)match->deferred->data;
    const uint64_t count = match->deferred->size / sizeof *roots;
    for (uint64_t i = 0; i < count; i++) clear_subtree(match, roots[i]);
    scan(match, document, tester->fields[SEARCH_TEST_DEFERRED]);
    for (uint64_t i = 0; i < count; i++) {
        if (!test_subtree(match, document, roots[i])) return false;
    }
    return true;
}
