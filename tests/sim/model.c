#include "tests/sim/model.h"

#include <stdlib.h>

#include "storage/base/hash.h"
#include "tests/sim/model_inner.h"

int32_t model_name(const struct model_command *command, int32_t at)
{
    return (command->name + at) % command->name_count;
}

int32_t model_value(const struct model_command *command, int32_t at)
{
    return (command->value + at / 2 * 7) % command->name_count;
}

/* ---- keys ----------------------------------------------------------------------------------------------- */

static void key_exists(const struct model_call *call)
{
    say(call, count_of(call->key) > 0);
}

static void key_delete(const struct model_call *call)
{
    key_exists(call);
    clear(call->key);
}

static void key_expire(const struct model_call *call)
{
    key_exists(call);
    call->key->timer = call->command->timer;
}

static void key_persist(const struct model_call *call)
{
    say(call, call->key->timer != 0);
    call->key->timer = 0;
}

static void key_rename(const struct model_call *call)
{
    if (!exists(call, MODEL_ERROR)) return;
    assign(call->other, call->key);
    clear(call->key);
    say(call, MODEL_OK);
}

static void key_copy(const struct model_call *call)
{
    key_exists(call);
    if (count_of(call->key) > 0) assign(call->other, call->key);
}

static void key_copy_abroad(const struct model_call *call)
{
    key_exists(call);
    if (count_of(call->key) > 0) assign(call->abroad, call->key);
}

static void key_move(const struct model_call *call)
{
    if (count_of(call->abroad) > 0) {
        say(call, 0);
        return;
    }
    key_copy_abroad(call);
    clear(call->key);
}

static void flushdb(const struct model_call *call)
{
    clear(call->key);
    clear(call->other);
    say(call, MODEL_OK);
}

static void flushall(const struct model_call *call)
{
    for (uint32_t i = 0; i < MODEL_KEYS; i++) clear(&call->model->keys[i]);
}

static void swapdb(const struct model_call *call)
{
    struct model_key *keys = call->model->keys;
    for (uint32_t i = 0; i < MODEL_DATABASE_BIT; i++) {
        const struct model_key first = keys[i];
        keys[i] = keys[i + MODEL_DATABASE_BIT];
        keys[i + MODEL_DATABASE_BIT] = first;
    }
    say(call, MODEL_OK);
}

static bool fires(const struct model_call *call, int32_t timer)
{
    return call->command->verb == &model_fire_all ? timer > 0 : timer == call->command->timer;
}

static void expire(const struct model_call *call, struct model_key *key)
{
    if (fires(call, key->timer)) clear(key);
    for (int32_t at = count_of(key); at-- > 0;) {
        if (fires(call, item_at(key, at)->timer)) (void)remove_at(key, at);
    }
}

static void fire(const struct model_call *call)
{
    for (uint32_t i = 0; i < MODEL_KEYS; i++) expire(call, &call->model->keys[i]);
}

static void fire_for_key(const struct model_call *call)
{
    expire(call, call->key);
}

/* ---- what several types do alike ------------------------------------------------------------------------ */

static void length(const struct model_call *call)
{
    say(call, count_of(call->key));
}

static void all_names(const struct model_call *call)
{
    for (int32_t at = 0; at < count_of(call->key); at++) say(call, item_at(call->key, at)->name);
}

static void all_pairs(const struct model_call *call)
{
    for (int32_t at = 0; at < count_of(call->key); at++) say_pair(call, item_at(call->key, at));
}

static void get_values(const struct model_call *call)
{
    for (int32_t i = 0; i < call->command->count; i++) {
        const struct item *item = find(call->key, model_name(call->command, i));
        say(call, item != NULL ? item->value : MODEL_NIL);
    }
}

static void put_pairs(const struct model_call *call)
{
    int32_t added = 0;
    for (int32_t i = 0; i < call->command->count; i++) {
        added += put(call->key, model_name(call->command, i), model_value(call->command, i));
    }
    say(call, added);
}

