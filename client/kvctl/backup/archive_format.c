#include "client/kvctl/backup/archive_format.h"

#include <inttypes.h>
#include <lz4.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include "node/metadata/map/cut.h"
#include "storage/base/hash.h"
#include "storage/format/record.h"

#define MAGIC UINT64_C(0x564948435241564b) /* "KVARCHIV" */
#define SHARD "shard-0000"
#define FIELDS_MAX 7u
#define FIELD(name) offsetof(struct archive_object, name)
#define INDEX_MAX (UINT64_MAX >> 16) /* A revision has 48 bits for it. */
#define LZ4_RATIO_MAX 255u

STATIC_CHECK(LZ4_COMPRESSBOUND(ARCHIVE_PAYLOAD_SIZE_MAX) + MIB < OBJECT_SIZE_MAX,
             "an encrypted payload fits in an object");

/* A log object sorts by its last index, so a listing can start at the first object that contains an entry. */
static const struct layout {
    const char *word;
    uint32_t count;
    size_t fields[FIELDS_MAX];
} layouts[ARCHIVE_KIND_COUNT] = {
    [ARCHIVE_LOG] = {"log",
                     7,
                     {FIELD(index), FIELD(first_index), FIELD(wall_min_ms), FIELD(wall_ms),
                      FIELD(size), FIELD(fingerprint), FIELD(key_id)}},
    [ARCHIVE_SNAPSHOT] = {"snapshots",
                          6,
                          {FIELD(index), FIELD(previous_index), FIELD(wall_ms), FIELD(size),
                           FIELD(generation), FIELD(key_id)}},
    [ARCHIVE_PART] = {"files",
                      4,
                      {FIELD(generation), FIELD(key_id), FIELD(fingerprint), FIELD(offset)}},
    [ARCHIVE_GAP] = {"gaps", 2, {FIELD(index), FIELD(first_index)}},
    [ARCHIVE_UPLOAD] = {"uploads", 3, {FIELD(index), FIELD(generation), FIELD(key_id)}},
    [ARCHIVE_FLOOR] = {"floors", 2, {FIELD(index), FIELD(wall_ms)}},
    [ARCHIVE_HEAD] = {"head", 0, {0}},
    [ARCHIVE_CLUSTER] = {"id", 0, {0}},
    [ARCHIVE_CUTS] = {"cuts", 2, {FIELD(index), FIELD(wall_ms)}},
    [ARCHIVE_JOURNAL] = {"journal",
                         4,
                         {FIELD(index), FIELD(first_index), FIELD(writer_id), FIELD(level)}},
    [ARCHIVE_MARK] = {"marks", 2, {FIELD(index), FIELD(first_index)}},
    [ARCHIVE_KEEP] = {"keeps",
                      4,
                      {FIELD(index), FIELD(keep_ms), FIELD(previous_keep_ms), FIELD(wall_ms)}},
};

void archive_format_prefix(const struct archive_object *object, uint32_t field_count,
                           char name[OBJECT_NAME_SIZE])
{
    const struct layout *layout = &layouts[object->kind];
    if (layout->count == 0) {
        (void)snprintf(name, OBJECT_NAME_SIZE,
                       ARCHIVE_CLUSTERS_PREFIX "%016" PRIx64 "-" SHARD ".%s", object->cluster_id,
                       layout->word);
        return;
    }
    int size = snprintf(name, OBJECT_NAME_SIZE, "%016" PRIx64 "/" SHARD "/%s/", object->cluster_id,
                        layout->word);
    for (uint32_t i = 0; i < field_count && i < layout->count; i++) {
        size += snprintf(name + size, OBJECT_NAME_SIZE - (size_t)size, "%s%016" PRIx64,
                         i > 0 ? "-" : "", get_u64((const uint8_t *)object + layout->fields[i]));
    }
}

const char *archive_format_name(const struct archive_object *object, char name[OBJECT_NAME_SIZE])
{
    archive_format_prefix(object, FIELDS_MAX, name);
    return name;
}

static bool parse_as(const char *name, struct archive_object *object)
{
    const struct layout *layout = &layouts[object->kind];
    char expected[OBJECT_NAME_SIZE];
    archive_format_prefix(object, 0, expected);
    if (strncmp(name, expected, strlen(expected)) != 0) return false;
    const char *at = name + strlen(expected);
    for (uint32_t i = 0; i < layout->count; i++) {
        char *end = NULL;
        put_u64((uint8_t *)object + layout->fields[i], strtoull(at, &end, 16));
        at = *end == '-' ? end + 1 : end;
    }
    return strcmp(name, archive_format_name(object, expected)) == 0;
}

