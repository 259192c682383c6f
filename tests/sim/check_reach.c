#include "tests/sim/check_reach.h"

#include <inttypes.h>

#include "storage/store_inner.h"
#include "tests/sim/sim.h"

static void raise_to(uint64_t *index, uint64_t other)
{
    if (other > *index) *index = other;
}

void check_reach_turn(struct sim *sim, const struct sim_node *node, struct check_reach *reach)
{
    const struct store *store = core_store(node->core);
    const uint64_t horizon = store->catalog.horizon;
    const uint64_t first = store_first_index(store);
    const uint64_t compacted = store_compacted_index(store);

    raise_to(&reach->allowed_index, first - 1);
    if ((horizon > 0 && store->history.released_index == horizon) || store->damage.count > 0) {
        /* A rewind marker can name only the end of an intact segment. */
        const struct file_info *next = file_catalog_of_index(&store->catalog, horizon + 1);
        raise_to(&reach->allowed_index, next != NULL ? next->file.last_index : horizon);
    }
    if (compacted < first) return;

    raise_to(&reach->lost_index, compacted);
    if (compacted > reach->allowed_index) {
        sim_fail(sim,
                 "n%u retains the log from entry %" PRIu64
                 ", but old values only after entry %" PRIu64,
                 node->number + 1, first, compacted);
    }
}

bool check_reach_may_omit(const struct check_reach *reach, uint64_t revision)
{
    return revision_index(revision) <= reach->lost_index;
}
