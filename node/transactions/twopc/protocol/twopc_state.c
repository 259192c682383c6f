#include "node/transactions/twopc/protocol/twopc_state.h"

#include "node/metadata/map/shard_loss.h"
#include "node/replication/bus/shard_status.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/transactions/twopc/protocol/twopc_link.h"
#include "raft/lease.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define ANSWERS_MAX 4096u

void twopc_insert(struct twopc_table *table, struct twopc_entry *entry, const struct intent_id *id)
{
    entry->id = *id;
    hashtable_insert(&table->by_id, &entry->node, hash64(id, sizeof *id));
    list_append(&table->all, &entry->all);
}

void *twopc_find(const struct twopc_table *table, const struct intent_id *id)
{
    const uint64_t hash = hash64(id, sizeof *id);
    HASHTABLE_EACH(struct twopc_entry, entry, &table->by_id, hash, node) {
        if (memcmp(&entry->id, id, sizeof *id) == 0) return entry;
    }
    return NULL;
}

void twopc_remove(struct twopc_table *table, struct twopc_entry *entry)
{
    CHECK(table->by_id.count > 0);
    CHECK(!list_empty(&entry->all));

    hashtable_remove(&table->by_id, &entry->node);
    list_remove(&entry->all);
}

struct bus_address twopc_leader(const struct twopc *twopc, uint64_t shard)
{
    if (shard == twopc->shard->id) return bus_self(twopc->core);
    return (struct bus_address){.node = shard_status_leader(twopc->core, (uint32_t)shard),
                                .shard = (uint8_t)shard};
}

bool twopc_is_removed(const struct twopc *twopc, uint64_t shard, const struct intent_id *id)
{
    const struct shard_map *map = twopc->core->sharding->map;
    if (shard >= SHARDS_MAX) return true;
    if (map == NULL || map->version < intent_id_map_version(id) || shard == 0) return false;
    return map->shards[shard].state == SHARD_ABSENT || shard_loss_is_declared(map, (uint32_t)shard);
}

void twopc_answer(struct twopc *twopc, const struct twopc_message *question, enum twopc_type type)
{
    const struct twopc_queued_answer answer = {.round = lease_bypass(twopc->shard->replica),
                                               .to = question->peer,
                                               .id = question->id,
                                               .type = type};
    /* An unanswered question is repeated. */
    if (twopc->answers.size < ANSWERS_MAX * sizeof answer)
        buf_append(&twopc->answers, &answer, sizeof answer);
}

bool twopc_is_due(struct twopc *twopc, uint64_t time_ms)
{
    if (twopc->core->now_ms >= time_ms) return true;
    if (time_ms < twopc->deadline_ms) twopc->deadline_ms = time_ms;
    return false;
}