static void remove_names(const struct model_call *call)
{
    int32_t removed = 0;
    for (int32_t i = 0; i < call->command->count; i++) {
        removed += drop(call->key, model_name(call->command, i));
    }
    say(call, removed);
}

static void store_union(const struct model_call *call)
{
    for (int32_t at = 0; at < count_of(call->other); at++) {
        const struct item *item = item_at(call->other, at);
        const struct item *own = find(call->key, item->name);
        if (own == NULL || own->value < item->value) (void)put(call->key, item->name, item->value);
    }
    call->key->timer = 0;
    length(call);
}

static void store_difference(const struct model_call *call)
{
    for (int32_t at = count_of(call->other); at-- > 0;) {
        (void)drop(call->key, item_at(call->other, at)->name);
    }
    call->key->timer = 0;
    length(call);
}

/* ---- hashes and sets ------------------------------------------------------------------------------------ */

static void hsetnx(const struct model_call *call)
{
    const bool is_new = find(call->key, call->command->name) == NULL;
    say(call, is_new && put(call->key, call->command->name, call->command->value));
}

static void hpexpire(const struct model_call *call)
{
    for (int32_t i = 0; i < call->command->count; i++) {
        struct item *item = find(call->key, model_name(call->command, i));
        if (item != NULL) item->timer = call->command->timer;
        say(call, item != NULL ? 1 : -2);
    }
}

static void hpersist(const struct model_call *call)
{
    for (int32_t i = 0; i < call->command->count; i++) {
        struct item *item = find(call->key, model_name(call->command, i));
        if (item == NULL) {
            say(call, -2);
            continue;
        }
        say(call, item->timer != 0 ? 1 : -1);
        item->timer = 0;
    }
}

static void sadd(const struct model_call *call)
{
    int32_t added = 0;
    for (int32_t i = 0; i < call->command->count; i++) {
        added += put(call->key, model_name(call->command, i), 0);
    }
    say(call, added);
}

static void smismember(const struct model_call *call)
{
    for (int32_t i = 0; i < call->command->count; i++) {
        say(call, find(call->key, model_name(call->command, i)) != NULL);
    }
}

static void smove(const struct model_call *call)
{
    const bool is_there = drop(call->key, call->command->name);
    if (is_there) (void)put(call->other, call->command->name, 0);
    say(call, is_there);
}

static void sinter(const struct model_call *call)
{
    for (int32_t at = 0; at < count_of(call->key); at++) {
        const int32_t name = item_at(call->key, at)->name;
        if (find(call->other, name) != NULL) say(call, name);
    }
}

/* ---- lists ---------------------------------------------------------------------------------------------- */

static void lpush(const struct model_call *call)
{
    for (int32_t i = 0; i < call->command->count; i++) {
        insert_at(call->key, 0, (struct item){.name = model_name(call->command, i)});
    }
    length(call);
}

static void rpush(const struct model_call *call)
{
    for (int32_t i = 0; i < call->command->count; i++) {
        insert_at(call->key, count_of(call->key),
                  (struct item){.name = model_name(call->command, i)});
    }
    length(call);
}

static void lpop(const struct model_call *call)
{
    if (!exists(call, MODEL_NIL)) return;
    for (int32_t i = 0; i < call->command->count && count_of(call->key) > 0; i++) {
        say(call, remove_at(call->key, 0));
    }
}

static void rpop(const struct model_call *call)
{
    if (exists(call, MODEL_NIL)) say(call, remove_at(call->key, count_of(call->key) - 1));
}

static void move_last(const struct model_call *call, struct model_key *to)
{
    if (!exists(call, MODEL_NIL)) return;
    const struct item item = {.name = remove_at(call->key, count_of(call->key) - 1)};
    insert_at(to, 0, item);
    say(call, item.name);
}

static void lmove(const struct model_call *call)
{
    move_last(call, call->other);
}

static void rotate(const struct model_call *call)
{
    move_last(call, call->key);
}

static void lrange(const struct model_call *call)
{
    const struct ranks ranks = ranks_of(call);
    for (int32_t at = ranks.first; at < ranks.end; at++) {
        say(call, item_at(call->key, at)->name);
    }
}

