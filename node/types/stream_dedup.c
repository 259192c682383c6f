#include "node/types/stream_dedup.h"

#include "storage/base/hash.h"
#include "storage/base/limits.h"
#include "storage/base/sha1.h"

#define TAGGED_SIZE 9u /* The section byte and a tag. */
#define ID_OFFSET (TAGGED_SIZE + 8u)
#define DIGEST_OFFSET (ID_OFFSET + STREAM_ID_SIZE)
#define QUEUE_KEY_SIZE (TAGGED_SIZE + STREAM_QUEUE_SUFFIX_SIZE)
#define SWEEP_COUNT 4u /* Records that are checked for expiry for each new one. */

/* A buffer for a key. */
struct key {
    uint8_t bytes[QUEUE_KEY_SIZE];
};

/* ---- keys ------------------------------------------------------------------------------------------------ */

static struct slice tagged_key(struct key *key, uint64_t tag)
{
    key->bytes[0] = ELEMENT_NOTES;
    put_u64(key->bytes + 1, __builtin_bswap64(tag));
    return slice_of(key->bytes, TAGGED_SIZE);
}

static struct slice record_key(struct key *key, const uint8_t *digest)
{
    memcpy(key->bytes + tagged_key(key, STREAM_TAG_RECORD).size, digest, STREAM_DIGEST_SIZE);
    return slice_of(key->bytes, TAGGED_SIZE + STREAM_DIGEST_SIZE);
}

static struct slice queue_bound(struct key *key, uint64_t producer, struct stream_id id)
{
    put_u64(key->bytes + tagged_key(key, STREAM_TAG_QUEUE).size, __builtin_bswap64(producer));
    stream_id_put(key->bytes + ID_OFFSET, id);
    return slice_of(key->bytes, DIGEST_OFFSET);
}

static struct slice queue_key(struct key *key, const struct stream_dedup_name *name,
                              struct stream_id id)
{
    memcpy(key->bytes + queue_bound(key, name->producer, id).size, name->digest,
           STREAM_DIGEST_SIZE);
    return slice_of(key->bytes, QUEUE_KEY_SIZE);
}

/* The records of @producer from @low on. */
static struct collection_span queue_of(struct key keys[2], uint64_t producer, struct stream_id low)
{
    return (struct collection_span){queue_bound(&keys[0], producer, low),
                                    queue_bound(&keys[1], producer + 1, (struct stream_id){0})};
}

/* Iterates over the QUEUE keys of @producer and all later ones. */
static struct collection_raw_walk *walk_from(const struct stream_dedup *dedup, uint64_t producer,
                                             uint64_t limit)
{
    struct key keys[2];
    const struct collection_span span = {queue_bound(&keys[0], producer, (struct stream_id){0}),
                                         tagged_key(&keys[1], STREAM_TAG_QUEUE + 1)};
    return collection_raw_walk(dedup->stream->collection, span, limit, WALK_NAMES, NULL);
}

static bool next_pair(const struct stream_dedup *dedup, struct collection_raw_walk *walk,
                      struct collection_pair *pair)
{
    if (!collection_raw_next(walk, pair)) return false;
    if (pair->key.size != QUEUE_KEY_SIZE) collection_raw_fail(dedup->stream->collection);
    return true;
}

/* ---- names ----------------------------------------------------------------------------------------------- */

static void digest_of(struct slice bytes, uint8_t digest[STREAM_DIGEST_SIZE])
{
    char text[SHA1_TEXT_SIZE + 1];
    struct sha1 sha1;
    sha1_init(&sha1);
    sha1_end(&sha1, bytes, text);
    for (uint64_t i = 0; i < STREAM_DIGEST_SIZE / 4; i++)
        put_u32(digest + 4 * i, __builtin_bswap32(sha1.state[i]));
}

struct stream_dedup_name stream_dedup_name(struct eval *eval, struct slice producer,
                                           struct slice idempotent_id)
{
    if (producer.size > ELEMENT_NAME_SIZE_MAX || idempotent_id.size > ELEMENT_NAME_SIZE_MAX)
        task_fail(eval, "TOOBIG a producer ID or an idempotent ID must not exceed 65500 bytes");
    /* The capacity covers the worst case, so the buffer never grows. */
    const uint64_t size = producer.size + idempotent_id.size + 2ull * STREAM_NUMBER_SIZE_MAX;
    task_work(eval, 2 + size / SHA1_BLOCK_SIZE);
    struct buf value = {.data = task_alloc(eval, size), .capacity = size};
    stream_put_string(&value, producer);
    stream_put_string(&value, idempotent_id);

