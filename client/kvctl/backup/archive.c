#include "client/kvctl/backup/archive.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/backup/archive_journal.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define FULL_NAME_SIZE (ARCHIVE_ROOT_SIZE + OBJECT_NAME_SIZE)

void archive_objects_add(struct archive_objects *objects, const struct archive_object *object)
{
    if (objects->count == objects->capacity) {
        objects->capacity = 2 * objects->capacity + 16;
        objects->items = mem_resize(objects->items, objects->capacity * sizeof *object);
    }
    objects->items[objects->count++] = *object;
}

void archive_objects_close(struct archive_objects *objects)
{
    mem_free(objects->items);
    *objects = (struct archive_objects){0};
}

uint64_t archive_objects_last_index(const struct archive_objects *objects)
{
    return objects->count > 0 ? objects->items[objects->count - 1].index : 0;
}

static int compare_parts(const void *left, const void *right)
{
    const struct archive_object *a = left;
    const struct archive_object *b = right;
    if (a->generation != b->generation) return a->generation < b->generation ? -1 : 1;
    if (a->key_id != b->key_id) return a->key_id < b->key_id ? -1 : 1;
    if (a->fingerprint != b->fingerprint) return a->fingerprint < b->fingerprint ? -1 : 1;
    return (a->offset > b->offset) - (a->offset < b->offset);
}

const struct archive_object *archive_objects_find_part(const struct archive_objects *parts,
                                                       const struct archive_object *part)
{
    if (parts->count == 0) return NULL;
    return bsearch(part, parts->items, parts->count, sizeof *part, compare_parts);
}

uint64_t archive_objects_missing_parts(const struct archive_objects *parts,
                                       const struct archive_object *snapshot,
                                       const struct log_file *file)
{
    uint64_t count = 0;
    for (uint64_t offset = 0; offset < file->used; offset += ARCHIVE_PART_SIZE) {
        const struct archive_object part = archive_format_part(snapshot, file, offset);
        count += archive_objects_find_part(parts, &part) == NULL;
    }
    return count;
}

enum err archive_open(struct archive *archive, const struct source_options *options, char *message)
{
    *archive = (struct archive){.url = options->location};
    if (options->identity != NULL &&
        age_load_identities(options->identity, &archive->identities, message) != OK)
        return ERR_INVALID;
    return object_store_open(options->location, options->endpoint, &archive->store, message);
}

void archive_select(struct archive *archive, uint64_t parent_id, uint64_t cluster_id)
{
    archive->cluster_id = cluster_id;
    archive->parent_id = parent_id;
    archive->root[0] = 0;
    if (parent_id != 0)
        (void)snprintf(archive->root, sizeof archive->root, "%016" PRIx64 "/shards/", parent_id);
}

static const char *under_root(const struct archive *archive, const char *name,
                              char full[FULL_NAME_SIZE])
{
    (void)snprintf(full, FULL_NAME_SIZE, "%s%s", name[0] != 0 ? archive->root : "", name);
    return full;
}

static const char *full_name(const struct archive *archive, const struct archive_object *object,
                             char full[FULL_NAME_SIZE])
{
    char name[OBJECT_NAME_SIZE];
    return under_root(archive, archive_format_name(object, name), full);
}

void archive_set_recipients(struct archive *archive, const struct age_keys *recipients)
{
    archive->recipients = *recipients;
    archive->key_id = recipients->count > 0;
    /* The sum is odd, so it is not 0, and it does not depend on the order. */
    for (uint32_t i = 0; i < recipients->count; i++)
        archive->key_id += hash64(recipients->keys[i], AGE_KEY_SIZE) << 1;
}

void archive_close(struct archive *archive)
{
    if (archive->store != NULL) object_store_close(archive->store);
    archive_journal_detach(archive);
    explicit_bzero(archive, sizeof *archive);
}

bool archive_is_transient(enum err err)
{
    return err != OK && err != ERR_NOT_FOUND && err != ERR_CORRUPT && err != ERR_NEWER &&
           err != ERR_PERMISSION && err != ERR_INVALID && err != ERR_FOREIGN;
}