static void lset(const struct model_call *call)
{
    const int32_t at = rank_of(call, call->command->from);
    const bool is_there = at >= 0 && at < count_of(call->key);
    if (is_there) item_at(call->key, at)->name = call->command->name;
    say(call, is_there ? MODEL_OK : MODEL_ERROR);
}

static void linsert(const struct model_call *call)
{
    if (!exists(call, 0)) return;
    for (int32_t at = 0; at < count_of(call->key); at++) {
        if (item_at(call->key, at)->name != call->command->name) continue;
        insert_at(call->key, at + 1, (struct item){.name = call->command->value});
        length(call);
        return;
    }
    say(call, -1);
}

static void lrem(const struct model_call *call)
{
    const int32_t before = count_of(call->key);
    for (int32_t at = before; at-- > 0;) {
        if (item_at(call->key, at)->name == call->command->name) (void)remove_at(call->key, at);
    }
    say(call, before - count_of(call->key));
}

static void ltrim(const struct model_call *call)
{
    const struct ranks ranks = ranks_of(call);
    for (int32_t at = ranks.first; at < ranks.end; at++) {
        *item_at(call->key, at - ranks.first) = *item_at(call->key, at);
    }
    call->key->items.size = (uint64_t)(ranks.end - ranks.first) * sizeof(struct item);
    say(call, MODEL_OK);
}

/* ---- sorted sets ---------------------------------------------------------------------------------------- */

static int by_score(const void *a, const void *b)
{
    const struct item *left = a;
    const struct item *right = b;
    return left->value != right->value ? left->value - right->value : left->name - right->name;
}

static void each_ranked(const struct model_call *call, struct ranks ranks,
                        void (*visit)(const struct model_call *call, const struct item *item))
{
    if (count_of(call->key) == 0) return;
    struct model_key sorted = {0};
    assign(&sorted, call->key);
    qsort(sorted.items.data, (size_t)count_of(&sorted), sizeof(struct item), by_score);
    for (int32_t at = ranks.first; at < ranks.end && at < count_of(&sorted); at++) {
        visit(call, item_at(&sorted, at));
    }
    buf_close(&sorted.items);
}

static int32_t count_before(const struct model_key *key, struct item item)
{
    int32_t count = 0;
    for (int32_t at = 0; at < count_of(key); at++) count += by_score(item_at(key, at), &item) < 0;
    return count;
}

static void drop_item(const struct model_call *call, const struct item *item)
{
    (void)drop(call->key, item->name);
}

static void store_item(const struct model_call *call, const struct item *item)
{
    (void)put(call->other, item->name, item->value);
}

static void zrange_all(const struct model_call *call)
{
    each_ranked(call, (struct ranks){0, INT32_MAX}, say_pair);
}

static void zrange(const struct model_call *call)
{
    each_ranked(call, ranks_of(call), say_pair);
}

static void zrangebyscore(const struct model_call *call)
{
    const int32_t first = 1 +
                          count_before(call->key, (struct item){.value = call->command->value + 1});
    each_ranked(call, (struct ranks){first, first + call->command->count}, say_pair);
}

static void zrank(const struct model_call *call)
{
    const struct item *item = find(call->key, call->command->name);
    say(call, item != NULL ? count_before(call->key, *item) : MODEL_NIL);
}

static void zincrby(const struct model_call *call)
{
    const struct item *item = find(call->key, call->command->name);
    const int32_t score = (item != NULL ? item->value : 0) + call->command->from;
    (void)put(call->key, call->command->name, score);
    say(call, score);
}

static void zpopmin(const struct model_call *call)
{
    const struct ranks ranks = {0, call->command->count};
    each_ranked(call, ranks, say_pair);
    each_ranked(call, ranks, drop_item);
}

static void zremrangebyrank(const struct model_call *call)
{
    const struct ranks ranks = ranks_of(call);
    each_ranked(call, ranks, drop_item);
    say(call, ranks.end - ranks.first);
}

