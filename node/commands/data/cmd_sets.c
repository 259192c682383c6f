/* cmd_sets.c - commands on sets. */
#include "node/commands/data/cmd_elements.h"
#include "node/types/names.h"

#define DIFFERENCE_RATIO 8u

static struct collection *open_set(struct eval *eval, uint32_t at)
{
    return collection_open(eval, eval->args[at], KEY_SET);
}

static bool add_member(struct collection *set, struct slice name)
{
    return collection_put(set, &(struct element){.name = name});
}

static int compare_numbers(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

/* ---- reading --------------------------------------------------------------------------------------------- */

void cmd_scard(struct eval *eval)
{
    const uint64_t count = collection_count(open_set(eval, 1));
    resp_put_int(eval->out, (int64_t)count);
}

void cmd_sismember(struct eval *eval)
{
    const bool is_member = collection_has(open_set(eval, 1), eval->args[2], NULL);
    resp_put_int(eval->out, is_member);
}

void cmd_smismember(struct eval *eval)
{
    struct collection *set = open_set(eval, 1);
    resp_put_array(eval->out, eval->count - 2);
    for (uint32_t i = 2; i < eval->count; i++) {
        resp_put_int(eval->out, collection_has(set, eval->args[i], NULL));
    }
}

void cmd_smembers(struct eval *eval)
{
    struct collection *set = open_set(eval, 1);
    resp_put_set(eval->out, collection_count(set), eval->protocol);
    cmd_elements_all(eval, set, SHOW_NAME);
}

CMD_VARIANT(cmd_sscan, cmd_elements_scan, KEY_SET);
CMD_VARIANT(cmd_srandmember, cmd_elements_random, KEY_SET);

/* ---- writing --------------------------------------------------------------------------------------------- */

void cmd_sadd(struct eval *eval)
{
    int64_t count = 0;
    struct collection *set = open_set(eval, 1);
    collection_event(set, EVENT_SADD);
    for (uint32_t i = 2; i < eval->count; i++) count += add_member(set, eval->args[i]);
    resp_put_int(eval->out, count);
}

CMD_VARIANT(cmd_srem, cmd_elements_remove, KEY_SET, EVENT_SREM);

void cmd_smove(struct eval *eval)
{
    const struct slice name = eval->args[3];
    struct collection *source = open_set(eval, 1);
    /* As in Redis the type of the destination does not matter when there is no source. */
    struct collection *target = collection_count(source) > 0 ? open_set(eval, 2) : source;
    const bool is_member = collection_has(source, name, NULL);
    if (is_member && target != source) {
        collection_event(source, EVENT_SREM);
        collection_event(target, EVENT_SADD);
        (void)collection_remove(source, name);
        (void)add_member(target, name);
    }
    resp_put_int(eval->out, is_member);
}

static int compare_ranks(const void *a, const void *b, void *context)
{
    (void)context;
    return compare_numbers(*(const uint64_t *)a, *(const uint64_t *)b);
}

/* Replies with @count members, 1 to all, and removes them. */
static void pop(struct eval *eval, struct collection *set, uint64_t count)
{
    collection_event(set, EVENT_SPOP);
    if (count == collection_count(set)) {
        cmd_elements_all(eval, set, SHOW_NAME);
        collection_remove_range(set, 0, count);
        return;
    }
    uint64_t *ranks = cmd_elements_sample(eval, collection_count(set), count);
    task_sort(eval, ranks, count, sizeof *ranks, compare_ranks, NULL);
    for (uint64_t i = 0; i < count; i++)
        resp_put_bulk(eval->out, collection_at(set, ranks[i]).name);
    collection_remove_ranks(set, ranks, count);
}

void cmd_spop(struct eval *eval)
{
    uint64_t count = 1;
    const bool has_count = eval->count == 3;
    if (eval->count > 3) task_fail(eval, "ERR syntax error");
    if (has_count)
        count = cmd_elements_count(eval, 2, 0, "ERR value is out of range, must be positive");
    struct collection *set = open_set(eval, 1);
    if (count > collection_count(set)) count = collection_count(set);
    if (has_count) resp_put_set(eval->out, count, eval->protocol);
    if (count > 0) {
        pop(eval, set, count);
    } else if (!has_count) {
        resp_put_null(eval->out, eval->protocol);
    }
}

/* ---- intersection, union, difference --------------------------------------------------------------------- */

struct combination {
    struct eval *eval;
    struct collection **sets;
    uint32_t set_count;
    /* The members of the result go to one of these, or are only counted. */
    struct collection *target;
    struct buf *reply;
    uint64_t count;
    uint64_t limit; /* An intersection stops at this count; 0: no limit. */
};

static struct combination open_sets(struct eval *eval, uint32_t first, uint32_t count)
{
    struct collection **sets = task_alloc(eval, count * sizeof *sets);
    for (uint32_t i = 0; i < count; i++)
        sets[i] = collection_open_source(eval, eval->args[first + i], KEY_SET);
    return (struct combination){.eval = eval, .sets = sets, .set_count = count};
}

static struct collection_walk *walk_members(struct collection *set)
{
    return collection_walk(set, 0, collection_count(set), WALK_NAMES);
}

static void emit(struct combination *all, struct slice name)
{
    if (all->reply != NULL) resp_put_bulk(all->reply, name);
    all->count += all->target == NULL || add_member(all->target, name);
}

/* Emits the members of the first set that are in all other sets (or in none) and not in @excluded. */
static void filter_first(struct combination *all, bool is_in_others, const struct names *excluded)
{
    struct element member;
    if (all->target != NULL) collection_expect_new_names(all->target);
    if (all->limit == 0)
        task_expect(all->eval, collection_count(all->sets[0]) * (all->set_count > 1 ? 2 : 1));
    struct collection_walk *walk = walk_members(all->sets[0]);
    /* Only the second set is probed for nearly every member. */
    struct collection_join *join = all->set_count > 1 ? collection_join(all->sets[0], all->sets[1])
                                                      : NULL;
    while ((all->limit == 0 || all->count < all->limit) && collection_next(walk, &member)) {
        bool stays = !names_have(excluded, member.name);
        for (uint32_t i = 1; i < all->set_count && stays; i++) {
            const bool is_member = i == 1 && join != NULL
                                       ? collection_join_has(join, member.name)
                                       : collection_has(all->sets[i], member.name, NULL);
            stays = is_member == is_in_others;
        }
        if (stays) emit(all, member.name);
    }
}

static int compare_counts(const void *a, const void *b, void *context)
{
    (void)context;
    return compare_numbers(collection_count(*(struct collection *const *)a),
                           collection_count(*(struct collection *const *)b));
}

static void set_intersection(struct combination *all)
{
    task_sort(all->eval, all->sets, all->set_count, sizeof *all->sets, compare_counts, NULL);
    filter_first(all, true, &(struct names){0});
}

/* Probing many small sets for each member of a large one would be quadratic, so small sets are loaded instead. */
static void set_difference(struct combination *all)
{
    struct element member;
    struct names excluded = {.eval = all->eval};
    uint32_t probed_count = 1;
    for (uint32_t i = 1; i < all->set_count; i++) {
        if (collection_count(all->sets[i]) > collection_count(all->sets[0]) / DIFFERENCE_RATIO) {
            all->sets[probed_count++] = all->sets[i];
            continue;
        }
        struct collection_walk *walk = walk_members(all->sets[i]);
        while (collection_next(walk, &member)) (void)names_add(&excluded, member.name);
    }
    all->set_count = probed_count;
    filter_first(all, false, &excluded);
}

static void set_union(struct combination *all)
{
    struct element member;
    struct names seen = {.eval = all->eval};
    uint64_t total = 0;
    for (uint32_t i = 0; i < all->set_count; i++) total += collection_count(all->sets[i]);
    task_expect(all->eval, 2 * total);

    for (uint32_t i = 0; i < all->set_count; i++) {
        struct collection_walk *walk = walk_members(all->sets[i]);
        while (collection_next(walk, &member)) {
            /* A target set removes duplicates itself. */
            if (all->target != NULL || names_add(&seen, member.name)) emit(all, member.name);
        }
    }
}

static void reply_combined(struct eval *eval, void (*combine)(struct combination *all))
{
    struct combination all = open_sets(eval, 1, eval->count - 1);
    all.reply = task_buf(eval);
    combine(&all);
    resp_put_set(eval->out, all.count, eval->protocol);
    task_append(eval, eval->out, buf_slice(all.reply));
}

static void store_combined(struct eval *eval, void (*combine)(struct combination *all),
                           enum metadata_event event)
{
    struct combination all = open_sets(eval, 2, eval->count - 2);
    all.target = collection_create_result(eval, eval->args[1], KEY_SET);
    collection_event(all.target, event);
    combine(&all);
    resp_put_int(eval->out, (int64_t)all.count);
}

CMD_VARIANT(cmd_sinter, reply_combined, set_intersection);
CMD_VARIANT(cmd_sinterstore, store_combined, set_intersection, EVENT_SINTERSTORE);
CMD_VARIANT(cmd_sunion, reply_combined, set_union);
CMD_VARIANT(cmd_sunionstore, store_combined, set_union, EVENT_SUNIONSTORE);
CMD_VARIANT(cmd_sdiff, reply_combined, set_difference);
CMD_VARIANT(cmd_sdiffstore, store_combined, set_difference, EVENT_SDIFFSTORE);

void cmd_sintercard(struct eval *eval)
{
    uint64_t limit = 0;
    const uint64_t count = cmd_elements_count(eval, 1, 1, "ERR numkeys should be greater than 0");
    if (count > eval->count - 2) {
        task_fail(eval, "ERR Number of keys can't be greater than number of args");
    }
    for (uint32_t at = 2 + (uint32_t)count; at < eval->count; at += 2) {
        if (!slice_equal_fold(eval->args[at], "limit") || at + 1 == eval->count) {
            task_fail(eval, "ERR syntax error");
        }
        limit = cmd_elements_count(eval, at + 1, 0, "ERR LIMIT can't be negative");
    }
    struct combination all = open_sets(eval, 2, (uint32_t)count);
    all.limit = limit;
    set_intersection(&all);
    resp_put_int(eval->out, (int64_t)all.count);
}
