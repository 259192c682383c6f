#include "node/sharding/router/routed.h"

#include "node/acl/login.h"
#include "node/commands/ranges/query.h"
#include "node/commands/subcommand.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/pubsub/push.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/replication/discovery/slot_share.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "node/session/traceparent.h"
#include "node/sharding/global/global.h"
#include "node/sharding/router/merge.h"
#include "storage/base/hash.h"

enum state_flag {
    READONLY = 1,
    REDIRECTS = 2,
    NO_TOUCH = 4,
    WORKER = 8,
    EXEC_TRACE = 16,
    NO_EVICT = 32
};

/* ---- connection state ------------------------------------------------------------------------- */

void routed_put_message(struct slice message, struct buf *out)
{
    const struct slice args[] = {slice_text(ROUTED_MESSAGE_NAME), message};
    resp_put_command(out, args, 2);
}

void routed_put_login_state(const struct session *client, struct buf *out)
{
    const char *user = login_name(client);
    buf_u8(out, ROUTED_STATE);
    buf_u8(out, client->protocol);
    buf_u8(out, client->database);
    buf_u8(out,
           (uint8_t)((client->is_readonly ? READONLY : 0) | (client->redirects ? REDIRECTS : 0) |
                     (client->no_touch ? NO_TOUCH : 0) | (client->client.is_worker ? WORKER : 0) |
                     (client->is_trace_for_exec ? EXEC_TRACE : 0) |
                     (client->no_evict ? NO_EVICT : 0)));
    /* The channel carries the login. This hash only makes the state differ when the login does. */
    buf_u64(out, hash64_seeded(user, strlen(user), client->login->way));
    buf_sized(out, slice_text(client->name != NULL ? client->name : ""));
    buf_sized(out, slice_text(client->trace != NULL ? client->trace : ""));
}

void routed_put_state(const struct session *client, struct buf *out)
{
    const struct tracker *tracker = tracking_of(client);
    routed_put_login_state(client, out);
    if (tracker == NULL) return;
    buf_u8(out, (uint8_t)tracker->flags);
    LIST_EACH(const struct tracking_prefix, prefix, &tracker->prefixes, of_tracker)
        buf_sized(out, buf_slice(&prefix->span.from));
}

/* Prefixes are only added, since the router reconnects when tracking is turned off. */
static void read_tracking(struct core *core, struct session *session, struct reader *state)
{
    struct tracker *tracker = tracking_start(core, session);
    tracker->flags = reader_u8(state);
    if (core->shard->id == 0) { /* The client's own session gets these broadcasts. */
        tracker->flags &= ~(uint32_t)TRACKING_BCAST;
        return;
    }
    for (uint32_t i = 0; state->at != state->end && i < TRACKING_PREFIXES_MAX; i++) {
        const struct slice prefix = reader_sized(state);
        if (prefix.size > TRACKING_PREFIX_SIZE_MAX) state->bad = true;
        if (state->bad) return;
        if (prefix.size == 0) {
            tracking_match_all_keys(core, tracker);
        } else if (i >= tracker->prefix_count) {
            tracking_add_prefix(core, tracker, prefix);
        }
    }
}

static void read_state(struct core *core, struct session *session, struct reader *state)
{
    session->protocol = reader_u8(state) == 3 ? 3 : 2;
    session->database = reader_u8(state) % SPACE_DATABASES;
    const uint8_t flags = reader_u8(state);
    (void)reader_u64(state); /* See routed_put_state(). */
    const struct slice name = reader_sized(state);
    traceparent_drop(session);
    if (!traceparent_set(session, reader_sized(state), (flags & EXEC_TRACE) != 0) ||
        name.size > CLIENT_TEXT_SIZE_MAX)
        state->bad = true;
    if (state->bad) return;
    session_set_text(&session->name, name);
    session->is_readonly = (flags & READONLY) != 0;
    session->redirects = (flags & REDIRECTS) != 0;
    session->no_evict = (flags & NO_EVICT) != 0;
    session->no_touch = (flags & NO_TOUCH) != 0;
    session->client.is_worker = session->client.may_be_worker = (flags & WORKER) != 0;
    session->client.is_routed = true;
    session->login->is_sent = false;
    if (state->at != state->end) read_tracking(core, session, state);
}

