/* stream_references.h - what deleting a stream entry does about the consumer groups that refer to it.
 *
 * A group refers to an entry that it has not read yet, or that is pending in it. */
#ifndef KV_TYPES_STREAM_REFERENCES_H
#define KV_TYPES_STREAM_REFERENCES_H

#include "node/types/stream_groups.h"

enum stream_references_policy {
    STREAM_POLICY_NONE, /* No policy was given. It has the effect of KEEPREF. */
    STREAM_KEEPREF,     /* The entry is deleted, and stays pending. */
    STREAM_DELREF,      /* The entry is deleted, and is no longer pending in any group. */
    STREAM_ACKED,       /* The entry is deleted only if no group refers to it. */
};

struct stream_references {
    enum stream_references_policy policy;
    const struct group *groups; /* The groups that the policy must consult, without their names. */
    uint64_t group_count;
    struct stream_id last; /* The policy keeps every entry above this id. */
};

/* Returns STREAM_POLICY_NONE if @word names no policy. */
enum stream_references_policy stream_references_named(struct slice word);
/* The result lives as long as the task. The task must not change a group's position or add or remove a group. */
struct stream_references stream_references_open(const struct entries *stream,
                                                enum stream_references_policy policy);
/* Applies the policy to @id, which need not exist. Returns whether the entry may be deleted. */
bool stream_references_release(const struct stream_references *references, struct stream_id id);

#endif
