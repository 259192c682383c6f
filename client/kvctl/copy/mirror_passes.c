#include "client/kvctl/copy/mirror_passes.h"

#include "client/kvctl/copy/mirror.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/format/reserved.h"
#include "storage/offsets.h"
#include "storage/store_memory.h"

#define HASH_END (UINT64_C(1) << 32)
#define HASH_SEED 1u      /* Any but that of a keydir, whose table would be filled unevenly. */
#define NARROWING_MAX 64u /* Beyond that, the size of an index hardly depends on the range. */

struct pass {
    uint64_t end;      /* Of its range of hashes, which begins where the previous one ends. */
    uint64_t size_max; /* For all stores together; 0: no limit. */
};

struct mirror_passes {
    struct store_subset subset;
    uint64_t size_max;  /* For a range, beyond base_size. */
    uint64_t base_size; /* Of the indexes without any keys. */
    uint64_t width;     /* Of the next range to try. */
    uint64_t width_min; /* A range of this width is loaded without a limit. */
    struct buf list;    /* struct pass */
    /* What is loaded. The stores read these on several threads. */
    uint64_t begin, end;
    struct keydir *ids;                  /* Of the collections whose subkeys are included. */
    char key_text[CTL_IMPORT_TEXT_SIZE]; /* One of them. */
};

bool mirror_passes_has_key(const struct mirror_passes *passes, struct slice key)
{
    const uint64_t hash = hash64_seeded(key.data, key.size, HASH_SEED) % HASH_END;
    return passes->begin <= hash && hash < passes->end;
}

/* Other internal keys can be many, and matter only until the datasets are open. */
static bool is_read_by_walks(struct slice key)
{
    return dataset_is_definition(RESERVED_SPACE, key) || slice_equal(key, reserved_databases()) ||
           slice_equal(key, slice_of(OFFSETS_KEY, OFFSETS_KEY_SIZE));
}

static bool includes(const void *context, uint16_t space, struct slice key)
{
    const struct mirror_passes *passes = context;
    if (reserved_in(space, key)) return passes->end == 0 || is_read_by_walks(key);
    if (!space_has_elements(space)) return mirror_passes_has_key(passes, key);
    if (key.size < ELEMENT_PREFIX_SIZE || key.data[0] >= ELEMENT_MERGE) return false;

    /* The datasets read the committed transactions once, before the first pass. */
    const uint8_t section = key.data[ELEMENT_ID_SIZE];
    if (section == ELEMENT_CHUNK || section == ELEMENT_INTENT) return passes->end == 0;
    return keydir_find(passes->ids, slice_of(key.data, ELEMENT_ID_SIZE)) != NULL;
}

struct mirror_passes *mirror_passes_create(uint64_t index_size, uint64_t size_max)
{
    struct mirror_passes *passes = mem_zero(sizeof *passes);
    CHECK(size_max > 0);
    passes->subset = (struct store_subset){.includes = includes, .context = passes};
    passes->size_max = size_max;
    /* A load takes more than the finished index. */
    passes->width = HASH_END / (1 + (index_size + index_size / 2) / size_max) + 1;
    passes->width_min = passes->width / NARROWING_MAX + 1;
    passes->ids = keydir_create(0);
    return passes;
}

void mirror_passes_destroy(struct mirror_passes *passes)
{
    if (passes == NULL) return;
    keydir_destroy(passes->ids);
    buf_close(&passes->list);
    mem_free(passes);
}

const struct store_subset *mirror_passes_subset(const struct mirror_passes *passes)
{
    return passes != NULL ? &passes->subset : NULL;
}

/* ---- loading --------------------------------------------------------------------------------- */

static uint64_t index_size_of(const struct mirror_shard *shard)
{
    return shard != NULL ? store_memory(shard->dataset.store)->allocated_size : 0;
}

static uint64_t total_index_size(const struct mirror *mirror)
{
    uint64_t size = 0;
    for (uint32_t id = 0; id < mirror->shard_end; id++) size += index_size_of(mirror->shards[id]);
    return size;
}

/* Each store may take what those before it have left of @size_max. */
static enum err reload(struct mirror *mirror, uint64_t size_max, char *message)
{
    enum err err = OK;
    uint64_t size = 0;
    for (uint32_t id = 0; id < mirror->shard_end; id++) {
        if (mirror->shards[id] == NULL) continue;
        replay_unload(mirror->shards[id]->replay);
        dataset_replace_store(&mirror->shards[id]->dataset, NULL);
    }
    for (uint32_t id = 0; id < mirror->shard_end && err == OK; id++) {
        struct mirror_shard *shard = mirror->shards[id];
        if (shard == NULL) continue;
        const uint64_t left = size_max > size ? size_max - size : 1;
        err = replay_reload(shard->replay, size_max > 0 ? left : 0, message);
        dataset_replace_store(&shard->dataset, replay_store(shard->replay));
        if (err == OK) size += index_size_of(shard);
    }
    return err;
}

