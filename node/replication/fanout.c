#include "node/replication/fanout.h"

#include "node/config/config.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define TIMEOUT_MS 2000u /* Or the election timeout, if that is longer. */
#define PROBE_MS 500u
#define LISTS_MAX                                                                                  \
    4u /* Lists are large: more at once would use memory, and time out in the peers' queues. */
#define CONGESTED_SIZE (4u * MIB)

STATIC_CHECK(FANOUT_BODY_SIZE_MAX + KIB <= PEER_WHOLE_SIZE_MAX, "a frame travels whole");

struct pending_call {
    struct list all;
    struct hashtable_node link;
    uint32_t number;
    bool is_counted; /* In fanout.list_count. */
    uint64_t session_id, until_ms;
    uint64_t awaited[PEERS_MAX]; /* Node ids by place; 0: no reply is due. */
    struct fanout_reply sum;
};

void fanout_init(struct fanout *fanout)
{
    list_init(&fanout->calls);
    list_init(&fanout->requests);
}

static void free_call(struct fanout *fanout, struct pending_call *call)
{
    list_remove(&call->all);
    hashtable_remove(&fanout->table, &call->link);
    buf_close(&call->sum.text);
    mem_free(call);
}

static void free_request(struct fanout_request *request)
{
    list_remove(&request->all);
    buf_close(&request->body);
    mem_free(request);
}

void fanout_close(struct fanout *fanout)
{
    LIST_EACH(struct pending_call, call, &fanout->calls, all) free_call(fanout, call);
    LIST_EACH(struct fanout_request, request, &fanout->requests, all) free_request(request);
    mem_free(fanout->table.buckets);
}

static uint64_t deadline(const struct core *core)
{
    const uint64_t election_ms = core->config->election_timeout_ms;
    return core->now_ms + (election_ms > TIMEOUT_MS ? election_ms : TIMEOUT_MS);
}

/* ---- calls ----------------------------------------------------------------------------------- */

/* A reply to this node's previous process must not match a call. */
static uint64_t call_id(const struct core *core, uint32_t number)
{
    return hash64_seeded("fanout", 6, core->seed) << 32 | number;
}

static struct pending_call *find_call(const struct core *core, uint64_t id)
{
    HASHTABLE_EACH(struct pending_call, call, &core->fanout->table, id, link) return call;
    return NULL;
}

static bool is_reachable(const struct peer *peer)
{
    return peer->is_connected && peer->level >= WIRE_LEVEL_CHUNKS;
}

static void send_to_all(struct core *core, uint64_t id, enum fanout_kind kind, struct slice body)
{
    struct buf frame = {0};
    CHECK(body.size <= FANOUT_BODY_SIZE_MAX);
    buf_u64(&frame, id);
    buf_u8(&frame, (uint8_t)kind);
    buf_append(&frame, body.data, body.size);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct peer *peer = &core->peers->list[i];
        /* If the frame is dropped, the call times out. */
        if (is_reachable(peer)) (void)peer_send(core->peers, peer, WIRE_FANOUT, buf_slice(&frame));
    }
    buf_close(&frame);
}

void fanout_send(struct core *core, enum fanout_kind kind, struct slice body)
{
    send_to_all(core, 0, kind, body);
}

bool fanout_may_wait(const struct eval *eval)
{
    return eval->session->kind == SESSION_CLIENT && eval->out == &eval->session->out;
}

bool fanout_has_begun(const struct eval *eval)
{
    return eval->session->head.acks.fanout != 0;
}

static void begin(struct core *core, struct session *session, enum fanout_kind kind,
                  struct slice body)
{
    struct fanout *fanout = core->fanout;
    struct pending_call *call = mem_zero(sizeof *call);
    fanout->number = fanout->number % UINT32_MAX + 1;
    fanout->is_busy = true;
    call->number = session->head.acks.fanout = fanout->number;
    call->is_counted = kind == FANOUT_LIST;
    fanout->list_count += call->is_counted;
    call->session_id = session->id;
    call->until_ms = deadline(core);
    list_append(&fanout->calls, &call->all);
    hashtable_insert(&fanout->table, &call->link, call_id(core, call->number));

    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (is_reachable(peer)) call->awaited[i] = peer->identity.node_id;
    }
    send_to_all(core, call_id(core, call->number), kind, body);
}

static void admit_next_list(struct core *core, struct pending_call *call)
{
    if (!call->is_counted) return;
    call->is_counted = false;
    core->fanout->list_count--;
    core->more = true;
}

static bool is_complete(struct core *core, struct pending_call *call)
{
    bool is_waiting = false;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (call->awaited[i] == 0) continue;
        if (core->now_ms >= call->until_ms) core->fanout->is_silent[i] = true;
        if (peer->is_connected && !core->fanout->is_silent[i]) {
            is_waiting = true;
        } else {
            call->sum.missing_node = call->awaited[i];
            call->awaited[i] = 0;
        }
    }
    return !is_waiting;
}