bool archive_format_parse_name(const char *name, struct archive_object *object)
{
    const size_t skip = strlen(ARCHIVE_CLUSTERS_PREFIX);
    const char *id = strncmp(name, ARCHIVE_CLUSTERS_PREFIX, skip) == 0 ? name + skip : name;
    for (enum archive_kind kind = ARCHIVE_LOG; kind < ARCHIVE_KIND_COUNT; kind++) {
        *object = (struct archive_object){.kind = kind, .cluster_id = strtoull(id, NULL, 16)};
        if (!parse_as(name, object)) continue;
        if ((kind == ARCHIVE_LOG || kind == ARCHIVE_GAP) && object->first_index == 0) return false;
        return object->first_index <= object->index && object->index <= INDEX_MAX;
    }
    return false;
}

struct archive_object archive_format_part(const struct archive_object *snapshot,
                                          const struct log_file *file, uint64_t offset)
{
    const uint64_t identity[] = {file->file_id, file->used, file->chain.low, file->chain.high};
    return (struct archive_object){.kind = ARCHIVE_PART,
                                   .cluster_id = snapshot->cluster_id,
                                   .generation = snapshot->generation,
                                   .key_id = snapshot->key_id,
                                   .fingerprint = hash64(identity, sizeof identity),
                                   .offset = offset};
}

static uint64_t checksum_of(const struct archive_object *object, struct slice bytes)
{
    char name[OBJECT_NAME_SIZE];
    const struct slice text = slice_text(archive_format_name(object, name));
    return hash64_seeded(bytes.data + 16, bytes.size - 16, hash64(text.data, text.size));
}

void archive_format_encode(const struct archive_object *object, struct slice payload,
                           uint64_t state_hash, struct buf *out)
{
    CHECK(payload.size <= ARCHIVE_PAYLOAD_SIZE_MAX);
    const int bound = LZ4_compressBound((int)payload.size);
    out->size = 0;
    buf_u64(out, MAGIC);
    buf_u64(out, 0);
    buf_u32(out, object->version != 0 ? object->version : 1);
    buf_u32(out, (uint32_t)payload.size);
    buf_u64(out, state_hash);
    const int size = LZ4_compress_default(payload.size > 0 ? (const char *)payload.data : "",
                                          (char *)buf_reserve(out, (uint64_t)bound),
                                          (int)payload.size, bound);
    CHECK(size > 0);
    out->size += (uint64_t)size;
    put_u64(out->data + 8, checksum_of(object, buf_slice(out)));
}

static enum err check_records(const struct archive_object *object, struct slice bytes)
{
    uint64_t index = object->first_index;
    for (uint64_t at = 0, size = 0; at < bytes.size; at += size, index++) {
        struct record record;
        const enum err err = record_decode(slice_of(bytes.data + at, bytes.size - at), &record,
                                           &size);
        if (err != OK) return err == ERR_NEWER ? err : ERR_CORRUPT;
        if (record.index != index || record.type > RECORD_CHANGE) return ERR_CORRUPT;
    }
    return index == object->index + 1 ? OK : ERR_CORRUPT;
}

void archive_format_add_item(const struct archive_object *object, struct slice bytes,
                             struct buf *bundle)
{
    char name[OBJECT_NAME_SIZE];
    buf_sized(bundle, slice_text(archive_format_name(object, name)));
    buf_sized(bundle, bytes);
}

void archive_format_add_head(uint64_t cluster_id, const struct archive_head *head,
                             struct buf *bundle)
{
    struct buf bytes = {0};
    archive_format_encode_head(head, &bytes);
    archive_format_add_item(
        &(struct archive_object){.kind = ARCHIVE_HEAD, .cluster_id = cluster_id}, buf_slice(&bytes),
        bundle);
    buf_close(&bytes);
}

static bool read_name(struct slice text, struct archive_object *object)
{
    char name[OBJECT_NAME_SIZE] = "";
    if (text.size == 0 || text.size >= sizeof name) return false;
    memcpy(name, text.data, text.size);
    return archive_format_parse_name(name, object);
}

bool archive_format_next_item(struct reader *bundle, struct archive_item *item)
{
    const struct slice name = reader_sized(bundle);
    item->bytes = reader_sized(bundle);
    return !bundle->bad && read_name(name, &item->object);
}

