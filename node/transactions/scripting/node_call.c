#include "node/transactions/scripting/node_call.h"

#include "node/acl/login.h"
#include "node/commands/command.h"
#include "node/commands/subcommand.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/session/session.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define RESEND_MS 1000u /* A core under repair drops messages. */
#define KEPT_MS 2000u
#define UNUSED_REPLIES_MAX 4u
#define FREED_COUNT_MAX 256u /* Per iteration. */

/* The calls of one session's current command. */
struct caller {
    struct hashtable_node link;
    struct list all;
    uint64_t session_id, command_count;
    uint64_t used_ms;
    struct buf replies; /* For each call: u64 key_of(), sized reply. */
    uint32_t reply_count;
    /* The call without a reply. */
    uint64_t key, ticket; /* The ticket is 0 if there is none. */
    uint64_t sent_ms;
};

struct node_calls {
    struct hashtable callers; /* By session id. */
    struct list all;          /* The least recently used is first. */
    uint64_t last_ticket;
};

bool node_call_is_needed(const struct eval *part)
{
    /* A subcommand that may run ahead of other commands depends on no state. */
    return part->shard->id != 0 && part->command->routing == ROUTING_REPLICA &&
           (subcommand_flags(part->command, part->args, part->count) & SUBCOMMAND_RUNS_AHEAD) == 0;
}

/* ---- the script's core ------------------------------------------------------------------------ */

static struct caller *find(const struct node_calls *calls, uint64_t session_id)
{
    const uint64_t hash = hash64(&session_id, sizeof session_id);
    HASHTABLE_EACH(struct caller, caller, &calls->callers, hash, link) {
        if (caller->session_id == session_id) return caller;
    }
    return NULL;
}

static void destroy(struct node_calls *calls, struct caller *caller)
{
    hashtable_remove(&calls->callers, &caller->link);
    list_remove(&caller->all);
    buf_close(&caller->replies);
    mem_free(caller);
}

static struct caller *caller_of(struct core *core, const struct session *session)
{
    struct node_calls *calls = core->sharding->node_calls;
    if (calls == NULL) {
        calls = core->sharding->node_calls = mem_zero(sizeof *calls);
        list_init(&calls->all);
    }
    struct caller *caller = find(calls, session->id);
    if (caller != NULL && caller->command_count != session->command_count) {
        destroy(calls, caller);
        caller = NULL;
    }
    if (caller == NULL) {
        caller = mem_zero(sizeof *caller);
        caller->session_id = session->id;
        caller->command_count = session->command_count;
        list_init(&caller->all);
        hashtable_insert(&calls->callers, &caller->link, hash64(&session->id, sizeof session->id));
    }
    caller->used_ms = core->now_ms;
    list_remove(&caller->all);
    list_append(&calls->all, &caller->all);
    return caller;
}

/* A script that runs again may make other calls. */
static uint64_t key_of(const struct eval *part, uint32_t number)
{
    uint64_t key = (uint64_t)number << 16 | (uint64_t)part->selected << 8 | (uint8_t)part->protocol;
    for (uint32_t i = 0; i < part->count; i++)
        key = hash64_seeded(part->args[i].data, part->args[i].size, key);
    return key;
}

static void send_request(const struct eval *part, struct caller *caller)
{
    struct core *core = part->core;
    const struct session *session = part->session;
    struct buf login = {0};
    struct buf body = {0};
    caller->ticket = ++core->sharding->node_calls->last_ticket;
    caller->sent_ms = core->now_ms;
    login_encode_upstream(core, session, &login);
    buf_u64(&body, session->id);
    buf_u64(&body, caller->ticket);
    buf_u8(&body, (uint8_t)part->protocol);
    buf_u8(&body, session->mode);
    buf_u8(&body, part->selected);
    buf_u8(&body, session->is_tls);
    buf_u8(&body, session->is_internal);
    buf_sized(&body, buf_slice(&login));
    for (uint32_t i = 0; i < part->count; i++) buf_sized(&body, part->args[i]);
    bus_send(core, (struct bus_address){.node = bus_self(core).node}, BUS_NODE_CALL,
             buf_slice(&body));
    buf_close(&login);
    buf_close(&body);
}