enum ctl_exit archive_complain(const struct ctl *ctl, enum err err, const char *message)
{
    switch (err) {
    case ERR_INVALID: return ctl_complain(ctl, CTL_USAGE, "usage", "%s", message);
    case ERR_CORRUPT: return ctl_complain(ctl, CTL_REFUSED, "damaged", "%s", message);
    case ERR_NOT_FOUND: return ctl_complain(ctl, CTL_REFUSED, "not_found", "%s", message);
    case ERR_AGAIN: return ctl_complain(ctl, CTL_NO_ANSWER, "backup", "%s", message);
    default: return ctl_complain(ctl, CTL_REFUSED, "backup", "%s", message);
    }
}

static enum err list(struct archive *archive, const char *prefix, const char *after,
                     struct archive_objects *objects, char *message)
{
    struct buf infos = {0};
    char names[2][FULL_NAME_SIZE];
    const enum err err = object_store_list(archive->store, under_root(archive, prefix, names[0]),
                                           under_root(archive, after, names[1]), &infos, message);
    objects->count = 0;
    for (uint64_t at = 0; err == OK && at < infos.size; at += sizeof(struct object_info)) {
        const struct object_info *info = (const void *)(infos.data + at);
        struct archive_object object;
        if (archive_format_parse_name(info->name + strlen(archive->root), &object))
            archive_objects_add(objects, &object);
    }
    buf_close(&infos);
    return err;
}

enum err archive_find_clusters(struct archive *archive, const char *wanted,
                               struct archive_objects *clusters, char *message)
{
    const enum err err = list(archive, ARCHIVE_CLUSTERS_PREFIX, "", clusters, message);
    uint64_t count = 0;
    if (err != OK) return err;
    if (clusters->count == 0)
        return err_say(ERR_NOT_FOUND, message,
                       "there is no archive at %.300s: use the URL that backup stream was given",
                       archive->url);
    for (uint64_t i = 0; i < clusters->count; i++) {
        const uint64_t id = clusters->items[i].cluster_id;
        char text[20];
        (void)snprintf(text, sizeof text, "%016" PRIx64, id);
        if (wanted != NULL && !slice_equal_fold(slice_text(wanted), text)) continue;
        if (count == 0 || clusters->items[count - 1].cluster_id != id)
            clusters->items[count++].cluster_id = id;
    }
    clusters->count = count;
    if (count > 0) return OK;
    return err_say(ERR_NOT_FOUND, message,
                   "the archive has no cluster with that id: see kvctl backup list");
}

enum err archive_find(struct archive *archive, enum archive_kind kind, uint64_t from,
                      struct archive_objects *objects, char *message)
{
    const struct archive_object first = {
        .kind = kind, .cluster_id = archive->cluster_id, .index = from, .generation = from};
    char prefix[OBJECT_NAME_SIZE];
    char after[OBJECT_NAME_SIZE] = "";
    archive_format_prefix(&first, 0, prefix);
    if (from > 0) archive_format_prefix(&first, 1, after);
    return list(archive, prefix, after, objects, message);
}

enum err archive_find_window(struct archive *archive, enum archive_kind kind, uint64_t index,
                             struct archive_objects *objects, char *message)
{
    char prefix[OBJECT_NAME_SIZE];
    archive_format_prefix(
        &(struct archive_object){.kind = kind, .cluster_id = archive->cluster_id, .index = index},
        1, prefix);
    prefix[strlen(prefix) - 5] = 0;
    return list(archive, prefix, "", objects, message);
}

/* The items of a bundle are encrypted one by one, so that an archiver can regroup them without the private key. */
static bool is_encrypted(const struct archive_object *object)
{
    return object->key_id != 0 && object->kind != ARCHIVE_UPLOAD &&
           object->version != ARCHIVE_VERSION;
}