static void zrangestore(const struct model_call *call)
{
    clear(call->other);
    each_ranked(call, ranks_of(call), store_item);
    say(call, count_of(call->other));
}

/* ---- verbs. The first of each type reads all, the second adds ------------------------------------------- */

const struct model_verb model_fire = {"(a timer fires)", fire, 0, WRITES};
const struct model_verb model_fire_for_key = {"(a timer fires for $k)", fire_for_key, 0, WRITES};
const struct model_verb model_fire_all = {"(all timers fire)", fire, 0, WRITES};
const struct model_verb model_flushall = {"FLUSHALL", flushall, 0, WRITES};
const struct model_verb model_flushdb = {"FLUSHDB", flushdb, 0, WRITES};
const struct model_verb model_swapdb = {"SWAPDB $D $d", swapdb, 0, WRITES};

static const struct model_verb key_verbs[] = {
    {"EXISTS $k", key_exists, 1, READS},
    {"DEL $k", key_delete, 1, WRITES},
    {"PEXPIRE $k $m", key_expire, 3, WRITES},
    {"PERSIST $k", key_persist, 2, WRITES},
    {"RENAME $k $o", key_rename, 2, WRITES},
    {"COPY $k $o REPLACE", key_copy, 2, WRITES},
    {"COPY $k $k DB $d REPLACE", key_copy_abroad, 1, WRITES},
    {"MOVE $k $d", key_move, 1, WRITES},
    {0},
};

static const struct model_verb hash_verbs[] = {
    {"HGETALL $k", all_pairs, 5, READS_ROWS(2)},
    {"HSET $k $V", put_pairs, 6, WRITES},
    {"HLEN $k", length, 2, READS},
    {"HMGET $k $N", get_values, 2, READS},
    {"HSETNX $k $n $v", hsetnx, 1, WRITES},
    {"HDEL $k $N", remove_names, 3, WRITES},
    {"HPEXPIRE $k $m FIELDS $c $N", hpexpire, 3, WRITES},
    {"HPERSIST $k FIELDS $c $N", hpersist, 2, WRITES},
    {0},
};

static const struct model_verb set_verbs[] = {
    {"SMEMBERS $k", all_names, 5, READS_ROWS(1)},
    {"SADD $k $N", sadd, 6, WRITES},
    {"SCARD $k", length, 1, READS},
    {"SMISMEMBER $k $N", smismember, 2, READS},
    {"SINTER $k $o", sinter, 1, READS_ROWS(1)},
    {"SREM $k $N", remove_names, 3, WRITES},
    {"SMOVE $k $o $n", smove, 3, WRITES},
    {"SUNIONSTORE $k $k $o", store_union, 1, WRITES},
    {"SDIFFSTORE $k $k $o", store_difference, 1, WRITES},
    {0},
};

static const struct model_verb list_verbs[] = {
    {"LRANGE $k 0 -1", all_names, 7, READS},
    {"RPUSH $k $N", rpush, 4, WRITES},
    {"LLEN $k", length, 1, READS},
    {"LRANGE $k $f $t", lrange, 2, READS},
    {"LPUSH $k $N", lpush, 3, WRITES},
    {"LPOP $k $c", lpop, 2, WRITES},
    {"RPOP $k", rpop, 2, WRITES},
    {"BLMOVE $k $o RIGHT LEFT 0.05", lmove, 2, WRITES},
    {"RPOPLPUSH $k $k", rotate, 1, WRITES},
    {"LSET $k $f $n", lset, 2, WRITES},
    {"LINSERT $k AFTER $n $v", linsert, 4, WRITES},
    {"LREM $k 0 $n", lrem, 2, WRITES},
    {"LTRIM $k $f $t", ltrim, 1, WRITES},
    {0},
};