static bool is_journal_item(const struct archive_item *item)
{
    struct reader reader = reader_of(item->bytes);
    struct archive_head head;
    struct cut cut;
    if (item->object.kind == ARCHIVE_HEAD) return archive_format_decode_head(item->bytes, &head);
    if (item->object.kind != ARCHIVE_CUTS) return item->object.kind == ARCHIVE_LOG;
    return cut_decode(&reader, &cut) && reader.at == reader.end;
}

static enum err check_items(const struct archive_object *object, struct slice bytes)
{
    uint64_t index = object->first_index;
    struct archive_item item;
    for (struct reader reader = reader_of(bytes); reader.at != reader.end;
         index = item.object.index + 1) {
        if (!archive_format_next_item(&reader, &item)) return ERR_CORRUPT;
        const bool is_next = item.object.kind == ARCHIVE_LOG && item.object.first_index == index &&
                             item.object.cluster_id == object->cluster_id &&
                             item.object.key_id == object->key_id;
        if (object->kind == ARCHIVE_LOG ? !is_next : !is_journal_item(&item)) return ERR_CORRUPT;
    }
    return object->kind != ARCHIVE_LOG || index == object->index + 1 ? OK : ERR_CORRUPT;
}

uint32_t archive_format_version(struct slice bytes)
{
    return bytes.size > ARCHIVE_HEADER_SIZE && get_u64(bytes.data) == MAGIC
               ? get_u32(bytes.data + 16)
               : 0;
}

enum err archive_format_decode(const struct archive_object *object, struct slice bytes,
                               struct buf *out, uint64_t *state_hash)
{
    out->size = 0;
    if (bytes.size <= ARCHIVE_HEADER_SIZE || bytes.size > OBJECT_SIZE_MAX) return ERR_CORRUPT;
    if (get_u64(bytes.data) != MAGIC) return ERR_CORRUPT;
    if (get_u64(bytes.data + 8) != checksum_of(object, bytes)) return ERR_CORRUPT;
    const uint32_t version = get_u32(bytes.data + 16);
    if (version != 1 && version != ARCHIVE_VERSION &&
        (version != ARCHIVE_VERSION_SHARDED || object->kind != ARCHIVE_HEAD))
        return ERR_NEWER;
    const uint32_t size = get_u32(bytes.data + 20);
    if (size > ARCHIVE_PAYLOAD_SIZE_MAX || size > bytes.size * LZ4_RATIO_MAX) return ERR_CORRUPT;
    *state_hash = get_u64(bytes.data + 24);
    uint8_t *payload = buf_reserve(out, size + 1);
    if (LZ4_decompress_safe((const char *)bytes.data + ARCHIVE_HEADER_SIZE, (char *)payload,
                            (int)(bytes.size - ARCHIVE_HEADER_SIZE), (int)size) != (int)size) {
        return ERR_CORRUPT;
    }
    enum err err = OK;
    if (object->kind == ARCHIVE_LOG && version == 1) {
        err = check_records(object, slice_of(payload, size));
    } else if (object->kind == ARCHIVE_LOG || object->kind == ARCHIVE_JOURNAL) {
        err = check_items(object, slice_of(payload, size));
    }
    if (err == OK) out->size = size;
    return err;
}

void archive_format_encode_head(const struct archive_head *head, struct buf *payload)
{
    char name[OBJECT_NAME_SIZE];
    buf_u64(payload, head->log_index);
    buf_u64(payload, head->snapshot_index);
    buf_u64(payload, head->wall_ms);
    buf_sized(payload,
              slice_text(head->log.index > 0 ? archive_format_name(&head->log, name) : ""));
    if (!head->is_sharded) return;
    buf_u64(payload, head->cut_index);
    buf_u64(payload, head->cut_sum);
}

bool archive_format_decode_head(struct slice payload, struct archive_head *head)
{
    struct reader reader = reader_of(payload);
    *head = (struct archive_head){.log_index = reader_u64(&reader)};
    head->snapshot_index = reader_u64(&reader);
    head->wall_ms = reader_u64(&reader);
    const struct slice text = reader_sized(&reader);
    head->is_sharded = reader.at != reader.end;
    if (head->is_sharded) {
        head->cut_index = reader_u64(&reader);
        head->cut_sum = reader_u64(&reader);
    }
    if (reader.bad) return false;
    if (head->log_index > INDEX_MAX || head->snapshot_index > INDEX_MAX) return false;
    return text.size == 0 || (read_name(text, &head->log) && head->log.kind == ARCHIVE_LOG);
}
