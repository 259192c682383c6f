/* search_rules.h - what decides the meaning of a search, besides its arguments and the definition of its index.
 *
 * All parts of a search of a split database parse the client's command, and exchange statistics and rows whose layout
 * follows from it. They must therefore use the same rules, even while the option search-default-dialect changes or an
 * upgrade is finalized. So the rules are chosen once for each attempt, and every later request carries them:
 *
 *   - A planner (node/transactions/planner/planner_search.c) takes those of its own shard.
 *   - A router has no current replica. It takes those in the shards' plans, and retries while they differ
 *     (node/transactions/validation/validated_search.h).
 *
 * Below cluster version 9, a node of release 0.5 may take part, so all searches have its rules. These are encoded as
 * nothing, which is also what that release sends. Later rules are one byte, 0x80 plus the dialect. No definition begins
 * with such a byte. */
#ifndef KV_SEARCH_SEARCH_RULES_H
#define KV_SEARCH_SEARCH_RULES_H

#include "storage/base/bytes.h"

struct shard;

struct search_rules {
    uint8_t dialect; /* Of a query without DIALECT. 0: the rules are not chosen yet. */
    /* As in release 0.5: parameters and patterns are not split, tags never score, RETURN omits __key and nulls, and
     * WITHOUTCOUNT and WITHSORTKEYS are rejected. */
    bool is_legacy;
};

/* Those of the applied log. */
struct search_rules search_rules_of(const struct shard *shard);
void search_rules_encode(struct search_rules rules, struct buf *out);
/* Consumes the rules that @bytes begin with. */
struct search_rules search_rules_take(struct slice *bytes);

#endif