static const struct model_verb zset_verbs[] = {
    {"ZRANGE $k 0 -1 WITHSCORES", zrange_all, 6, READS},
    {"ZADD $k $S", put_pairs, 8, WRITES},
    {"ZCARD $k", length, 1, READS},
    {"ZMSCORE $k $N", get_values, 1, READS},
    {"ZRANK $k $n", zrank, 2, READS},
    {"ZRANGE $k $f $t WITHSCORES", zrange, 2, READS},
    {"ZRANGEBYSCORE $k ($s +inf WITHSCORES LIMIT 1 $c", zrangebyscore, 2, READS},
    {"ZINCRBY $k $f $n", zincrby, 2, WRITES},
    {"ZREM $k $N", remove_names, 2, WRITES},
    {"ZPOPMIN $k $c", zpopmin, 2, WRITES},
    {"ZREMRANGEBYRANK $k $f $t", zremrangebyrank, 1, WRITES},
    {"ZRANGESTORE $o $k $f $t", zrangestore, 1, WRITES},
    {"ZUNIONSTORE $k 2 $k $o AGGREGATE MAX", store_union, 1, WRITES},
    {"ZDIFFSTORE $k 2 $k $o", store_difference, 1, WRITES},
    {0},
};

static const struct model_verb *const verbs_of[KEY_TYPES] = {[KEY_LIST] = list_verbs,
                                                             [KEY_SET] = set_verbs,
                                                             [KEY_ZSET] = zset_verbs,
                                                             [KEY_HASH] = hash_verbs,
                                                             [KEY_STREAM] = model_stream_verbs};

const struct model_verb *model_verb_any(enum key_type type, struct prng *prng)
{
    const struct model_verb *verb = prng_below(prng, 6) == 0 ? key_verbs : verbs_of[type];
    uint64_t sum = 0;
    for (uint32_t i = 0; verb[i].form != NULL; i++) sum += verb[i].weight;
    for (uint64_t choice = prng_below(prng, sum); choice >= verb->weight; verb++) {
        choice -= verb->weight;
    }
    return verb;
}

const struct model_verb *model_verb_read_all(enum key_type type)
{
    return &verbs_of[type][0];
}

const struct model_verb *model_verb_add(enum key_type type)
{
    return &verbs_of[type][1];
}

/* ---- the whole ------------------------------------------------------------------------------------------ */

uint64_t model_digest(const struct model_verb *verb, struct slice numbers)
{
    const uint64_t row_size = verb->row_size > 0 ? verb->row_size * sizeof(int32_t) : numbers.size;
    uint64_t digest = numbers.size;
    for (uint64_t at = 0; row_size > 0 && at + row_size <= numbers.size; at += row_size) {
        digest += hash64(numbers.data + at, row_size);
    }
    return digest;
}

uint64_t model_run(struct model *model, const struct model_command *command)
{
    const struct model_call call = {.model = model,
                                    .command = command,
                                    .key = &model->keys[command->key],
                                    .other = &model->keys[command->key ^ MODEL_NAME_BIT],
                                    .abroad = &model->keys[command->key ^ MODEL_DATABASE_BIT]};
    model->reply.size = 0;
    command->verb->run(&call);
    for (uint32_t i = 0; i < MODEL_KEYS; i++) {
        if (count_of(&model->keys[i]) == 0) clear(&model->keys[i]);
    }
    return model_digest(command->verb, buf_slice(&model->reply));
}

void model_save(const struct model *model, struct buf *out)
{
    for (uint32_t i = 0; i < MODEL_KEYS; i++) {
        buf_sized(out, buf_slice(&model->keys[i].items));
        buf_u32(out, (uint32_t)model->keys[i].timer);
    }
}

void model_load(struct model *model, struct slice saved)
{
    struct reader reader = reader_of(saved);
    for (uint32_t i = 0; i < MODEL_KEYS; i++) {
        const struct slice items = reader_sized(&reader);
        clear(&model->keys[i]);
        buf_append(&model->keys[i].items, items.data, items.size);
        model->keys[i].timer = (int32_t)reader_u32(&reader);
    }
}

void model_close(struct model *model)
{
    for (uint32_t i = 0; i < MODEL_KEYS; i++) buf_close(&model->keys[i].items);
    buf_close(&model->reply);
}
