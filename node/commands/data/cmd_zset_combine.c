/* cmd_zset_combine.c - unions, intersections and differences of sorted sets. Members of a plain set have the score 1.
 *
 * There are two strategies. Probing looks up each member of the first source in the others and needs no memory. Merging
 * collects the members of all sources in a hash table. */
#include <math.h>

#include "node/commands/data/cmd_elements.h"
#include "node/commands/data/cmd_zset.h"
#include "node/engine/shard.h"
#include "storage/base/hash.h"
#include "storage/format/flat.h"

#define PROBES_PER_MERGED                                                                          \
    8u /* Merging needs memory, so it must save this many lookups per member. */
#define CACHED_COUNT_MAX 16384u
#define SLOTS_PER_UNIT 64u /* Slots cleared per work unit. */

enum operation { UNION, INTERSECTION, DIFFERENCE };
enum aggregate { AGGREGATE_SUM, AGGREGATE_MIN, AGGREGATE_MAX, AGGREGATE_COUNT };
enum output { TO_REPLY, TO_KEY, TO_COUNT };

struct source {
    struct collection *collection;
    bool is_set;
    double weight;
};

struct combination {
    struct eval *eval;
    enum operation operation;
    enum output output;
    struct source *sources;
    uint32_t source_count;
    uint64_t member_count; /* The total over all sources. */
    enum aggregate aggregate;
    bool with_scores;
    uint64_t limit; /* 0: none */
    /* The result. */
    uint64_t count;
    struct buf *members;            /* TO_REPLY: struct zset_member */
    struct collection *destination; /* TO_KEY */
};

/* ---- arguments ------------------------------------------------------------------------------------------ */

static struct source open_source(struct eval *eval, struct slice key)
{
    const bool is_set = collection_type(eval, key) == KEY_SET;
    return (struct source){
        .collection = collection_open_source(eval, key, is_set ? KEY_SET : KEY_ZSET),
        .is_set = is_set,
        .weight = 1};
}

/* This and read_option() return the number of arguments consumed. */
static uint32_t read_sources(struct combination *all, uint32_t at)
{
    struct eval *eval = all->eval;
    int64_t count = 0;
    if (!eval_int(eval, at, &count)) task_abort(eval);
    if (count < 1) {
        eval_errorf(eval, "ERR at least 1 input key is needed for '%s' command",
                    eval->command->name);
        task_abort(eval);
    }
    if (count >= eval->count - at) task_fail(eval, "ERR syntax error");
    all->source_count = (uint32_t)count;
    all->sources = task_alloc(eval, all->source_count * sizeof *all->sources);
    for (uint32_t i = 0; i < all->source_count; i++) {
        all->sources[i] = open_source(eval, eval->args[at + 1 + i]);
        all->member_count += collection_count(all->sources[i].collection);
    }
    return 1 + all->source_count;
}

static enum aggregate aggregate_of(struct eval *eval, struct slice word)
{
    if (slice_equal_fold(word, "sum")) return AGGREGATE_SUM;
    if (slice_equal_fold(word, "min")) return AGGREGATE_MIN;
    if (slice_equal_fold(word, "max")) return AGGREGATE_MAX;
    if (slice_equal_fold(word, "count")) return AGGREGATE_COUNT;
    task_fail(eval, "ERR syntax error");
}

static uint32_t read_option(struct combination *all, uint32_t at)
{
    struct eval *eval = all->eval;
    const struct slice word = eval->args[at];
    const uint32_t left = eval->count - at - 1;
    const bool computes = all->operation != DIFFERENCE && all->output != TO_COUNT;
    if (computes && left >= all->source_count && slice_equal_fold(word, "weights")) {
        for (uint32_t i = 0; i < all->source_count; i++) {
            all->sources[i].weight = cmd_zset_number(eval, at + 1 + i,
                                                     "ERR weight value is not a float");
        }
        return 1 + all->source_count;
    }
    if (computes && left >= 1 && slice_equal_fold(word, "aggregate")) {
        all->aggregate = aggregate_of(eval, eval->args[at + 1]);
        return 2;
    }
    if (all->output == TO_COUNT && left >= 1 && slice_equal_fold(word, "limit")) {
        all->limit = cmd_elements_count(eval, at + 1, 0, "ERR LIMIT can't be negative");
        return 2;
    }
    if (all->output == TO_REPLY && slice_equal_fold(word, "withscores")) {
        all->with_scores = true;
        return 1;
    }
    task_fail(eval, "ERR syntax error");
}

