/* packer_inner.h - what the source files of packer.h share. */
#ifndef KV_ENGINE_GC_PACKER_INNER_H
#define KV_ENGINE_GC_PACKER_INNER_H

#include "node/engine/gc/block_writer.h"
#include "node/engine/view.h"
#include "storage/format/keyed_block.h"

#define PACKER_BLOCKS_MAX 8u /* Of one plan. */
#define PACKER_LOOSE_MAX 1024u

/* The work on one collection in one slice. */
struct packer_work {
    struct shard *shard;
    struct block_writer_target target;
    const struct keydir *keys;
    struct fetch **fetch;
    int64_t budget;      /* In the units of block_writer_build(). */
    int64_t freed_count; /* The subkeys that the visit has deleted, less the new ones. */
};

struct packer_block {
    const struct keydir_entry *entry;
    struct keyed_block_mask mask;
};

/* Adjacent blocks and the loose subkeys among and next to them, all applied and in ascending order. */
struct packer_plan {
    uint8_t section; /* Of the loose subkeys. */
    uint32_t block_count, loose_count;
    struct packer_block blocks[PACKER_BLOCKS_MAX];
    const struct keydir_entry *loose[PACKER_LOOSE_MAX];

    /* Lists and streams: the serial and base of the first new block, or with is_front, those after the last one. */
    bool is_front;
    uint32_t serial;
    uint64_t base;
};

enum packer_outcome {
    PACKER_END,    /* There is no such part. */
    PACKER_SKIP,   /* The part stays as it is. */
    PACKER_READY,  /* The plan is made, or its effects are in the open batch. */
    PACKER_WAITS,  /* For a read. */
    PACKER_FAILED, /* There is no room, or a value is unreadable. */
};

/* True during an urgent pass for writes that would be rejected. */
static inline bool packer_is_packing_all(const struct shard *shard)
{
    const struct packable_pass *pass = &shard->block_writer.packable.pass;
    return pass->state == PACKABLE_RUNNING && pass->scope == PACKABLE_ALL;
}

/* Plans the @part of @section of a collection that has no effects in flight. A part is a keyed block or what follows
 * the last one, or an end of a list or stream. */
enum packer_outcome packer_plan(struct packer_work *work, uint8_t section, uint64_t part,
                                struct packer_plan *plan);
enum packer_outcome packer_rewrite(struct packer_work *work, const struct packer_plan *plan);
/* Makes the entries of one keyed block loose. Commands may have effects in flight. */
enum packer_outcome packer_unpack(struct packer_work *work);

#endif
