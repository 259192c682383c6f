/* search_match_window.c - see search_match_inner.h.
 *
 * A window evaluates the filter in postfix order, on a stack of bitmaps and scores. A calendar lists each binding under
 * the next window in which it has a posting, so a term costs nothing elsewhere. A leaf with very many terms is
 * instead read beforehand, one term after the other, because each window would miss the CPU's cache for each of them.
 *
 * A slot that changes meanwhile can get any result, since it is ignored at the end. */
#include "node/search/search_match_inner.h"
#include "storage/base/check.h"

#define WINDOW_SLOTS 1024u
#define WINDOW_WORDS (WINDOW_SLOTS / 64)
#define STEPS_PER_SEEK 16u
#define STEPS_PER_SCORE 3u
#define SLOTS_PER_WIDE_BINDING 32u
#define PREFETCH_DISTANCE 8u
#define POSTINGS_PER_CACHE_LINE 12
#define BATCH_MIN                                                                                  \
    128u /* Sparse windows share a batch, so that their documents can be prefetched. */

/* A bit for each word that is not zero. It takes no branches, which would be mispredicted in a sparse window. */
static uint32_t used_words(const uint64_t *bits)
{
    uint32_t words = 0;
    for (uint32_t word = 0; word < WINDOW_WORDS; word++)
        words |= (uint32_t)(bits[word] != 0) << word;
    return words;
}