static struct combination read_combination(struct eval *eval, enum operation operation,
                                           enum output output)
{
    struct combination all = {.eval = eval, .operation = operation, .output = output};
    uint32_t at = output == TO_KEY ? 2 : 1;
    at += read_sources(&all, at);
    for (; at < eval->count; at += read_option(&all, at)) task_work(eval, 1);
    return all;
}

/* ---- scores --------------------------------------------------------------------------------------------- */

/* NaN results from infinity times zero and from adding opposite infinities. */
static double zero_if_nan(double score)
{
    return isnan(score) ? 0 : score;
}

static double weighted(const struct combination *all, const struct source *source,
                       const struct element *member)
{
    return source->weight *
           (source->is_set || all->aggregate == AGGREGATE_COUNT ? 1 : member->score);
}

static double aggregated(enum aggregate aggregate, double score, double other)
{
    if (aggregate == AGGREGATE_SUM || aggregate == AGGREGATE_COUNT)
        return zero_if_nan(score + other);
    return (aggregate == AGGREGATE_MIN ? other < score : other > score) ? other : score;
}

/* ---- combining ------------------------------------------------------------------------------------------ */

static void emit(struct combination *all, struct slice name, double score)
{
    all->count++;
    if (all->output == TO_KEY) cmd_zset_put(all->destination, name, score);
    if (all->output == TO_REPLY) {
        const struct zset_member member = {.name = task_copy(all->eval, name), .score = score};
        task_append(all->eval, all->members, slice_of(&member, sizeof member));
    }
}

static struct collection_walk *walk_of(const struct source *source)
{
    return collection_walk(source->collection, 0, collection_count(source->collection), 0);
}

static void probe_member(struct combination *all, const struct element *member)
{
    double score = zero_if_nan(weighted(all, &all->sources[0], member));
    for (uint32_t i = 1; i < all->source_count; i++) {
        struct element other;
        const bool exists = collection_has(all->sources[i].collection, member->name, &other);
        if (exists != (all->operation == INTERSECTION)) return;
        if (exists)
            score = aggregated(all->aggregate, score, weighted(all, &all->sources[i], &other));
    }
    emit(all, member->name, score);
}

/* The distinct members of all sources. Members that a difference subtracts have the score NaN. */
struct merged {
    struct zset_member *members;
    uint32_t count;
    uint32_t *slots; /* Open addressing: an index into `members` plus 1, or 0. */
    uint64_t slot_count, seed;
};

static void merge_member(const struct combination *all, struct merged *merged, struct slice name,
                         double score)
{
    task_work(all->eval, name.size / KIB);
    const uint64_t hash = hash64_seeded(name.data, name.size, merged->seed);
    uint64_t at = (hash & UINT32_MAX) * merged->slot_count >> 32;
    for (; merged->slots[at] != 0; at = at + 1 < merged->slot_count ? at + 1 : 0) {
        struct zset_member *member = &merged->members[merged->slots[at] - 1];
        if (!slice_equal_short(member->name, name)) continue;
        member->score = isnan(score) ? score : aggregated(all->aggregate, member->score, score);
        return;
    }
    if (isnan(score)) return;
    merged->members[merged->count++] = (struct zset_member){task_copy(all->eval, name), score};
    merged->slots[at] = merged->count;
}

static struct merged gather(const struct combination *all)
{
    struct eval *eval = all->eval;
    /* The limit on task memory keeps the counts within 32 bits. */
    struct merged merged = {.members = task_alloc(eval, all->member_count * sizeof *merged.members),
                            .slot_count = align_up(2 * all->member_count, SLOTS_PER_UNIT),
                            .seed = shard_random(eval->shard)};
    merged.slots = task_alloc(eval, merged.slot_count * sizeof *merged.slots);
    for (uint64_t at = 0; at < merged.slot_count; at += SLOTS_PER_UNIT) {
        task_work(eval, 1);
        memset(merged.slots + at, 0, SLOTS_PER_UNIT * sizeof *merged.slots);
    }

    for (uint32_t i = 0; i < all->source_count; i++) {
        const bool subtracts = all->operation == DIFFERENCE && i > 0;
        struct collection_walk *walk = walk_of(&all->sources[i]);
        for (struct element member; collection_next(walk, &member);) {
            /* Only a table that outgrows the CPU cache adds much to the work of the walk. */
            if (merged.count > CACHED_COUNT_MAX) task_work(eval, 1);
            merge_member(all, &merged, member.name,
                         subtracts ? nan("")
                                   : zero_if_nan(weighted(all, &all->sources[i], &member)));
        }
    }
    return merged;
}