bool routed_is_message(const struct session *session, const struct call *call)
{
    /* After its first request, a pipe may carry a client's bytes. */
    return session_is_upstream(session) &&
           (session->client.is_routed || session->command_count == 0) && call->count == 2 &&
           slice_equal(call->args[0], slice_text(ROUTED_MESSAGE_NAME));
}

static void reply_slots(struct shard *shard, struct session *session)
{
    struct buf reply = {0};
    buf_u64(&reply, ownership_version(shard, session->database));
    coverage_encode(ownership_get(shard, session->database)->slots, session->database, &reply);
    resp_put_bulk(&session->out, buf_slice(&reply));
    session_add_wait(session, (struct session_wait){0});
    buf_close(&reply);
}

void routed_receive(struct core *core, struct session *session, struct slice message)
{
    struct reader reader = reader_of(message);
    struct tracker *tracker = tracking_of(session);
    switch (reader_u8(&reader)) {
    case ROUTED_STATE: read_state(core, session, &reader); break;
    case ROUTED_FEED:
        session->client.is_routed = true;
        session->database = reader_u8(&reader) % SPACE_DATABASES;
        push_of(session)->last_watch = reader_u64(&reader) - 1;
        session->client.is_split = reader.at != reader.end && reader_u8(&reader) != 0;
        break;
    case ROUTED_CACHING:
        if (tracker != NULL) tracker->caching_number = tracking_number(session) + 1;
        break;
    case ROUTED_INVALIDATE:
        if (tracker != NULL) tracking_send(core, tracker, slice_text(""), 0);
        break;
    case ROUTED_SYNC:
        resp_put_simple(&session->out, "OK");
        session_add_wait(session, (struct session_wait){0});
        break;
    case ROUTED_FENCE:
        session->client.is_routed = true;
        /* A router sends nothing else on this channel. */
        reader.bad = session->wait_count > 0 || session_is_proxy(session);
        if (reader.bad) break;
        resp_put_simple(&session->out, "OK");
        tracking_hold_until_current(core, session);
        break;
    case ROUTED_SLOTS: reply_slots(core->shard, session); break;
    default: reader.bad = true; break;
    }
    if (!reader.bad) return;
    session->closing = true;
    sessions_mark_dirty(core, session);
}

void routed_return(struct session *session, enum routed_reason reason)
{
    const uint8_t hint = session->head.is_wrong_shard ? session->head.shard_hint : SHARD_NONE;
    query_drop(session);
    if (session_is_proxy(session)) {
        if (session->head.is_wrong_shard) buf_u8(&session->out, hint);
    } else if (session->client.is_routed) {
        const uint8_t bytes[] = {RESP_BULK_ERROR, '2',  '\r', '\n',
                                 (uint8_t)reason, hint, '\r', '\n'};
        buf_append(&session->out, bytes, sizeof bytes);
        session->closing = true;
    } else {
        buf_printf(&session->out, "-" OWNERSHIP_WRONG_SHARD " %u\r\n", hint);
    }
    session->proxy.moved = true;
    session_add_wait(session, (struct session_wait){.moved = session_is_proxy(session)});
}

/* ---- commands that belong to the client's node ------------------------------------------------ */

static bool changes_user(const struct call *call)
{
    for (uint32_t at = 2; at < call->count && traits_has(call->command, TRAIT_AUTH_OPTION); at++) {
        if (slice_equal_fold(call->args[at], "auth")) return true;
    }
    return traits_has(call->command, TRAIT_CHANGES_USER);
}

NOINLINE const char *routed_refusal(struct core *core, const struct session *session,
                                    const struct call *call, bool *closes)
{
    const struct command *command = call->command;
    bool is_refused = false;
    if ((command->flags & CMD_LOCAL) != 0) {
        *closes = changes_user(call);
        is_refused = *closes || call_has(call, SUBCOMMAND_CORE_0);
    } else if (core->shard->id != 0) {
        is_refused = routed_is_pipe(session)
                         ? global_contains_change(command, call->args, call->count)
                         : command->kind != COMMAND_TRANSACTION &&
                               global_is_change(command, call->args, call->count);
    }
    return is_refused ? "ERR this command is not available after KV.ROUTE on a node of release "
                        "0.3: send it before KV.ROUTE, or on another connection"
                      : NULL;
}

/* ---- commands on all keys --------------------------------------------------------------------- */