/* Visits the offset of each bit that is set in a bitmap. */
/* NOLINTBEGIN(bugprone-macro-parentheses): a declaration takes none. */
#define EACH_BIT(offset, bits)                                                                     \
    for (uint32_t offset##_words = used_words(bits); offset##_words != 0;                          \
         offset##_words &= offset##_words - 1)                                                     \
        for (uint64_t offset##_word = (uint64_t)__builtin_ctz(offset##_words),                     \
                      offset##_rest = (bits)[offset##_word], offset = 0;                           \
             offset##_rest != 0 &&                                                                 \
             (offset = 64 * offset##_word + (uint64_t)__builtin_ctzll(offset##_rest), true);       \
             offset##_rest &= offset##_rest - 1)
/* NOLINTEND(bugprone-macro-parentheses) */

struct operand {
    uint64_t bits[WINDOW_WORDS];
    bool has_scores; /* For the bits that are set. Otherwise all are 0. */
    double *scores;  /* NULL until they are first needed. */
};

/* What the current leaf has in one slot. The counts are zero between leaves. */
struct tally {
    uint32_t counts[SEARCH_FORMS];
    uint32_t length;
};

struct search_window {
    enum search_test test;
    uint32_t slot_count; /* At the start. Later slots have all changed. */
    uint32_t size;       /* The most slots in a window of these. */
    uint32_t base;       /* The first slot of the current one. */
    uint32_t *calendar;  /* For each window: its first binding plus 1. */
    bool *has_source;    /* For each window: a bitmap of a source has bits there. */
    struct operand *stack;
    struct tally *tallies;               /* NULL: windows compute no scores. */
    double (*frequencies)[SEARCH_FORMS]; /* Of a union of fields; zero between those. */
    struct search_candidate *candidates;
};

static void set_bit(uint64_t *bits, uint64_t offset)
{
    bits[offset / 64] |= UINT64_C(1) << offset % 64;
}

static uint32_t window_count(const struct search_window *window)
{
    return (window->slot_count + WINDOW_SLOTS - 1) / WINDOW_SLOTS;
}

/* ---- preparation ----------------------------------------------------------------------------- */

static void schedule(const struct search_match *match, const struct search_window *window,
                     uint32_t number, uint32_t slot)
{
    if (slot >= window->slot_count) return;
    if (slot < match->index->slot_count) __builtin_prefetch(match->index->slots + slot);
    search_binding_at(match, number)->next_due = window->calendar[slot / WINDOW_SLOTS];
    window->calendar[slot / WINDOW_SLOTS] = number + 1;
}

/* A phrase is due where its rarest word is. */
static void schedule_leaf(struct search_match *match, const struct search_window *window,
                          uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_step *step = &match->steps[at];
    const bool is_phrase = node->kind == SEARCH_PHRASE;
    if (is_phrase && step->binding_count < node->term_count) return;
    for (uint32_t i = 0; i < step->binding_count; i++) {
        const struct search_binding *binding = search_binding_at(match, step->first_binding + i);
        charge(match, STEPS_PER_TERM);
        if (is_phrase && binding->count != step->estimate) continue;
        const struct postings_run run = postings_seek(&binding->term->postings, 0);
        /* Each window searches this run again. */
        for (int64_t ahead = 0; ahead < run.end - run.at; ahead += POSTINGS_PER_CACHE_LINE)
            __builtin_prefetch(run.at + ahead);
        if (run.at < run.end) schedule(match, window, step->first_binding + i, run.at->slot);
        if (is_phrase) return;
    }
}

/* For a frequency that is too high for its posting. */
static NOINLINE uint32_t count_occurrences(struct search_match *match, uint32_t slot, uint32_t id)
{
    const struct search_document *document = match->index->slots[slot].document;
    uint32_t count = 0;
    if (document == NULL) return 0;
    const uint32_t *ids = search_occurrences_of(document);
    const uint32_t end = document->occurrence_count;
    for (uint32_t i = 0; i < end; i++) count += ids[i] == id;
    match->steps_done += end / 8;
    return count;
}

static void mark_slot(const struct search_window *window, const struct search_step *step,
                      uint32_t slot)
{
    if (slot >= window->slot_count) return;
    set_bit(step->bitmap, slot);
    window->has_source[slot / WINDOW_SLOTS] |= step->is_source;
}

static void mark_term(struct search_match *match, const struct search_window *window,
                      const struct search_step *step, const struct search_term *term)
{
    for (uint32_t slot = 0;;) {
        const struct postings_run run = postings_seek(&term->postings, slot);
        const struct posting *at = run.at;
        while (at < run.end) {
            const struct posting posting = *at++;
            mark_slot(window, step, posting.slot);
            if (step->counts == NULL || posting.slot >= window->slot_count) continue;
            const bool is_exact = posting.frequency < POSTINGS_FREQUENCY_MAX;
            step->counts[posting.slot] += is_exact
                                              ? posting.frequency
                                              : count_occurrences(match, posting.slot, term->id);
            if (!is_exact) break; /* That work is due to be charged. */
        }
        const bool is_last = at == run.end && (run.at == run.end || !term->postings.is_split);
        if (!is_last) slot = at[-1].slot + 1;
        charge(match, 2 + (uint64_t)(at - run.at));
        if (is_last) return;
    }
}

static bool is_wide(const struct search_match *match, const struct search_window *window,
                    uint32_t at)
{
    return match->query->nodes[at].kind >= SEARCH_FUZZY &&
           match->steps[at].binding_count >
               WALK_BATCH + window->slot_count / SLOTS_PER_WIDE_BINDING;
}

static void mark_bindings(struct search_match *match, const struct search_window *window,
                          struct search_step *step)
{
    if (step->is_scored && window->tallies != NULL)
        step->counts = search_match_zeros(match, window->slot_count * sizeof *step->counts);
    for (uint32_t i = 0; i < step->binding_count; i++) {
        const struct search_binding *binding = search_binding_at(match, step->first_binding + i);
        if (i + 2 * PREFETCH_DISTANCE < step->binding_count) {
            __builtin_prefetch(binding[2 * PREFETCH_DISTANCE].term);
            __builtin_prefetch(binding[PREFETCH_DISTANCE].term->postings.items);
        }
        mark_term(match, window, step, binding->term);
        charge(match, STEPS_PER_TERM);
    }
}

static void fill_bitmap(struct search_match *match, const struct search_window *window, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    struct search_step *step = &match->steps[at];
    step->bitmap = search_match_zeros(match, window_count(window) * (WINDOW_SLOTS / UINT64_C(8)));
    if (step->is_bound) {
        mark_bindings(match, window, step);
        return;
    }
    if (node->kind == SEARCH_KEYS) {
        for (uint32_t i = 0; i < node->term_count; i++) {
            task_work(match->eval, 1 + node->terms[i].size / KIB);
            const struct search_document *document = search_index_find(match->index,
                                                                       node->terms[i]);
            if (document != NULL) mark_slot(window, step, document->entry->slot);
        }
        return;
    }

    const struct search_term *terms[WALK_BATCH];
    struct search_walk walk = {0};
    for (uint32_t count; (count = search_match_walk(match, at, &walk, terms)) > 0;) {
        for (uint32_t i = 0; i < count; i++) mark_term(match, window, step, terms[i]);
    }
}

/* What cannot end within this slice becomes a job before it begins. */
static void announce_work(const struct search_match *match)
{
    const uint64_t estimate = match->steps[match->query->node_count - 1].estimate;
    const uint64_t count = estimate < match->index->document_count ? estimate
                                                                   : match->index->document_count;
    task_expect(match->eval, count * (STEPS_PER_SCORE + 2) / STEPS_PER_UNIT);
}

static void allocate_stack(struct search_match *match, struct search_window *window)
{
    uint32_t depth = 0;
    uint32_t depth_max = 0;
    bool has_scores = false;
    bool has_joins = false;
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        const enum search_node_kind kind = match->query->nodes[at].kind;
        depth = depth + (kind < SEARCH_NOT) - (kind >= SEARCH_AND);
        if (depth > depth_max) depth_max = depth;
        has_scores |= match->steps[at].is_scored;
        has_joins |= match->steps[at].is_joined;
    }
    window->stack = search_match_zeros(match, depth_max * sizeof *window->stack);
    if (!has_scores || window->test == SEARCH_TEST_ALL) return;
    window->tallies = search_match_zeros(match, window->size * sizeof *window->tallies);
    if (has_joins)
        window->frequencies = search_match_zeros(match, window->size * sizeof *window->frequencies);
}

struct search_window *search_match_create_window(struct search_match *match, enum search_test test)
{
    struct search_window *window = task_alloc(match->eval, sizeof *window);
    const uint32_t slot_count = match->index->slot_count;
    announce_work(match);
    *window = (struct search_window){.test = test,
                                     .slot_count = slot_count,
                                     .size = slot_count < WINDOW_SLOTS ? slot_count : WINDOW_SLOTS};
    window->calendar = search_match_zeros(match, window_count(window) * sizeof *window->calendar);
    window->has_source = search_match_zeros(match, window_count(window));
    window->candidates = task_alloc(match->eval,
                                    (window->size + BATCH_MIN) * sizeof *window->candidates);
    allocate_stack(match, window);
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        if (!match->steps[at].is_read) continue;
        if (match->steps[at].is_bound && !is_wide(match, window, at)) {
            schedule_leaf(match, window, at);
        } else {
            fill_bitmap(match, window, at);
        }
    }
    return window;
}

/* ---- leaves ---------------------------------------------------------------------------------- */

static uint32_t window_end(const struct search_window *window)
{
    return window->slot_count - window->base < WINDOW_SLOTS ? window->slot_count
                                                            : window->base + WINDOW_SLOTS;
}

/* Returns where it has stopped: at @end or the end of @run, or earlier if the work is due to be charged. */
static const struct posting *tally_run(struct search_match *match,
                                       const struct search_binding *binding,
                                       struct postings_run run, uint32_t end, uint64_t *bits)
{
    const uint32_t base = match->window->base;
    const uint32_t *lengths = match->index->lengths;
    const uint32_t forms = binding->forms;
    struct tally *tallies = match->window->tallies;
    for (const struct posting *at = run.at; at < run.end; at++) {
        const uint32_t slot = at->slot;
        if (slot >= end) return at;
        uint32_t frequency = at->frequency;
        if (frequency == POSTINGS_FREQUENCY_MAX) {
            if (match->steps_done >= CHARGE_STEPS && at > run.at) return at;
            frequency = count_occurrences(match, slot, binding->id);
        }
        struct tally *tally = &tallies[slot - base];
        set_bit(bits, slot - base);
        tally->length = lengths != NULL ? lengths[slot] : 0;
        for (uint32_t form = 0; form < SEARCH_FORMS; form++)
            tally->counts[form] += (forms >> form & 1) != 0 ? frequency : 0;
    }
    return run.end;
}

/* Adds the postings in the window to @bits. Returns the slot of the next one, or UINT32_MAX. */
static uint32_t read_term(struct search_match *match, const struct search_binding *binding,
                          bool is_scored, uint64_t *bits)
{
    const uint32_t base = match->window->base;
    const uint32_t end = window_end(match->window);
    for (uint32_t slot = base;;) {
        const struct postings_run run = postings_seek(&binding->term->postings, slot);
        const struct posting *at = run.at;
        if (at == run.end) return UINT32_MAX;
        if (is_scored) at = tally_run(match, binding, run, end, bits);
        for (; !is_scored && at < run.end && at->slot < end; at++) set_bit(bits, at->slot - base);

        const bool is_known = at < run.end;
        slot = is_known ? at->slot : at[-1].slot + 1;
        charge(match, STEPS_PER_SEEK + (uint64_t)(at - run.at));
        if (is_known && slot >= end) return slot;
    }
}

/* Leaves the documents that have all words of the phrase @step. A word that is far more common is not worth reading. */
static void intersect_words(struct search_match *match, const struct search_step *step,
                            const struct search_binding *rarest, uint64_t *bits)
{
    for (uint32_t i = 0; i < step->binding_count && used_words(bits) != 0; i++) {
        const struct search_binding *binding = search_binding_at(match, step->first_binding + i);
        uint64_t own[WINDOW_WORDS] = {0};
        charge(match, 1);
        if (binding->term == rarest->term || binding->count / 64 > rarest->count) continue;
        (void)read_term(match, binding, false, own); /* It is not in the calendar. */
        for (uint32_t word = 0; word < WINDOW_WORDS; word++) bits[word] &= own[word];
    }
}

static double *scores_of(const struct search_match *match, struct operand *operand)
{
    if (operand->scores == NULL)
        operand->scores = task_alloc(match->eval, match->window->size * sizeof *operand->scores);
    return operand->scores;
}

static void score_leaf(struct search_match *match, uint32_t at, struct operand *result)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_step step = match->steps[at];
    const struct search_window *window = match->window;
    double *scores = step.is_joined ? NULL : scores_of(match, result);
    uint64_t count = 0;
    EACH_BIT(offset, result->bits)
    {
        struct tally *tally = &window->tallies[offset];
        double frequencies[SEARCH_FORMS];
        for (uint32_t form = 0; form < SEARCH_FORMS; form++) {
            frequencies[form] = search_weigh(node, &step, form, tally->counts[form]);
            tally->counts[form] = 0;
            if (scores == NULL) window->frequencies[offset][form] += frequencies[form];
        }
        if (scores != NULL)
            scores[offset] = search_score_step(match, &step, frequencies, tally->length);
        count++;
    }
    result->has_scores = scores != NULL;
    charge(match, count * STEPS_PER_SCORE);
}