void archive_seal(const struct archive *archive, const struct archive_object *object,
                  struct slice payload, uint64_t state_hash, struct buf *out)
{
    struct buf plaintext = {0};
    out->size = 0;
    archive_format_encode(object, payload, state_hash, is_encrypted(object) ? &plaintext : out);
    if (payload.size > 0 && object->version != ARCHIVE_VERSION)
        CHECK(object->key_id == archive->key_id);
    if (!is_encrypted(object)) return;
    struct age_writer *writer = age_writer_create(&archive->recipients, out);
    age_write(writer, buf_slice(&plaintext), true, out);
    age_writer_destroy(writer);
    buf_close(&plaintext);
}

enum err archive_put(struct archive *archive, const struct archive_object *object,
                     struct slice payload, uint64_t state_hash, char *message)
{
    char name[FULL_NAME_SIZE];
    struct buf bytes = {0};
    archive_seal(archive, object, payload, state_hash, &bytes);
    const enum err err = object_store_put(archive->store, full_name(archive, object, name),
                                          buf_slice(&bytes), message);
    buf_close(&bytes);
    return err;
}

enum err archive_put_marker(struct archive *archive, const struct archive_object *object,
                            char *message)
{
    return archive_put(archive, object, slice_text(""), 0, message);
}

enum err archive_register(struct archive *archive, bool fences, char *message)
{
    const struct archive_object markers[] = {
        {.kind = ARCHIVE_CLUSTER, .cluster_id = archive->cluster_id},
        {.kind = ARCHIVE_HEAD, .cluster_id = archive->cluster_id, .version = ARCHIVE_VERSION}};
    struct buf payload = {0};
    enum err err = OK;
    /* Every reader starts with the head of shard 0. */
    if (fences) CHECK(archive->parent_id == 0);
    for (size_t i = 0; i < (fences ? 2u : 1u) && err == OK; i++) {
        err = archive_get(archive, &markers[i], &payload, message);
        if (err != ERR_NOT_FOUND && err != ERR_CORRUPT && payload.size == 0) continue;
        err = archive_put_marker(archive, &markers[i], message);
        if (err == OK && payload.size > 0)
            err = archive_get(archive, &markers[i], &payload, message);
        if (err == OK && payload.size > 0) err = ERR_EXISTS;
    }
    buf_close(&payload);
    return err;
}

enum err archive_delete(struct archive *archive, const struct archive_object *object, char *message)
{
    char name[FULL_NAME_SIZE];
    return object_store_delete(archive->store, full_name(archive, object, name), message);
}

static enum err reject(const struct archive *archive, const struct archive_object *object,
                       enum err err, char *message)
{
    char name[FULL_NAME_SIZE];
    const char *reason = err == ERR_NOT_FOUND ? "is missing" : "is corrupt";
    if (err == ERR_NEWER) reason = "has a newer format: upgrade kvctl";
    return err_say(
        err, message, "the object %s %s%s", full_name(archive, object, name), reason,
        err == ERR_NEWER ? "" : " (see docs/operating/continuous-backup.md#a-damaged-archive)");
}

/* Decrypts and decodes @bytes. */
static enum err unseal(struct archive *archive, const struct archive_object *object,
                       struct slice bytes, struct buf *payload, char *message)
{
    char name[FULL_NAME_SIZE];
    struct buf plaintext = {0};
    enum err err = OK;
    if (is_encrypted(object)) {
        struct age_reader *reader = age_reader_create(&archive->identities);
        err = age_read(reader, bytes, true, &plaintext, message);
        age_reader_destroy(reader);
        bytes = buf_slice(&plaintext);
    }
    /* A bundle's payload must not pass for records. */
    if (object->kind == ARCHIVE_LOG && archive_format_version(bytes) == ARCHIVE_VERSION &&
        object->version != ARCHIVE_VERSION)
        err = ERR_CORRUPT;
    if (err == OK) err = archive_format_decode(object, bytes, payload, &archive->state_hash);
    buf_close(&plaintext);
    if (err != ERR_PERMISSION) return err;
    return err_say(err, message,
                   "no key in the --identity file decrypts the object %s: add the private "
                   "key of one of its recipients; if it is there, the object is corrupt",
                   full_name(archive, object, name));
}