static void add_id(struct mirror_passes *passes, const struct element_id *id)
{
    if (element_id_is_none(id)) return;
    keydir_put(passes->ids, slice_of(id->bytes, ELEMENT_ID_SIZE), slice_text(""), 0, 1, 0,
               (struct place){0}, NULL);
}

/* Returns the number of collections that have subkeys. The walk reports those with malformed metadata. */
static uint64_t add_ids(struct mirror_passes *passes, struct dataset *dataset)
{
    uint64_t count = 0;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        struct dataset_cursor cursor = dataset_keys(dataset, database, slice_text(""));
        struct metadata metadata;
        for (struct dataset_item item; dataset_next(&cursor, &item);) {
            if (!key_type_is_collection(item.type) || !mirror_passes_has_key(passes, item.key) ||
                !metadata_decode(dataset_value(dataset, &item), &metadata) ||
                (metadata.flags & METADATA_SUBKEYS) == 0)
                continue;
            if (count == 0) (void)ctl_import_key_text(item.key, passes->key_text);
            add_id(passes, &metadata.id);
            add_id(passes, &metadata.delta);
            count++;
        }
    }
    return count;
}

/* ERR_TOO_BIG: a smaller range may fit. Lifts the limit of @pass if only one collection exceeds it. */
static enum err load_range(struct mirror *mirror, uint64_t begin, struct pass *pass, char *message)
{
    struct mirror_passes *passes = mirror->passes;
    uint64_t collection_count = 0;
    passes->begin = begin;
    passes->end = pass->end;
    keydir_destroy(passes->ids);
    passes->ids = keydir_create(0);
    enum err err = reload(mirror, pass->size_max, message);
    for (uint32_t id = 0; id < mirror->shard_end && err == OK; id++) {
        if (mirror->shards[id] != NULL)
            collection_count += add_ids(passes, &mirror->shards[id]->dataset);
    }
    if (err != OK || collection_count == 0) return err;

    err = reload(mirror, pass->size_max, message);
    if (err != ERR_TOO_BIG || collection_count > 1) return err;
    ctl_note(mirror->import->ctl, &mirror->import->progress,
             "the index of the collection \"%s\" takes most of the free memory: if it grows, "
             "saves will fail; add memory, or split it",
             passes->key_text);
    pass->size_max = 0;
    return reload(mirror, 0, message);
}

static enum err add_pass(struct mirror *mirror, uint64_t begin, char *message)
{
    struct mirror_passes *passes = mirror->passes;
    struct pass pass;
    const uint64_t previous_size = total_index_size(mirror);
    if (begin == 0) {
        passes->base_size = previous_size;
    } else if (previous_size < passes->base_size + passes->size_max / 4 &&
               passes->width < HASH_END) {
        passes->width *= 2;
    }

    enum err err = OK;
    for (;; passes->width /= 2) {
        const bool is_limited = passes->width > passes->width_min;
        pass = (struct pass){.end = passes->width < HASH_END - begin ? begin + passes->width
                                                                     : HASH_END,
                             .size_max = is_limited ? passes->base_size + passes->size_max : 0};
        err = load_range(mirror, begin, &pass, message);
        if (err != ERR_TOO_BIG || !is_limited) break;
    }
    /* No collection explains that range, so the limit was too low for any. */
    if (err == OK && passes->width <= passes->width_min && keydir_count(passes->ids) == 0)
        passes->base_size += passes->size_max;
    pass.size_max *= 2; /* A later walk cannot choose another range. */
    buf_append(&passes->list, &pass, sizeof pass);
    return err;
}

bool mirror_passes_load(struct mirror *mirror, uint32_t number)
{
    char message[ERR_MESSAGE_SIZE];
    struct mirror_passes *passes = mirror->passes;
    struct pass *list = (struct pass *)(void *)passes->list.data;
    const uint64_t count = passes->list.size / sizeof *list;
    CHECK(number <= count);
    const uint64_t begin = number > 0 ? list[number - 1].end : 0;
    if (begin == HASH_END) return false;

    const enum err err = number < count ? load_range(mirror, begin, &list[number], message)
                                        : add_pass(mirror, begin, message);
    if (err != OK) ctl_import_fail(mirror->import, CTL_REFUSED, "source", "%s", message);
    return mirror_is_ok(mirror);
}
