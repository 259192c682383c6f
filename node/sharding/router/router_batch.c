#include "node/sharding/router/router_batch.h"

#include "node/commands/multi/txn.h"
#include "node/config/config.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/replication/forwarding/forward.h"
#include "node/runtime/context.h"
#include "node/runtime/reply_scan.h"
#include "node/sharding/router/router_fence.h"
#include "node/sharding/router/router_inner.h"
#include "storage/base/check.h"

/* A batch locks its keys until it commits, and its reply is built without flow control. */
#define ROUTER_BATCH_COUNT_MAX 256u
#define ROUTER_BATCH_SIZE_MAX (256u * KIB)

enum router_batching router_batch_classify(const struct router_client *client,
                                           const struct call *call)
{
    const struct command *command = call->command;
    const uint32_t excluded = CMD_LOCAL | CMD_HERE | CMD_LEADER | CMD_APPLIED | CMD_ALONE |
                              CMD_BLOCKS | CMD_RETRYABLE | CMD_SUBCOMMANDS;
    if (command->kind != COMMAND_ORDINARY || (command->flags & excluded) != 0)
        return BATCHING_NEVER;
    /* Only the upstream session of a key's own shard can track it. */
    if (tracking_of(client->session) != NULL) return BATCHING_NEVER;
    if ((command->flags & CMD_WRITE) != 0) return BATCHING_ALLOWED;
    /* A local read must not come to depend on a quorum. */
    return client->router->core->config->reads == CONFIG_READS_LOCAL ? BATCHING_NEVER
                                                                     : BATCHING_READ;
}

/* Returns the number of leading requests that form a batch, or 0 if they need only one shard. */
static uint32_t batch_count(struct router_client *client)
{
    uint64_t shards = 0;
    uint64_t size = 0;
    uint32_t count = 0;
    for (; count < client->route.queue.count && count < ROUTER_BATCH_COUNT_MAX; count++) {
        const struct pending_request *request = router_request_at(client, count);
        const uint8_t shard = client->router->owners[request->database][request->slot];
        size += request->size;
        if (request->batching == BATCHING_NEVER || router_batch_is_divided(request) ||
            request->answer != SESSION_ASK || request->is_postponed || size > ROUTER_BATCH_SIZE_MAX)
            break;
        /* The commands ahead of one for an unavailable shard need not wait for it. */
        if ((shards & ROUTER_BIT(shard)) == 0 && router_replica(client->router, shard) == 0) break;
        shards |= ROUTER_BIT(shard);
    }
    return (shards & (shards - 1)) != 0 ? count : 0;
}

uint32_t router_batch_put_part(struct slice bytes, struct buf *out)
{
    struct resp_parser parser;
    struct reader reader = reader_of(bytes);
    const uint64_t count = reply_read_number(&reader, RESP_ARRAY);
    if (count > 0) { /* Unless the command is inline, its arguments are encoded already. */
        resp_put_bulk(
            out, slice_of(bytes.data + 1, (uint64_t)(reader.at - bytes.data) - strlen("*\r\n")));
        buf_append(out, reader.at, (uint64_t)(reader.end - reader.at));
        return 1 + (uint32_t)count;
    }
    const struct call call = router_parse(&parser, bytes);
    resp_put_decimal(out, call.count);
    for (uint32_t i = 0; i < call.count; i++) resp_put_bulk(out, call.args[i]);
    resp_parser_close(&parser);
    return 1 + call.count;
}

bool router_batch_send(struct router_client *client)
{
    struct router *router = client->router;
    const struct pending_request *first = router_request_at(client, 0);
    const uint32_t count = client->detour.is_active ? 0 : batch_count(client);
    if (count == 0) return false;
    struct router_upstream *upstream = router_upstream_get(
        client, router->owners[first->database][first->slot]);
    if (upstream == NULL) return false;
    router_upstream_sync(client, upstream);
    CHECK(upstream->pending_count == 0);
    upstream->pending_count = upstream->batch_count = count;

    const uint8_t *bytes = pending_bytes(&client->route.queue, 0).data;
    uint32_t arg_count = 0;
    uint64_t written = 0;
    router->scratch.size = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct pending_request *request = router_request_at(client, i);
        arg_count += router_batch_put_part(slice_of(bytes, request->size), &router->scratch);
        bytes += request->size;
        request->upstream = upstream;
        if (request->is_write)
            written |= ROUTER_BIT(router->owners[request->database][request->slot]);
    }
    client->written |= written;
    router_fence_pending(router, client->session, written & ~ROUTER_BIT(upstream->to.shard));
    struct buf head = {0};
    resp_put_array(&head, 3 + arg_count);
    resp_put_text(&head, written != 0 ? TXN_BATCH_WRITE : TXN_BATCH_READ);
    resp_put_text(&head, "");
    resp_put_decimal(&head, 0); /* It watches no keys. */
    channel_write(upstream->channel, buf_slice(&head));
    channel_write(upstream->channel, buf_slice(&router->scratch));
    buf_close(&head);
    return true;
}

void router_batch_receive(struct router_client *client, struct slice reply)
{
    struct router_upstream *upstream = router_request_at(client, 0)->upstream;
    struct reader reader = reader_of(reply);
    CHECK(upstream->batch_count > 0);

    if (reply_read_number(&reader, RESP_ARRAY) == upstream->batch_count) {
        upstream->batch_count = 0;
        router_upstream_consume(upstream);
        return;
    }
    if (reply.data[0] != RESP_ERROR || forward_reply_begins(reply, "-UNCERTAIN")) {
        router_retry_after(client, INPUT_LOST, reply);
        return;
    }
    /* A locked key concerns only this batch. After any other error, the batches of the later requests would probably
     * be rejected too, each after its own timeout. */
    const uint32_t count = forward_reply_begins(reply, "-TRYAGAIN") ? upstream->batch_count
                                                                    : client->route.queue.count;
    for (uint32_t i = 0; i < count; i++) {
        struct pending_request *request = router_request_at(client, i);
        if (!router_batch_is_divided(request)) request->batching = BATCHING_NEVER;
    }
    router_retry_after(client, INPUT_RETURNED, reply);
}
