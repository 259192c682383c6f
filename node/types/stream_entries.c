#include "node/types/stream_entries.h"

#include "node/engine/cluster_version.h"
#include "raft/wire.h"

#define KEY_SIZE (1u + STREAM_ID_SIZE)

static const uint8_t notes_key = ELEMENT_NOTES;

static struct entries entries_of(struct eval *eval, struct collection *collection)
{
    return (struct entries){
        .eval = eval, .collection = collection, .metadata = collection_raw_metadata(collection)};
}

struct entries stream_entries_open(struct eval *eval, struct slice key)
{
    return entries_of(eval, collection_open(eval, key, KEY_STREAM));
}

struct entries stream_entries_create(struct eval *eval, struct slice key, uint64_t expiry_ms)
{
    return entries_of(eval, collection_create(eval, key, KEY_STREAM, expiry_ms));
}

void stream_entries_change(const struct entries *stream, enum metadata_event event)
{
    collection_event(stream->collection, event);
    collection_change(stream->collection);
    if (!stream_entries_exist(stream)) collection_raw_begin(stream->collection);
}

bool stream_entries_may_extend(struct eval *eval)
{
    return cluster_version_use(eval->shard, WIRE_LEVEL_CHUNKS);
}

void stream_entries_require_extensions(struct eval *eval)
{
    if (!eval_requires_level(
            eval, WIRE_LEVEL_CHUNKS,
            "ERR released stream entries (XNACK) and idempotent producers (IDMP) "
            "require that all members run release 0.5 or newer: " CLUSTER_VERSION_ADVICE))
        task_abort(eval);
}

/* Also writes a trailing zero byte: including it gives the key's immediate successor. */
static struct slice key_of(uint8_t key[KEY_SIZE + 1], struct stream_id id)
{
    key[0] = ELEMENT_ENTRY;
    stream_id_put(key + 1, id);
    key[KEY_SIZE] = 0;
    return slice_of(key, KEY_SIZE);
}

/* ---- reading --------------------------------------------------------------------------------------------- */

bool stream_entries_get(const struct entries *stream, struct stream_id id, struct slice *value)
{
    uint8_t key[KEY_SIZE + 1];
    return collection_raw_get(stream->collection, key_of(key, id), value);
}

struct collection_raw_walk *stream_entries_walk(const struct entries *stream, struct stream_id low,
                                                struct stream_id high, uint64_t limit,
                                                uint32_t flags, uint64_t *count)
{
    uint8_t from[KEY_SIZE + 1];
    uint8_t to[KEY_SIZE + 1];
    const struct collection_span span = {key_of(from, low),
                                         slice_of(key_of(to, high).data, KEY_SIZE + 1)};
    /* the common case when polling */
    if (stream_id_compare(low, stream->metadata->last) > 0) limit = 0;
    return collection_raw_walk(stream->collection, span, limit, flags, count);
}

/* All keys in the entry section have KEY_SIZE bytes. */
bool stream_entries_next(struct collection_raw_walk *walk, struct stream_entries_entry *entry)
{
    struct collection_pair pair;
    if (!collection_raw_next(walk, &pair) || pair.key.size != KEY_SIZE) return false;
    *entry = (struct stream_entries_entry){.id = stream_id_at(pair.key.data + 1),
                                           .value = pair.value};
    return true;
}

struct stream_id stream_entries_edge(const struct entries *stream, uint32_t flags)
{
    struct stream_entries_entry entry = {0};
    (void)stream_entries_next(stream_entries_walk(stream, (struct stream_id){0}, STREAM_ID_MAX, 1,
                                                  flags | WALK_NAMES, NULL),
                              &entry); /* The id stays 0-0 if the stream is empty. */
    return entry.id;
}

uint64_t stream_entries_count_before(const struct entries *stream, struct stream_id id)
{
    uint8_t key[KEY_SIZE + 1];
    const struct slice end = key_of(key, id);
    return collection_raw_count(stream->collection,
                                (struct collection_span){slice_of(key, 1), end});
}

static bool read_notes(const struct entries *stream, struct stream_notes *notes)
{
    *notes = (struct stream_notes){0};
    return collection_raw_read(stream->collection, slice_of(&notes_key, 1), notes, sizeof *notes);
}

struct stream_id stream_entries_deleted(const struct entries *stream)
{
    struct stream_notes notes = {0};
    if ((stream->metadata->flags & METADATA_HOLES) != 0 && !read_notes(stream, &notes))
        collection_raw_fail(stream->collection);
    return notes.deleted;
}

/* ---- changing -------------------------------------------------------------------------------------------- */

void stream_entries_append(const struct entries *stream, const struct stream_entries_entry *entry)
{
    uint8_t key[KEY_SIZE + 1];
    collection_raw_put(stream->collection, key_of(key, entry->id), entry->value, true);
    stream->metadata->count++;
}

void stream_entries_remove(const struct entries *stream, struct stream_id id)
{
    uint8_t key[KEY_SIZE + 1];
    collection_raw_delete(stream->collection, key_of(key, id));
    stream->metadata->count--;
}

static void write_notes(const struct entries *stream, const struct stream_notes *notes, bool is_new)
{
    collection_raw_put(stream->collection, slice_of(&notes_key, 1), slice_of(notes, sizeof *notes),
                       is_new);
}

void stream_entries_note_deleted(const struct entries *stream, struct stream_id id)
{
    struct stream_notes notes;
    const bool is_new = !read_notes(stream, &notes);
    notes.deleted = id;
    write_notes(stream, &notes, is_new);
    stream->metadata->flags |= METADATA_HOLES;
}

uint64_t stream_entries_new_number(const struct entries *stream)
{
    struct stream_notes notes;
    const bool is_new = !read_notes(stream, &notes);
    notes.number_count++;
    write_notes(stream, &notes, is_new);
    return notes.number_count;
}