const struct fanout_reply *fanout_call(struct eval *eval, enum fanout_kind kind, struct slice body)
{
    static const struct fanout_reply empty = {0};
    struct core *core = eval->core;
    if (!fanout_may_wait(eval)) {
        if (core->shard->id == 0) fanout_send(core, kind, body);
        return &empty;
    }
    if (!fanout_has_begun(eval)) {
        eval_defer_local(eval, kind == FANOUT_LIST && core->fanout->list_count >= LISTS_MAX,
                         WAIT_PEERS);
        if (eval->is_later) return NULL;
        begin(core, eval->session, kind, body);
    }

    struct pending_call *call = find_call(core, call_id(core, eval->session->head.acks.fanout));
    CHECK(call != NULL);
    eval_defer_local(eval, !is_complete(core, call), WAIT_PEERS);
    if (eval->is_later) return NULL;
    admit_next_list(core, call);
    return &call->sum;
}

void fanout_end(struct eval *eval)
{
    eval->session->head.acks.fanout = 0;
}

static enum err receive_reply(struct core *core, const struct peer *peer, struct reader *reader)
{
    struct pending_call *call = find_call(core, reader_u64(reader));
    const bool is_last = reader_u8(reader) != 0;
    const uint32_t count = reader_u32(reader);
    if (reader->bad) return ERR_CORRUPT;
    if (peer == NULL) return OK;
    core->fanout->is_silent[peer - core->peers->list] = false;
    if (call == NULL) return OK;

    uint64_t *awaited = &call->awaited[peer - core->peers->list];
    if (*awaited != peer->identity.node_id) return OK;
    buf_append(&call->sum.text, reader->at, (uint64_t)(reader->end - reader->at));
    if (!is_last) return OK;
    call->sum.count += count;
    if (count > 0) call->sum.node = *awaited;
    *awaited = 0;
    return OK;
}

/* ---- requests of other nodes ----------------------------------------------------------------- */

enum err fanout_receive(struct core *core, const struct wire_frame *frame)
{
    struct reader reader = reader_of(frame->body);
    if (core->shard->id != 0) return ERR_CORRUPT;
    if (frame->type == WIRE_FANOUT_REPLY)
        return receive_reply(core, peers_find(core->peers, frame->from), &reader);
    const uint64_t call = reader_u64(&reader);
    const uint8_t kind = reader_u8(&reader);
    if (reader.bad) return ERR_CORRUPT;

    struct fanout_request *request = mem_alloc(sizeof *request);
    *request = (struct fanout_request){.node = frame->from, .call = call, .kind = kind};
    buf_append(&request->body, reader.at, (uint64_t)(reader.end - reader.at));
    list_append(&core->fanout->requests, &request->all);
    core->fanout->is_busy = true;
    return OK;
}

bool fanout_may_reply(struct core *core, const struct fanout_request *request)
{
    const struct peer *peer = peers_find(core->peers, request->node);
    return request->kind != FANOUT_LIST || peer == NULL || peer_queued(peer) < CONGESTED_SIZE;
}

/* The frames of several nodes interleave, so each ends with a line. */
static uint64_t chunk_size(struct slice text)
{
    if (text.size <= FANOUT_BODY_SIZE_MAX) return text.size;
    const uint8_t *end = memrchr(text.data, '\n', FANOUT_BODY_SIZE_MAX);
    CHECK(end != NULL);
    return (uint64_t)(end - text.data) + 1;
}

void fanout_reply(struct core *core, struct fanout_request *request,
                  const struct fanout_reply *reply)
{
    struct peer *peer = peers_find(core->peers, request->node);
    struct slice rest = buf_slice(&reply->text);
    struct buf frame = {0};
    while (peer != NULL && request->call != 0) {
        const uint64_t size = chunk_size(rest);
        frame.size = 0;
        buf_u64(&frame, request->call);
        buf_u8(&frame, size == rest.size);
        buf_u32(&frame, (uint32_t)reply->count);
        buf_append(&frame, rest.data, size);
        if (!peer_send(core->peers, peer, WIRE_FANOUT_REPLY, buf_slice(&frame)) ||
            size == rest.size)
            break;
        rest = slice_of(rest.data + size, rest.size - size);
    }
    buf_close(&frame);
    free_request(request);
}

/* Other frames prove nothing: a node that repairs its log, or does not hear this one, sends them too. Returns whether
 * any peer is silent. */
static bool probe_silent(struct core *core)
{
    struct fanout *fanout = core->fanout;
    bool has_silent = false;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if (!is_reachable(&core->peers->list[i])) fanout->is_silent[i] = false;
        has_silent |= fanout->is_silent[i];
    }
    if (has_silent && core->now_ms >= fanout->probe_ms) {
        fanout->probe_ms = core->now_ms + PROBE_MS;
        send_to_all(core, call_id(core, 0), FANOUT_PROBE, slice_text(""));
    }
    return has_silent;
}

void fanout_reap(struct core *core)
{
    struct fanout *fanout = core->fanout;
    LIST_EACH(struct pending_call, call, &fanout->calls, all) {
        const struct session *session = sessions_find(core, call->session_id);
        const bool is_over = session == NULL || session->head.acks.fanout != call->number;
        if (is_over || core->now_ms >= call->until_ms) admit_next_list(core, call);
        if (is_over) free_call(fanout, call);
    }
    LIST_EACH(struct fanout_request, request, &fanout->requests, all) {
        if (request->until_ms == 0) request->until_ms = deadline(core);
        if (core->now_ms >= request->until_ms) free_request(request);
    }
    fanout->is_busy = probe_silent(core) || !list_empty(&fanout->calls) ||
                      !list_empty(&fanout->requests);
}