    struct stream_dedup_name name = {.value = buf_slice(&value)};
    digest_of(producer, name.digest);
    name.producer = element_number(name.digest) >> 1; /* It always has a successor. */
    digest_of(name.value, name.digest);
    return name;
}

static uint64_t rotated(uint64_t number)
{
    return number << 1 | number >> 63;
}

/* The result equals that of Redis 8.8, so that records stay valid after an import or export. */
struct slice stream_dedup_content_id(struct eval *eval, const struct slice *strings, uint32_t count)
{
    struct buf *pair = task_buf(eval);
    struct hash128 sum = {0};
    struct hash128 parity = {0};
    for (uint32_t i = 0; i < count; i += 2) {
        pair->size = 0;
        task_append(eval, pair, strings[i]);
        buf_u64(pair, strings[i].size);
        task_append(eval, pair, strings[i + 1]);
        task_work(eval, 1 + pair->size / KIB);
        const struct hash128 hash = hash128(pair->data, pair->size);
        sum = (struct hash128){sum.low + hash.low, sum.high + hash.high};
        parity = (struct hash128){parity.low ^ hash.low, parity.high ^ hash.high};
    }

    pair->size = 0;
    buf_u64(pair, sum.low ^ rotated(parity.high));
    buf_u64(pair, sum.high ^ rotated(parity.low));
    return buf_slice(pair);
}

/* ---- reading --------------------------------------------------------------------------------------------- */

static void set_oldest(struct stream_dedup *dedup)
{
    dedup->oldest = stream_notes_oldest_live(dedup->settings.duration_s,
                                             eval_now(dedup->stream->eval).wall_ms);
}

static bool is_live(const struct stream_dedup *dedup, struct stream_id id)
{
    return stream_id_compare(id, dedup->oldest) >= 0;
}

struct stream_dedup stream_dedup_open(const struct entries *stream)
{
    struct key key;
    struct stream_dedup dedup = {.stream = stream, .settings = STREAM_SETTINGS_DEFAULT};
    (void)collection_raw_read(stream->collection, tagged_key(&key, STREAM_TAG_SETTINGS),
                              &dedup.settings, sizeof dedup.settings); /* Or the defaults. */
    dedup.exists = collection_raw_read(stream->collection, tagged_key(&key, STREAM_TAG_COUNTERS),
                                       &dedup.counters, sizeof dedup.counters) ||
                   !stream_notes_same_settings(dedup.settings, STREAM_SETTINGS_DEFAULT);
    /* Reading the clock makes a read more expensive. */
    if (dedup.exists || (stream->eval->command->flags & CMD_WRITE) != 0) set_oldest(&dedup);
    return dedup;
}

/* Also finds an expired record. */
static bool find_stored(const struct stream_dedup *dedup, const struct stream_dedup_name *name,
                        struct stream_id *id)
{
    struct key key;
    return collection_raw_read(dedup->stream->collection, record_key(&key, name->digest), id,
                               sizeof *id);
}

bool stream_dedup_find(const struct stream_dedup *dedup, const struct stream_dedup_name *name,
                       struct stream_id *id)
{
    return find_stored(dedup, name, id) && is_live(dedup, *id);
}

/* ---- changing -------------------------------------------------------------------------------------------- */

static void put(const struct stream_dedup *dedup, struct slice key, struct slice value)
{
    stream_entries_require_extensions(dedup->stream->eval);
    collection_raw_put(dedup->stream->collection, key, value, false);
}

static void put_record(const struct stream_dedup *dedup, const struct stream_dedup_name *name,
                       struct stream_id id)
{
    struct key key;
    put(dedup, record_key(&key, name->digest), slice_of(&id, sizeof id));
    put(dedup, queue_key(&key, name, id), name->value);
}

/* @queued is the QUEUE key. A walk may return one that this task has already deleted. */
static void delete_record(const struct stream_dedup *dedup, struct slice queued)
{
    struct key key;
    struct collection *collection = dedup->stream->collection;
    const struct slice keys[] = {record_key(&key, queued.data + DIGEST_OFFSET), queued};
    for (uint32_t i = 0; i < 2; i++) {
        if (collection_raw_get(collection, keys[i], NULL))
            collection_raw_delete(collection, keys[i]);
    }
}