/* Joins the records in the items of a log object. */
static enum err unbundle(struct archive *archive, struct archive_object object, struct slice bytes,
                         struct buf *records, char *message)
{
    struct buf bundle = {0};
    struct buf payload = {0};
    struct archive_item item;
    object.version = ARCHIVE_VERSION;
    enum err err = unseal(archive, &object, bytes, &bundle, message);
    for (struct reader reader = reader_of(buf_slice(&bundle));
         err == OK && archive_format_next_item(&reader, &item);) {
        err = unseal(archive, &item.object, item.bytes, &payload, message);
        if (err == OK && records->size + payload.size > ARCHIVE_PAYLOAD_SIZE_MAX) err = ERR_CORRUPT;
        if (err == OK) buf_append(records, payload.data, payload.size);
    }
    buf_close(&bundle);
    buf_close(&payload);
    return err;
}

enum err archive_get(struct archive *archive, const struct archive_object *object,
                     struct buf *payload, char *message)
{
    char name[FULL_NAME_SIZE];
    struct buf bytes = {0};
    payload->size = 0;
    if (is_encrypted(object) && archive->identities.count == 0)
        return err_say(ERR_PERMISSION, message,
                       "the archive is encrypted: give the private key with --identity FILE");
    const bool is_cut = object->location != 0 && object->kind == ARCHIVE_CUTS;
    enum err err = object->location != 0
                       ? archive_journal_get(archive, object->location, is_cut ? payload : &bytes)
                       : object_store_get(archive->store, full_name(archive, object, name), &bytes,
                                          message);
    const bool has_message = err != OK && err != ERR_NOT_FOUND;
    if (err == OK && object->kind == ARCHIVE_LOG &&
        archive_format_version(buf_slice(&bytes)) == ARCHIVE_VERSION) {
        err = unbundle(archive, *object, buf_slice(&bytes), payload, message);
    } else if (err == OK && !is_cut) {
        err = unseal(archive, object, buf_slice(&bytes), payload, message);
    }
    buf_close(&bytes);
    if (err != OK) payload->size = 0;
    return err == OK || err == ERR_PERMISSION || has_message
               ? err
               : reject(archive, object, err, message);
}

enum err archive_get_head(struct archive *archive, struct archive_head *head, char *message)
{
    const struct archive_object object = {.kind = ARCHIVE_HEAD, .cluster_id = archive->cluster_id};
    struct buf payload = {0};
    enum err err = archive_journal_head(archive, head, message);
    if (err == ERR_NOT_FOUND) {
        err = archive_get(archive, &object, &payload, message);
        if (err == OK && !archive_format_decode_head(buf_slice(&payload), head))
            err = reject(archive, &object, ERR_CORRUPT, message);
    }
    if (err != OK) *head = (struct archive_head){0};
    buf_close(&payload);
    return err;
}

enum err archive_get_manifest(struct archive *archive, const struct archive_object *snapshot,
                              struct manifest *manifest, char *message)
{
    struct buf payload = {0};
    const char *wrong = NULL;
    manifest_close(manifest);
    enum err err = archive_get(archive, snapshot, &payload, message);
    if (err == OK) {
        err = manifest_decode(buf_slice(&payload), manifest, &wrong);
        if (err == OK && (manifest->base_index != snapshot->index || !manifest->has_state_hash))
            err = ERR_CORRUPT;
        if (err != OK) err = reject(archive, snapshot, err, message);
    }
    buf_close(&payload);
    return err;
}

enum err archive_get_part(struct archive *archive, const struct archive_object *snapshot,
                          const struct log_file *file, uint64_t offset, struct buf *data,
                          char *message)
{
    const struct archive_object part = archive_format_part(snapshot, file, offset);
    const uint64_t left = file->used - offset;
    const enum err err = archive_get(archive, &part, data, message);
    if (err != OK || data->size == (left < ARCHIVE_PART_SIZE ? left : ARCHIVE_PART_SIZE))
        return err;
    data->size = 0;
    return reject(archive, &part, ERR_CORRUPT, message);
}
