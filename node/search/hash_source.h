/* hash_source.h - finds the fields of a stored hash, without a session or a task. */
#ifndef KV_SEARCH_HASH_SOURCE_H
#define KV_SEARCH_HASH_SOURCE_H

#include "storage/base/err.h"
#include "storage/format/metadata.h"

struct hash_source {
    struct metadata metadata;
    uint64_t storage_id;
    struct buf *subkey; /* Scratch space. */
    /* Sets the decompressed value and the expiry of @element. ERR_NOT_FOUND: there is no such @subkey. */
    enum err (*get_subkey)(void *owner, struct slice subkey, struct element *element);
    /* The same for a @subkey that is not loose, but may be in a block. ERR_MORE: it may have moved meanwhile. */
    enum err (*get_packed)(const struct hash_source *source, struct slice subkey,
                           struct element *element);
    void *owner;
};

/* ERR_NOT_FOUND: the hash lacks the field. ERR_CORRUPT, and any other error of get_subkey(). */
enum err hash_source_get(const struct hash_source *source, struct slice name,
                         struct element *element);

#endif
