#include "node/sharding/router/router_round.h"

#include "node/engine/shard.h"
#include "node/sharding/router/router_inner.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* The first attempt may have old floors, and the second may meet the resolution of the client's own last write. */
#define ATTEMPTS_MAX 3u

/* All nodes are members of shard 0. */
bool router_round_is_supported(const struct router *router)
{
    const struct shard *shard = router->core->shard;
    return peers_level(shard->peers, shard->version.assumed, 0) >= WIRE_LEVEL_CHUNKS;
}

void router_round_add(struct router_client *client, uint64_t shard)
{
    struct router_round *round = client->round;
    CHECK(round->pending == 0);
    round->shards |= ROUTER_BIT(shard);
    round->parts[shard] = (struct router_round_part){.floor = client->router->floors[shard]};
}

struct router_round *router_round_begin(struct router_client *client, uint64_t shards)
{
    CHECK(client->round == NULL);
    struct router_round *round = mem_alloc(sizeof *round);
    memset(round, 0, offsetof(struct router_round, parts));
    client->round = round;
    ROUTER_EACH(shard, shards) router_round_add(client, shard);
    if (client->conflict_count == 0) client->first_round_ms = client->router->core->now_ms;
    return round;
}

void router_round_send(struct router_client *client, uint64_t shard, const char *name,
                       uint32_t count, struct slice args)
{
    struct router_round *round = client->round;
    const uint64_t bit = ROUTER_BIT(shard);
    CHECK((round->shards & ~round->pending & bit) != 0);

    uint64_t *sets[] = {&round->unchanged, &round->changed, &round->declined, &round->failed,
                        &round->lost};
    for (uint32_t i = 0; i < sizeof sets / sizeof sets[0]; i++) *sets[i] &= ~bit;
    struct router_upstream *upstream = router_upstream_get(client, shard);
    if (upstream == NULL) {
        round->lost |= bit;
        return;
    }
    CHECK(upstream->pending_count == 0);
    router_upstream_sync(client, upstream);
    upstream->pending_count++;
    round->pending |= bit;

    struct buf *head = &client->router->scratch;
    head->size = 0;
    resp_put_array(head, 2 + count);
    resp_put_text(head, name);
    floor_put(&round->parts[shard].floor, head);
    channel_write(upstream->channel, buf_slice(head));
    channel_write(upstream->channel, args);
}

/* Returns the set that @shard joins. */
static uint64_t *receive(struct router_client *client, uint64_t shard, struct slice bytes)
{
    struct router_round *round = client->round;
    struct router_round_part *part = &round->parts[shard];
    struct floor *newest = &client->router->floors[shard];
    struct floor_reply reply;
    part->reply.size = 0;
    buf_append(&part->reply, bytes.data, bytes.size);
    part->body = buf_slice(&part->reply);
    if (bytes.data[0] == RESP_ERROR) return &round->failed;
    if (!floor_decode_reply(part->body, &reply)) return &round->lost;

    part->body = reply.body;
    part->slot_count = reply.slot_count;
    if (reply.floor.cluster_id != newest->cluster_id || reply.floor.revision > newest->revision)
        *newest = reply.floor;
    if (reply.verdict == FLOOR_DECLINED) return &round->declined;
    return reply.verdict == FLOOR_UNCHANGED ? &round->unchanged : &round->changed;
}

void router_round_poll(struct router_client *client)
{
    struct router_round *round = client->round;
    struct slice bytes;
    ROUTER_EACH(shard, round->pending) {
        struct router_upstream *upstream = client->upstreams[shard];
        const enum router_input input = router_upstream_read(client, upstream, READ_WHOLE, &bytes);
        if (input == INPUT_NONE && !router_upstream_is_superseded(client, upstream)) continue;
        round->pending &= ~ROUTER_BIT(shard);
        if (input == INPUT_REPLY) {
            *receive(client, shard, bytes) |= ROUTER_BIT(shard);
            router_upstream_consume(upstream);
            upstream->pending_count--;
        } else {
            round->lost |= ROUTER_BIT(shard);
            router_upstream_close(client, upstream);
        }
    }
}

/* No slot has two owners at one instant, so the sum suffices. During a cutover, some have none. */
bool router_round_covers_database(const struct router_round *round)
{
    uint32_t slot_count = 0;
    ROUTER_EACH(shard, round->shards) slot_count += round->parts[shard].slot_count;
    return round->unchanged == round->shards && slot_count == SLOT_COUNT;
}

void router_round_end(struct router_client *client)
{
    struct router_round *round = client->round;
    ROUTER_EACH(shard, round->pending) router_upstream_close(client, client->upstreams[shard]);
    ROUTER_EACH(shard, round->shards) buf_close(&round->parts[shard].reply);
    mem_free(round);
    client->round = NULL;
}

bool router_round_may_retry(struct router_client *client)
{
    client->router->core->shard->distributed.stats.conflict_count++;
    if (++client->conflict_count < ATTEMPTS_MAX) return true;
    router_round_count(client, false);
    return false;
}

void router_round_count(struct router_client *client, bool is_validated)
{
    struct distributed_stats *stats = &client->router->core->shard->distributed.stats;
    stats->read_count += is_validated;
    stats->validated_count += is_validated;
    stats->fallback_count += !is_validated;
    client->conflict_count = 0;
}