static void score_counts(struct search_match *match, uint32_t at, struct operand *result)
{
    const struct search_window *window = match->window;
    const uint32_t *lengths = match->index->lengths;
    EACH_BIT(offset, result->bits)
    {
        const uint64_t slot = window->base + offset;
        window->tallies[offset].counts[SEARCH_FORM_EXACT] = match->steps[at].counts[slot];
        window->tallies[offset].length = lengths != NULL && slot < match->index->slot_count
                                             ? lengths[slot]
                                             : 0;
    }
    score_leaf(match, at, result);
}

/* Only the slots of the window have scores. */
static void set_all(const struct search_window *window, uint64_t *bits)
{
    const uint32_t count = window_end(window) - window->base;
    memset(bits, 0, WINDOW_SLOTS / 8);
    memset(bits, 0xFF, count / 64 * sizeof *bits);
    if (count % 64 != 0) bits[count / 64] = (UINT64_C(1) << count % 64) - 1;
}

static void evaluate_leaf(struct search_match *match, uint32_t at, struct operand *result)
{
    const struct search_window *window = match->window;
    struct search_step *step = &match->steps[at];
    const bool is_phrase = match->query->nodes[at].kind == SEARCH_PHRASE;
    const bool is_scored = step->is_scored && window->tallies != NULL && step->is_exact;
    result->has_scores = false;
    if (!step->is_read) {
        set_all(window, result->bits);
        return;
    }
    if (step->bitmap != NULL) {
        memcpy(result->bits, step->bitmap + window->base / 64, sizeof result->bits);
        if (is_scored && step->counts != NULL) score_counts(match, at, result);
        return;
    }

    memset(result->bits, 0, sizeof result->bits);
    if (step->due == 0) return;
    while (step->due != 0) {
        const uint32_t number = step->due - 1;
        const struct search_binding *binding = search_binding_at(match, number);
        step->due = binding->next_due;
        schedule(match, window, number, read_term(match, binding, is_scored, result->bits));
        if (is_phrase) intersect_words(match, step, binding, result->bits);
    }
    if (is_scored) score_leaf(match, at, result);
}

