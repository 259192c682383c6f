/* collection_long.c - writes fields and members in the form of storage/format/long_name.h. */
#include <inttypes.h>
#include <sodium.h>

#include "node/engine/cluster_version.h"
#include "node/types/collection_members.h"
#include "node/types/packed.h"
#include "storage/store_disk.h"

#define DIGEST_SIZE (LONG_NAME_REFERENCE_SIZE - LONG_NAME_MAGIC_SIZE)
#define DIGEST_STEP_SIZE (256u * KIB)
#define SHARED_RECORD_SIZE_MAX (4u * KIB)
#define REMOVAL_BATCH_SIZE_MAX (4u * MIB) /* A larger batch or write set gets no removal records. */

bool collection_is_long_name(const struct collection *collection, struct slice name)
{
    return collection_long_is_wanted(collection, name);
}

bool collection_long_is_supported(const struct collection *collection, struct slice name)
{
    struct eval *eval = collection->eval;
    if (collection_has_long_names(collection) || cluster_version_use(eval->shard, WIRE_LEVEL_LARGE))
        return true;
    if (!collection_long_is_required(name)) return false;
    eval_errorf(eval,
                "TOOBIG this field or member of %" PRIu64 " bytes requires that all nodes run "
                "version 0.3 or newer: " CLUSTER_VERSION_ADVICE,
                name.size);
    task_abort(eval);
}

struct slice collection_long_reference(struct eval *eval, struct slice name,
                                       uint8_t reference[LONG_NAME_REFERENCE_SIZE])
{
    crypto_generichash_blake2b_state state;
    CHECK(crypto_generichash_blake2b_init(&state, NULL, 0, DIGEST_SIZE) == 0);
    for (uint64_t at = 0; at < name.size; at += DIGEST_STEP_SIZE) {
        const uint64_t size = name.size - at < DIGEST_STEP_SIZE ? name.size - at : DIGEST_STEP_SIZE;
        task_work(eval, 1 + size / WORK_BYTES_PER_UNIT);
        CHECK(crypto_generichash_blake2b_update(&state, name.data + at, size) == 0);
    }
    memcpy(reference, LONG_NAME_MAGIC, sizeof LONG_NAME_MAGIC);
    CHECK(crypto_generichash_blake2b_final(&state, reference + LONG_NAME_MAGIC_SIZE, DIGEST_SIZE) ==
          0);
    return slice_of(reference, LONG_NAME_REFERENCE_SIZE);
}

static struct slice encode(struct collection *collection, struct slice name,
                           const struct slice *value)
{
    /* The shard's buffer saves an allocation, but never shrinks. */
    if (name.size + (value != NULL ? value->size : 0) <= SHARED_RECORD_SIZE_MAX)
        return long_name_encode(&collection->eval->shard->name_record, name, value);
    if (collection->record == NULL) collection->record = task_buf(collection->eval);
    return long_name_encode(collection->record, name, value);
}

static void put_record(struct collection *collection, const struct element *element,
                       const uint64_t *previous)
{
    /* A delta needs one more byte. */
    if (LONG_NAME_HEADER_SIZE + element->name.size + element->value.size >= VALUE_SIZE_MAX)
        task_fail(collection->eval,
                  "TOOBIG a member, or a field with its value, must not exceed 67108855 bytes");
    collection->metadata.flags |= METADATA_LONG_NAMES;
    collection_subkeys_put(collection, encode(collection, element->name, &element->value),
                           element->expiry_ms, previous);
}

void collection_long_put(struct collection *collection, const struct element *element,
                         struct slice reference)
{
    (void)collection_name_key(collection, reference);
    put_record(collection, element, NULL);
}

void collection_long_put_member(struct collection *zset, const struct element *member,
                                struct slice reference, const uint8_t label[LONG_NAME_LABEL_SIZE],
                                const struct element *old)
{
    uint8_t locator[LONG_NAME_LOCATOR_SIZE];
    memcpy(locator, &member->score, sizeof member->score);
    memcpy(locator + sizeof member->score, label, LONG_NAME_LABEL_SIZE);
    /* The NAME subkey changes first. An export reads the old name at that point, from the SCORE subkey. */
    (void)collection_name_key(zset, reference);
    collection_subkeys_put(zset, slice_of(locator, sizeof locator), 0,
                           old == NULL ? COLLECTION_NEW_KEY : NULL);
    if (old != NULL) {
        (void)collection_score_key(zset, old->score, old->name);
        collection_subkeys_delete(zset, NULL);
    }
    (void)long_name_score_key(&zset->eval->shard->element_key, collection_name_key(zset, reference),
                              slice_of(locator, sizeof locator));
    put_record(zset, member, COLLECTION_NEW_KEY);
}

void collection_long_delete(struct collection *collection, struct slice name,
                            struct slice reference)
{
    const struct eval *eval = collection->eval;
    struct shard *shard = eval->shard;
    const uint64_t size = batches_open_size(&shard->batches) + name.size;
    /* A removal must work on a full disk, and in bounded memory. Change feeds then report no elements. */
    if (eval->task->uses_delta || size > REMOVAL_BATCH_SIZE_MAX ||
        replica_nospace(shard->replica) ||
        (name.size > ELEMENT_NAME_SIZE_MAX && !store_fits(shard->store, size + name.size)))
        collection->metadata.flags |= METADATA_UNTOLD;
    (void)collection_name_key(collection, reference);
    if ((collection->metadata.flags & METADATA_UNTOLD) == 0)
        collection_subkeys_put(collection, encode(collection, name, NULL), 0, NULL);
    collection_subkeys_delete(collection, NULL);
}

struct slice collection_long_score_key(struct collection *zset, struct slice key)
{
    struct shard *shard = zset->eval->shard;
    struct keyed_block_key copy;
    key = keyed_block_key_copy(&copy, key, ELEMENT_NAME);
    const struct item item = packed_item(zset, key);
    key = long_name_score_key(&shard->element_key, key, item.value);
    if (key.size == 0) task_fail_broken(zset->eval, COLLECTION_CORRUPT_TEXT);
    return key;
}
