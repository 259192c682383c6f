#include "node/types/stream_references.h"

enum stream_references_policy stream_references_named(struct slice word)
{
    if (slice_equal_fold(word, "keepref")) return STREAM_KEEPREF;
    if (slice_equal_fold(word, "delref")) return STREAM_DELREF;
    return slice_equal_fold(word, "acked") ? STREAM_ACKED : STREAM_POLICY_NONE;
}

struct stream_references stream_references_open(const struct entries *stream,
                                                enum stream_references_policy policy)
{
    struct stream_references references = {.policy = policy, .last = STREAM_ID_MAX};
    if (policy != STREAM_DELREF && policy != STREAM_ACKED) return references;
    uint64_t count = 0;
    struct collection_raw_walk *walk = stream_groups_walk(stream, &count);
    if (count == 0) return references;
    struct group *groups = task_alloc(stream->eval, count * sizeof *groups);
    struct group group;
    while (references.group_count < count && stream_groups_next(stream, walk, &group)) {
        group.name = (struct slice){0}; /* The walk owns the name. */
        groups[references.group_count++] = group;
        if (policy == STREAM_ACKED && stream_id_compare(group.is.last, references.last) < 0)
            references.last = group.is.last;
    }
    references.groups = groups;
    return references;
}

bool stream_references_release(const struct stream_references *references, struct stream_id id)
{
    struct pending pending;
    if (stream_id_compare(id, references->last) > 0) return false;
    for (uint64_t i = 0; i < references->group_count; i++) {
        if (!stream_groups_find_pending(&references->groups[i], id, &pending)) continue;
        if (references->policy == STREAM_ACKED) return false;
        stream_groups_remove_pending(&references->groups[i], &pending);
    }
    return true;
}