/* ---- operators ------------------------------------------------------------------------------- */

static void negate(const struct search_match *match, uint32_t at, struct operand *operand)
{
    uint64_t all[WINDOW_WORDS];
    set_all(match->window, all);
    for (uint32_t word = 0; word < WINDOW_WORDS; word++)
        operand->bits[word] = all[word] & ~(match->steps[at].is_exact ? operand->bits[word] : 0);
    operand->has_scores = false;
}

/* Sets the @bits in @operand, and gives the score 0 to those that have none. */
static void widen(const struct search_match *match, struct operand *operand, const uint64_t *bits)
{
    uint64_t unscored[WINDOW_WORDS];
    double *scores = scores_of(match, operand);
    for (uint32_t word = 0; word < WINDOW_WORDS; word++) {
        unscored[word] = operand->has_scores ? bits[word] & ~operand->bits[word]
                                             : bits[word] | operand->bits[word];
        operand->bits[word] |= bits[word];
    }
    EACH_BIT(offset, unscored) scores[offset] = 0;
    operand->has_scores = true;
}

static void make_optional(const struct search_match *match, struct operand *operand)
{
    uint64_t all[WINDOW_WORDS];
    set_all(match->window, all);
    if (operand->has_scores) widen(match, operand, all);
    memcpy(operand->bits, all, sizeof all);
}

