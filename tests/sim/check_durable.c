#include "tests/sim/check_durable.h"

#include "raft/replica_suspend.h"
#include "storage/store_inner.h"
#include "tests/sim/sim.h"

void check_durable_sent(struct sim_node *node)
{
    const struct store *store = node->core != NULL ? core_store(node->core) : NULL;
    if (store == NULL || node->is_dying) return;
    node->durable.sent_term = store_term(store);
    node->durable.sent_vote = store_voted_for(store);
}

void check_durable_note(struct sim_node *node)
{
    struct check_durable *durable = &node->durable;
    struct store *store = core_store(node->core);
    const struct replica *replica = core_replica(node->core);
    const struct ballot sent = {.term = durable->sent_term, .voted_for = durable->sent_vote};
    durable->sent_term = durable->sent_vote = 0;
    /* What it promised before still stands. */
    if (core_repairing(node->core) || core_reopening(node->core)) return;
    durable->has_promises = false;
    if (store == NULL || replica == NULL) return;
    durable->has_promises = true;
    durable->term = replica_term(replica);
    durable->voted_for = store_term(store) == durable->term ? store_voted_for(store) : 0;
    if (store->ballot.is_saving) {
        const struct ballot *saved = &store->ballot.saved;
        const bool is_sent_newer = sent.term > saved->term ||
                                   (sent.term == saved->term && sent.voted_for != 0);
        durable->term = is_sent_newer ? sent.term : saved->term;
        durable->voted_for = is_sent_newer ? sent.voted_for : saved->voted_for;
    }
    durable->persisted = store_persisted_index(store);
    /* The snapshot that it is about to commit replaces what is not committed. */
    if (replica_has_snapshot(replica) && replica_committed(replica) < durable->persisted)
        durable->persisted = replica_committed(replica);
    durable->persisted_term = store_term_at(store, durable->persisted);
}

void check_durable_started(struct sim *sim, struct sim_node *node)
{
    struct check_durable *durable = &node->durable;
    struct store *store = core_store(node->core);
    if (!durable->has_promises || store == NULL) return;
    durable->has_promises = false;
    const uint64_t term = store_term(store);
    if (term < durable->term) {
        sim_fail(sim, "n%u forgot its term: %llu after %llu", node->number + 1,
                 (unsigned long long)term, (unsigned long long)durable->term);
    }
    if (term == durable->term && durable->voted_for != 0 &&
        store_voted_for(store) != durable->voted_for) {
        sim_fail(sim, "n%u forgot its vote in term %llu", node->number + 1,
                 (unsigned long long)term);
    }
    /* It has lost entries, knows it, and says so: nobody counts on it. Its votes stand. */
    if (core_quarantined(node->core)) return;
    const uint64_t last = store_last_index(store);
    if (last < durable->persisted) {
        sim_fail(sim, "n%u lost durable entries: %llu of %llu are left", node->number + 1,
                 (unsigned long long)last, (unsigned long long)durable->persisted);
        return;
    }
    const uint64_t found = store_term_at(store, durable->persisted);
    if (found != 0 && durable->persisted_term != 0 && found != durable->persisted_term) {
        sim_fail(sim, "n%u: its durable entry %llu has term %llu, it had %llu", node->number + 1,
                 (unsigned long long)durable->persisted, (unsigned long long)found,
                 (unsigned long long)durable->persisted_term);
    }
}
