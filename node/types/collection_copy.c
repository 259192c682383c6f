/* collection_copy.c - copies a large hash, set or sorted set subkey by subkey. The subkeys arrive in index order and
 * need no lookup, digest or label, which is several times faster than adding each element. */
#include "node/types/collection_members.h"
#include "node/types/collection_raw.h"
#include "node/types/packed.h"

bool collection_copy_subkeys(struct collection *to, struct collection *from)
{
    const struct metadata *metadata = &from->metadata;
    struct collection_pair pair;
    if (from->type == KEY_LIST || metadata->count <= METADATA_EMBEDDED_COUNT_MAX ||
        metadata->has_tombstones || (metadata->dues[0] | metadata->dues[1]) != 0 ||
        collection_has_small_flag(from) || packed_exists(from))
        return false;
    collection_subkeys_begin(to);
    to->metadata.flags |= metadata->flags & METADATA_LONG_NAMES;
    to->metadata.count = metadata->count;
    for (uint8_t section = ELEMENT_NAME; section <= element_section_of(from->type); section++) {
        const uint8_t bounds[] = {section, (uint8_t)(section + 1)};
        const struct collection_span span = {slice_of(bounds, 1), slice_of(bounds + 1, 1)};
        struct collection_raw_walk *walk = collection_raw_walk(from, span, UINT64_MAX, 0, NULL);
        while (collection_raw_next(walk, &pair)) collection_raw_put(to, pair.key, pair.value, true);
    }
    return true;
}