bool node_call_run(struct eval *part, uint32_t number, bool may_restart)
{
    struct caller *caller = caller_of(part->core, part->session);
    const uint64_t key = key_of(part, number);
    for (struct reader replies = reader_of(buf_slice(&caller->replies));
         replies.at != replies.end;) {
        const bool is_match = reader_u64(&replies) == key;
        const struct slice reply = reader_sized(&replies);
        if (!is_match) continue;
        buf_append(part->out, reply.data, reply.size);
        if (!may_restart) destroy(part->core->sharding->node_calls, caller);
        return true;
    }
    if (caller->ticket == 0 || caller->key != key ||
        part->core->now_ms - caller->sent_ms >= RESEND_MS) {
        caller->key = key;
        send_request(part, caller);
    }
    return false;
}

bool node_call_diverges(const struct eval *part, uint32_t number)
{
    return caller_of(part->core, part->session)->reply_count > number + UNUSED_REPLIES_MAX;
}

static void receive_reply(struct node_calls *calls, struct reader *reader)
{
    struct caller *caller = calls != NULL ? find(calls, reader_u64(reader)) : NULL;
    if (caller == NULL || caller->ticket != reader_u64(reader)) return;
    caller->ticket = 0;
    caller->reply_count++;
    buf_u64(&caller->replies, caller->key);
    buf_sized(&caller->replies, slice_of(reader->at, (uint64_t)(reader->end - reader->at)));
}

void node_call_turn(struct core *core)
{
    struct node_calls *calls = core->sharding->node_calls;
    for (uint32_t i = 0; calls != NULL && !list_empty(&calls->all) && i < FREED_COUNT_MAX; i++) {
        struct caller *caller = LIST_ITEM(calls->all.next, struct caller, all);
        if (core->now_ms - caller->used_ms < KEPT_MS) return;
        destroy(calls, caller);
    }
}

void node_call_close(struct core *core)
{
    struct node_calls *calls = core->sharding->node_calls;
    if (calls == NULL) return;
    LIST_EACH(struct caller, caller, &calls->all, all) destroy(calls, caller);
    mem_free(calls);
    core->sharding->node_calls = NULL;
}

/* ---- core 0 ----------------------------------------------------------------------------------- */

/* Executes the call in a session that stands for the script's, whose core has checked the permissions. */
static void execute(struct core *core, struct reader *request, struct buf *reply)
{
    struct session *session = session_create(SESSION_UPSTREAM, 0, NULL, core->now_ms);
    struct buf args = {0};
    session->protocol = reader_u8(request);
    session->mode = reader_u8(request);
    session->database = reader_u8(request);
    session->is_tls = reader_u8(request) != 0;
    const bool is_internal = reader_u8(request) != 0;
    login_init(core, session);
    const bool has_user = login_decode_upstream(core, session, reader_sized(request)) &&
                          session->user != NULL;
    session->is_internal = is_internal;
    while (request->at != request->end) {
        const struct slice arg = reader_sized(request);
        CHECK(!request->bad);
        buf_append(&args, &arg, sizeof arg);
    }

    const struct slice *words = (const struct slice *)(const void *)args.data;
    CHECK(words != NULL);
    struct eval eval = eval_begin(core->shard, session, command_find(words[0]), words,
                                  (uint32_t)(args.size / sizeof *words));
    eval.out = reply;
    eval.is_scripted = true;
    if (has_user) {
        eval.command->function(&eval);
    } else {
        resp_put_error(reply, "NOPERM the user of the script has been removed or disabled");
    }
    CHECK(!eval.is_later);
    buf_close(&args);
    login_close(core, session);
    session_free(session);
}

void node_call_receive(struct core *core, const struct bus_message *message)
{
    struct reader reader = reader_of(message->body);
    struct buf reply = {0};
    if (message->from.node != message->to.node) return;
    if (message->to.shard != 0) {
        receive_reply(core->sharding->node_calls, &reader);
        return;
    }
    buf_u64(&reply, reader_u64(&reader));
    buf_u64(&reply, reader_u64(&reader));
    execute(core, &reader, &reply);
    bus_send(core, message->from, BUS_NODE_CALL, buf_slice(&reply));
    buf_close(&reply);
}