static int by_name(const void *a, const void *b, void *eval)
{
    const struct zset_member *left = a;
    const struct zset_member *right = b;
    if (left->name.size >= 4096) task_work(eval, left->name.size / 4096);
    return slice_compare(left->name, right->name);
}

static int by_score(const void *a, const void *b, void *eval)
{
    const struct zset_member *left = a;
    const struct zset_member *right = b;
    if (left->score == right->score) return by_name(a, b, eval);
    return left->score < right->score ? -1 : 1;
}

static int by_count(const void *a, const void *b, void *context)
{
    (void)context;
    const uint64_t left = collection_count(((const struct source *)a)->collection);
    const uint64_t right = collection_count(((const struct source *)b)->collection);
    return (left > right) - (left < right);
}

static void merge(struct combination *all)
{
    task_expect(all->eval, 2 * all->member_count);
    const struct merged merged = gather(all);
    /* Subkeys are cheapest to write in their order. A difference has that of its first source. */
    if (all->output == TO_KEY && all->operation == UNION && merged.count > FLAT_COUNT_MAX)
        task_sort(all->eval, merged.members, merged.count, sizeof *merged.members, by_score,
                  all->eval);
    for (uint32_t i = 0; i < merged.count; i++) {
        if (i % WORK_ELEMENTS_PER_UNIT == 0) task_work(all->eval, 1);
        if (!isnan(merged.members[i].score))
            emit(all, merged.members[i].name, merged.members[i].score);
    }
}

static bool should_merge(const struct combination *all)
{
    if (all->operation != DIFFERENCE) return all->operation == UNION && all->source_count > 1;
    /* To probe many small sources for each member of a large one would be quadratic. */
    const uint64_t probes = collection_count(all->sources[0].collection) * (all->source_count - 1);
    return probes > PROBES_PER_MERGED * all->member_count;
}

static void combine(struct combination *all)
{
    /* An intersection starts with the smallest source. Redis sums in this order too, which affects rounding. */
    if (all->operation != DIFFERENCE) {
        task_sort(all->eval, all->sources, all->source_count, sizeof *all->sources, by_count, NULL);
    }
    if (should_merge(all)) {
        merge(all);
        return;
    }
    if (all->limit == 0)
        task_expect(all->eval,
                    collection_count(all->sources[0].collection) * (all->source_count > 1 ? 3 : 1));
    struct collection_walk *walk = walk_of(&all->sources[0]);
    for (struct element member; collection_next(walk, &member);) {
        probe_member(all, &member);
        if (all->limit != 0 && all->count == all->limit) return;
    }
}

/* ---- commands ------------------------------------------------------------------------------------------- */

static void reply_combined(struct eval *eval, enum operation operation)
{
    struct combination all = read_combination(eval, operation, TO_REPLY);
    all.members = task_buf(eval);
    combine(&all);
    struct zset_member *members = (void *)all.members->data;
    task_sort(eval, members, all.count, sizeof *members, by_score, eval);
    cmd_zset_reply_begin(eval, all.count, all.with_scores);
    for (uint64_t i = 0; i < all.count; i++) {
        task_work(eval, 1 + members[i].name.size / 256);
        cmd_zset_reply_member(eval, members[i].name, members[i].score, all.with_scores);
    }
}

static void store_combined(struct eval *eval, enum operation operation, enum metadata_event event)
{
    struct combination all = read_combination(eval, operation, TO_KEY);
    all.destination = cmd_zset_destination(eval, eval->args[1], event);
    collection_expect_new_names(all.destination);
    combine(&all);
    resp_put_int(eval->out, (int64_t)all.count);
}

CMD_VARIANT(cmd_zunion, reply_combined, UNION);
CMD_VARIANT(cmd_zunionstore, store_combined, UNION, EVENT_ZUNIONSTORE);
CMD_VARIANT(cmd_zinter, reply_combined, INTERSECTION);
CMD_VARIANT(cmd_zinterstore, store_combined, INTERSECTION, EVENT_ZINTERSTORE);
CMD_VARIANT(cmd_zdiff, reply_combined, DIFFERENCE);
CMD_VARIANT(cmd_zdiffstore, store_combined, DIFFERENCE, EVENT_ZDIFFSTORE);

void cmd_zintercard(struct eval *eval)
{
    struct combination all = read_combination(eval, INTERSECTION, TO_COUNT);
    combine(&all);
    resp_put_int(eval->out, (int64_t)all.count);
}