static void score_fields(struct search_match *match, uint32_t at, struct operand *result)
{
    const struct search_window *window = match->window;
    const struct search_step step = match->steps[at];
    double *scores = scores_of(match, result);
    uint64_t count = 0;
    EACH_BIT(offset, result->bits)
    {
        scores[offset] = search_score_step(match, &step, window->frequencies[offset],
                                           window->tallies[offset].length);
        memset(window->frequencies[offset], 0, sizeof *window->frequencies);
        count++;
    }
    result->has_scores = true;
    charge(match, count * STEPS_PER_SCORE);
}

/* Leaves the result in @left. */
static void combine(struct search_match *match, uint32_t at, struct operand *left,
                    struct operand *right)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_step *step = &match->steps[at];
    const bool takes_best = search_takes_best(match, node);
    for (uint32_t word = 0; node->kind == SEARCH_AND && word < WINDOW_WORDS; word++)
        left->bits[word] = right->bits[word] &= left->bits[word];
    if (left->has_scores || right->has_scores) widen(match, left, right->bits);
    for (uint32_t word = 0; word < WINDOW_WORDS; word++) left->bits[word] |= right->bits[word];

    if (right->has_scores) {
        double *scores = left->scores;
        EACH_BIT(offset, right->bits)
        scores[offset] = takes_best ? fmax(scores[offset], right->scores[offset])
                                    : scores[offset] + right->scores[offset];
    }
    if (step->is_scored && !step->is_joined && match->window->tallies != NULL)
        score_fields(match, at, left);
}

