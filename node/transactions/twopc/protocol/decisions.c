#include "node/transactions/twopc/protocol/decisions.h"

#include "node/engine/view.h"
#include "node/pubsub/feeds/commit.h"
#include "node/runtime/context.h"
#include "node/transactions/twopc/protocol/decisions_inner.h"
#include "storage/base/mem.h"

/* The client's reply does not depend on COMMIT, which therefore waits this long for a message that it can travel with.
 * It does not wait for some time after a participant has reported contention. */
#define COMMIT_DELAY_MS 2u
#define CONTENDED_MS 100u
#define DELETE_DELAY_MS 10u /* The delete waits this long for an entry that it can share. */

static struct decision *create(struct twopc *twopc, const struct intent_id *id,
                               uint64_t participants)
{
    struct decision *decision = mem_zero(sizeof *decision);
    decision->waiting = participants;
    twopc_insert(&twopc->decisions, &decision->entry, id);
    return decision;
}

static void destroy(struct twopc *twopc, struct decision *decision)
{
    twopc_remove(&twopc->decisions, &decision->entry);
    mem_free(decision);
}

static struct slice key_of(struct twopc *twopc, const struct decision *decision)
{
    return intent_decision_key(&twopc->shard->intents.key, &decision->entry.id);
}

void decisions_recover(struct twopc *twopc)
{
    struct intent_walk walk = intent_walk_decisions(twopc->shard->store);
    struct intent_id id;
    while (intent_next_id(&walk, &id)) {
        const struct slice value = keydir_info(walk.entry).inline_value;
        create(twopc, &id, value.size == sizeof(uint64_t) ? get_u64(value.data) : UINT64_MAX)
            ->is_checked = true;
    }
}

void decisions_close(struct twopc *twopc)
{
    LIST_EACH(struct decision, decision, &twopc->decisions.all, entry.all) destroy(twopc, decision);
}

void decisions_add(struct twopc *twopc, const struct intent_id *id, uint64_t participants,
                   bool is_joined)
{
    CHECK(participants != 0);
    CHECK(intent_id_shard(id) == twopc->shard->id); /* Participants query that shard. */

    struct decision *decision = create(twopc, id, participants);
    uint8_t value[sizeof participants];
    put_u64(value, participants);
    batches_add(&twopc->shard->batches,
                &(struct effect){.kind = EFFECT_PUT,
                                 .flags = is_joined ? EFFECT_FLAG_JOINED : 0,
                                 .key = key_of(twopc, decision),
                                 .value = slice_of(value, sizeof value)});
    decision->batch = twopc->shard->batches.open->number;
}

/* Sets the time of the applied @decision. Returns false while its entry is being read. */
static bool load_time(struct twopc *twopc, struct decision *decision)
{
    struct store *store = twopc->shard->store;
    if (decision->time_ms != 0) return true;
    const struct keydir_entry *entry = keydir_find(store_keys(store), key_of(twopc, decision));
    return entry == NULL || commit_entry_time(store, revision_index(keydir_info(entry).revision),
                                              &decision->time_ms);
}

/* Participants log the time of the applied @decision, so that all keys of the transaction show the same one. */
static void send_commit(struct twopc *twopc, struct decision *decision, struct bus_address to)
{
    /* A decision that is rolled back or lost with its leader counts as an abort. */
    CHECK(decision->is_checked);
    CHECK(decision->batch == 0);

    if (!load_time(twopc, decision)) return; /* The participant asks again. */
    twopc_link_send(twopc->core, &(struct twopc_message){.peer = to,
                                                         .type = TWOPC_COMMIT,
                                                         .id = decision->entry.id,
                                                         .offset = decision->time_ms});
}

void decisions_answer(struct twopc *twopc, const struct twopc_message *query)
{
    /* A running coordinator could still commit after the answer ABORT. */
    CHECK(twopc_find(&twopc->coordinators, &query->id) == NULL);

    struct decision *decision = twopc_find(&twopc->decisions, &query->id);
    if (decision == NULL) {
        twopc_answer(twopc, query, TWOPC_ABORT);
    } else if (decision->batch == 0) {
        send_commit(twopc, decision, query->peer);
    }
}

void decisions_acknowledge(struct twopc *twopc, const struct twopc_message *committed)
{
    struct decision *decision = twopc_find(&twopc->decisions, &committed->id);
    if (decision == NULL || decision->batch != 0) return;
    decision->waiting &= ~TWOPC_BIT(committed->peer.shard);
    if (decision->waiting == 0) decision->due_ms = twopc->core->now_ms + DELETE_DELAY_MS;
}

static void announce(struct twopc *twopc, struct decision *decision, enum twopc_type outcome)
{
    const struct intent_id *id = &decision->entry.id;
    TWOPC_EACH(shard, decision->waiting) {
        if (twopc_is_removed(twopc, shard, id)) decision->waiting &= ~TWOPC_BIT(shard);
        if (outcome == TWOPC_COMMIT) {
            send_commit(twopc, decision, twopc_leader(twopc, shard));
        } else {
            twopc_link_notify(twopc->core, twopc_leader(twopc, shard), outcome, id);
        }
    }
}

/* False if @decision is no longer needed. */
static bool advance(struct twopc *twopc, struct decision *decision)
{
    struct shard *shard = twopc->shard;
    const uint64_t now_ms = twopc->core->now_ms;
    if (!decision->is_checked &&
        !view_find(shard, RESERVED_SPACE, key_of(twopc, decision), false).exists) {
        announce(twopc, decision, TWOPC_ABORT);
        return false;
    }
    decision->is_checked = true;
    if (decision->batch > shard->batches.retired_number) return true;
    if (decision->batch != 0) {
        decision->batch = 0;
        decision->is_delayed = true;
        decision->due_ms = now_ms + COMMIT_DELAY_MS;
    }
    const bool goes_now = (decision->waiting & twopc->contacted) != 0 ||
                          now_ms < twopc->contended_ms + CONTENDED_MS;
    const bool is_due = (decision->is_delayed && goes_now) || twopc_is_due(twopc, decision->due_ms);
    if (decision->waiting == 0 && (is_due || !batches_open_empty(&shard->batches)) &&
        shard_ready(shard) && !shard_is_full(shard) && shard_may_delete(shard)) {
        view_change(shard, (struct effect){.kind = EFFECT_DELETE, .key = key_of(twopc, decision)});
        return false;
    }
    if (is_due && !load_time(twopc, decision)) {
        (void)twopc_is_due(twopc, now_ms + 1); /* Only schedules the retry. */
    } else if (is_due) {
        announce(twopc, decision, TWOPC_COMMIT);
        decision->is_delayed = false;
        decision->due_ms = now_ms + TWOPC_RETRY_MS;
        (void)twopc_is_due(twopc, decision->due_ms); /* Only schedules it. */
    }
    return true;
}

void decisions_turn(struct twopc *twopc)
{
    LIST_EACH(struct decision, decision, &twopc->decisions.all, entry.all) {
        if (!advance(twopc, decision)) destroy(twopc, decision);
    }
}
