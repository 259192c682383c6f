/* receipt.h - a cluster's hidden record that a kvctl command has run, and from when on writes are not that command's.
 *
 * Unlike the marker, a receipt outlives the command, and is no key that applications could see. Nodes before release
 * 0.6 store none. See node/server/commands/cmd_receipt.c. */
#ifndef KV_KVCTL_COPY_RECEIPT_H
#define KV_KVCTL_COPY_RECEIPT_H

#include "client/kvctl/copy/target.h"

#define RECEIPT_NUMBER_MASK ((uint64_t)INT64_MAX) /* The bits of an id or a note. */

struct receipt {
    struct target
        *target; /* Redis has no place for receipts, so the source of an export keeps them. */
    uint64_t id, note;
    bool is_supported, exists;
    bool is_prepared;
    bool may_have_shards;
    uint32_t omitted; /* A bit for each database that broadcasts skip, unless it has the marker. */
};

/* Reads the receipt of the command that has the marker import.name and this @identity. */
void receipt_open(struct receipt *receipt, struct target *target, uint64_t identity);
/* A further receipt of the same command, of which only the note matters. Without one, the note is 0. */
void receipt_open_extra(struct receipt *extra, const struct receipt *receipt, const char *name);
void receipt_set_note(struct receipt *extra, uint64_t note);
/* After receipt_commit(), the writes that precede receipt_prepare() count as older. A dry run does neither. */
void receipt_prepare(struct receipt *receipt);
void receipt_commit(struct receipt *receipt, uint64_t note);
/* Executes an idempotent command in all shards of the selected databases. Returns false if one rejects it.
 * On a target, that fails the import as in target_call_optional(). */
bool receipt_broadcast(const struct receipt *receipt, const struct slice *args, uint32_t count);
/* The substitute for a receipt: the revision of the marker, or without one the current revision. 0: there is none,
 * as in a cluster with shards. */
uint64_t receipt_read_revision(const struct receipt *receipt);

#endif