/* ---- windows --------------------------------------------------------------------------------- */

static void evaluate(struct search_match *match)
{
    struct operand *top = match->window->stack;
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        const enum search_node_kind kind = match->query->nodes[at].kind;
        if (kind < SEARCH_NOT) evaluate_leaf(match, at, top++);
        if (kind == SEARCH_NOT) negate(match, at, top - 1);
        if (kind == SEARCH_OPTIONAL) make_optional(match, top - 1);
        if (kind >= SEARCH_AND) {
            top--;
            combine(match, at, top - 1, top);
        }
        charge(match, WINDOW_WORDS);
    }
}

/* Hands the bindings that are due to their leaves, which keep them until they are read. True if the window can have a
 * match. */
static bool distribute(struct search_match *match)
{
    struct search_window *window = match->window;
    const uint32_t number = window->base / WINDOW_SLOTS;
    bool has_source = window->has_source[number] ||
                      !match->steps[match->query->node_count - 1].is_source;
    for (uint32_t next = window->calendar[number]; next != 0;) {
        const uint32_t current = next;
        struct search_binding *binding = search_binding_at(match, current - 1);
        struct search_step *step = &match->steps[binding->leaf];
        next = binding->next_due;
        binding->next_due = step->due;
        step->due = current;
        has_source |= step->is_source;
        charge(match, 2);
    }
    return has_source;
}

/* True if a match with a low score can be counted without reading its document. */
static bool may_count(const struct search_match *match)
{
    return match->window->test == SEARCH_TEST_NONE && match->score_min > 0 &&
           match->is_all_visible && match->index->ttl_count == 0 &&
           !search_match_scores_documents(match);
}

/* Does not pause, so each document is either taken from its slot or found in the history. */
static void collect(struct search_match *match)
{
    const struct search_window *window = match->window;
    const struct operand *result = window->stack;
    const bool counts = may_count(match);
    const uint64_t counted_count = match->counted_count;
    uint64_t count = match->candidate_count;
    search_match_follow(match);
    match->next_slot = window_end(window);
    EACH_BIT(offset, result->bits)
    {
        const uint32_t slot = window->base + (uint32_t)offset;
        if (slot >= match->index->slot_count || search_match_is_changed(match, slot)) continue;
        const struct search_candidate candidate = {match->index->slots[slot].document,
                                                   result->has_scores ? result->scores[offset] : 0};
        if (candidate.document == NULL) continue;
        if (counts && search_match_score(match, NULL, candidate.sum) < match->score_min) {
            match->counted_count++;
        } else {
            window->candidates[count++] = candidate;
        }
    }
    match->steps_done += 2 * (match->counted_count - counted_count);
    match->candidates = window->candidates;
    match->candidate_count = count;
    match->test = window->test;
}

bool search_match_next_window(struct search_match *match)
{
    struct search_window *window = match->window;
    CHECK(match->candidate_count == 0);
    for (; window->base < window->slot_count && match->candidate_count < BATCH_MIN;
         window->base += WINDOW_SLOTS) {
        match->steps_done++;
        if (!distribute(match)) continue;
        evaluate(match);
        collect(match);
    }
    return match->candidate_count > 0;
}