void routed_put_gather(struct slice slots, const struct call *call, struct buf *out)
{
    resp_put_array(out, ROUTED_WRAP_COUNT + call->count);
    resp_put_text(out, SLOT_SHARE_WRAPPER);
    resp_put_bulk(out, slots);
    for (uint32_t i = 0; i < call->count; i++) resp_put_bulk(out, call->args[i]);
}

bool routed_is_gather(const struct session *session)
{
    return (session_is_upstream(session) || session_is_proxy(session)) &&
           session->parser.arg_count > ROUTED_WRAP_COUNT &&
           slice_equal(session->parser.args[0], slice_text(SLOT_SHARE_WRAPPER));
}

void routed_limit_script(struct session *session)
{
    if (!routed_is_gather(session)) return;
    struct head_slots *slots = &session->head.slots;
    struct reader limit = reader_of(session->parser.args[1]);
    slots->is_limited = true;
    slots->skipped_shards = reader_u64(&limit);
    slots->share_size = limit.at != limit.end ? reader_u16(&limit) : UINT16_MAX;
    slots->has_no_share = limit.bad;
}

bool routed_is_pipe(const struct session *session)
{
    return session_is_upstream(session) && !session->client.is_routed;
}

/* All shards get the same @slots, so exactly one owns the first of them. */
static void note_gathered(struct core *core, struct slice slots)
{
    struct reader ranges = reader_of(slots);
    struct slot_range range;
    if (!coverage_next(&ranges, &range)) return;
    core->outcome |= OUTCOME_GATHERED;
    if (!coverage_has(ownership_get(core->shard, range.database)->slots, range.first))
        core->outcome |= OUTCOME_SECONDARY;
}

void routed_note_copy(struct core *core, const struct session *session, const struct call *call)
{
    const struct command *command = call->command;
    if (session->client.is_split ||
        (routed_is_gather(session) && call_has(call, SUBCOMMAND_ON_SCRIPTS)))
        core->outcome |= OUTCOME_GATHERED | OUTCOME_SECONDARY;
    if (command->merge == MERGE_NONE) return;
    if (merge_is_wait(command->merge) && core->shard->id != 0) core->outcome |= OUTCOME_SECONDARY;
    if (merge_has_coverage(command->merge) && routed_is_gather(session))
        note_gathered(core, session->parser.args[1]);
}

enum routed_step routed_admit(struct core *core, struct session *session,
                              const struct command *command)
{
    struct shard *shard = core->shard;
    struct slot_range range;
    session->head.slots.is_partial = routed_is_gather(session) || routed_is_pipe(session);
    if (session_is_forwarding(session) || query_has_begun(session)) return ROUTED_RUNS;
    if (!routed_is_gather(session)) {
        if (shard->id == 0 && !session_is_upstream(session) &&
            !merge_is_flush(merge_kind_of(command)) &&
            !ownership_is_whole(shard, session->database)) {
            session->head.is_wrong_shard = true;
            session->head.shard_hint = SHARD_NONE;
        }
        return ROUTED_RUNS;
    }
    const struct slice slots = session->parser.args[1];
    if (slots.size == 0) return ROUTED_RUNS;
    for (struct reader ranges = reader_of(slots); coverage_next(&ranges, &range);) {
        if (coverage_count(ownership_get(shard, range.database)->slots, range) > 0)
            return ROUTED_PROVES;
    }
    query_drop(session);
    resp_put_array(&session->out, 0);
    session_add_wait(session, (struct session_wait){0});
    return ROUTED_ANSWERED;
}

void routed_prove(struct core *core, struct session *session, uint64_t begin)
{
    const uint64_t size = session_end(session) - begin;
    const uint64_t offset = begin - session->out_base;
    struct buf slots = {0};
    struct buf proof = {0};
    if (size == 0 || session->proxy.moved || session->out.data[offset] == RESP_ERROR) return;
    const struct ownership_record *owned = ownership_get(core->shard, session->database);
    coverage_encode(owned->slots, session->database, &slots);
    coverage_put_rules(&owned->rules, &slots);
    resp_put_array(&proof, 2);
    resp_put_bulk(&proof, buf_slice(&slots));
    uint8_t *reply = buf_extend(&session->out, proof.size) - size;
    memmove(reply + proof.size, reply, size);
    memcpy(reply, proof.data, proof.size);
    replies_extend(session, begin, proof.size);
    buf_close(&slots);
    buf_close(&proof);
}