/* Deletes the oldest records of @producer until one more fits. Expired records are older than all live ones. */
static void make_room(const struct stream_dedup *dedup, uint64_t producer)
{
    struct key keys[2];
    const uint64_t count = collection_raw_count(dedup->stream->collection,
                                                queue_of(keys, producer, (struct stream_id){0}));
    if (count < dedup->settings.record_max) return;
    struct collection_raw_walk *walk = walk_from(dedup, producer,
                                                 count + 1 - dedup->settings.record_max);
    for (struct collection_pair pair; next_pair(dedup, walk, &pair);)
        delete_record(dedup, pair.key);
}

/* Visits the producers in turn, so that the records of those that have left are deleted too. */
static void sweep(struct stream_dedup *dedup)
{
    uint64_t *next = &dedup->counters.next_producer;
    struct collection_raw_walk *walk = walk_from(dedup, *next, SWEEP_COUNT);
    *next = 0;
    for (struct collection_pair pair; next_pair(dedup, walk, &pair);) {
        const bool is_kept = is_live(dedup, stream_id_at(pair.key.data + ID_OFFSET));
        *next = element_number(pair.key.data + TAGGED_SIZE) + is_kept;
        if (!is_kept) delete_record(dedup, pair.key);
    }
}

void stream_dedup_add(struct stream_dedup *dedup, const struct stream_dedup_name *name,
                      struct stream_id id)
{
    struct key key;
    struct stream_id expired;
    make_room(dedup, name->producer);
    sweep(dedup);
    if (find_stored(dedup, name, &expired)) delete_record(dedup, queue_key(&key, name, expired));

    put_record(dedup, name, id);
    dedup->counters.added_count++;
    stream_dedup_put_counters(dedup);
}

void stream_dedup_load(const struct stream_dedup *dedup, const struct stream_dedup_name *name,
                       struct stream_id id)
{
    struct stream_id other;
    if (is_live(dedup, id) && !find_stored(dedup, name, &other)) put_record(dedup, name, id);
}

void stream_dedup_put_counters(const struct stream_dedup *dedup)
{
    struct key key;
    put(dedup, tagged_key(&key, STREAM_TAG_COUNTERS),
        slice_of(&dedup->counters, sizeof dedup->counters));
}

void stream_dedup_configure(struct stream_dedup *dedup, struct stream_settings settings)
{
    struct key key;
    if (stream_notes_same_settings(settings, dedup->settings)) return;
    struct collection_raw_walk *walk = walk_from(dedup, 0, UINT64_MAX);
    for (struct collection_pair pair; next_pair(dedup, walk, &pair);)
        delete_record(dedup, pair.key);

    settings.generation = dedup->settings.generation + 1;
    dedup->settings = settings;
    set_oldest(dedup);
    put(dedup, tagged_key(&key, STREAM_TAG_SETTINGS), slice_of(&settings, sizeof settings));
}

/* ---- listing --------------------------------------------------------------------------------------------- */

bool stream_dedup_next_producer(const struct stream_dedup *dedup,
                                struct stream_dedup_producer *producer)
{
    struct key keys[2];
    struct collection_pair pair;
    for (uint64_t next = producer->number + (producer->record_count > 0);
         next_pair(dedup, walk_from(dedup, next, 1), &pair); next = producer->number + 1) {
        producer->number = element_number(pair.key.data + TAGGED_SIZE);
        producer->record_count = collection_raw_count(
            dedup->stream->collection, queue_of(keys, producer->number, dedup->oldest));
        if (producer->record_count > 0) return true;
    }
    return false;
}

uint64_t stream_dedup_count(const struct stream_dedup *dedup, uint64_t *record_count)
{
    uint64_t count = 0;
    *record_count = 0;
    for (struct stream_dedup_producer at = {0}; stream_dedup_next_producer(dedup, &at); count++)
        *record_count += at.record_count;
    return count;
}

struct collection_raw_walk *stream_dedup_walk(const struct stream_dedup *dedup, uint64_t producer)
{
    struct key keys[2];
    return collection_raw_walk(dedup->stream->collection, queue_of(keys, producer, dedup->oldest),
                               UINT64_MAX, 0, NULL);
}

bool stream_dedup_next(const struct stream_dedup *dedup, struct collection_raw_walk *walk,
                       struct stream_dedup_record *record)
{
    struct collection_pair pair;
    if (!next_pair(dedup, walk, &pair)) return false;
    record->id = stream_id_at(pair.key.data + ID_OFFSET);
    if (!stream_read_string(&pair.value, &record->producer) ||
        !stream_read_string(&pair.value, &record->idempotent_id))
        collection_raw_fail(dedup->stream->collection);
    return true;
}
