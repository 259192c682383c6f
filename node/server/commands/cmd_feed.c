/* cmd_feed.c - KV.WATCH and KV.UNWATCH; answered by the node that the client talks to. */
#include <inttypes.h>

#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/engine/slots/migration_record.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/engine/slots/ownership_record.h"
#include "node/pubsub/feeds/feed.h"
#include "node/pubsub/feeds/token.h"
#include "node/replication/readindex.h"
#include "node/runtime/context.h"
#include "storage/base/mem.h"

struct request {
    struct feed_want want;
    bool has_from;
    struct ownership_revisions revisions;
    struct slice token;   /* Of a subfeed, otherwise empty. */
    uint64_t sought_slot; /* See FEED_ARRIVAL_OPTION. */
};

static bool parse_progress(struct eval *eval, uint32_t at, uint64_t *progress_ms)
{
    int64_t value = 0;
    if (!eval_int(eval, at, &value)) return false;
    if (value < FEED_PROGRESS_MIN_MS || value > FEED_PROGRESS_MAX_MS) {
        return eval_errorf(eval, "ERR PROGRESS must be %u to %u milliseconds", FEED_PROGRESS_MIN_MS,
                           FEED_PROGRESS_MAX_MS);
    }
    *progress_ms = (uint64_t)value;
    return true;
}

static bool parse_range(struct eval *eval, struct feed_want *want, uint32_t *at)
{
    const struct slice what = eval->args[1];
    want->is_prefix = slice_equal_fold(what, "prefix");
    want->is_key = slice_equal_fold(what, "key");
    const bool is_range = slice_equal_fold(what, "range");
    *at = is_range ? 4 : 3;
    if ((!want->is_prefix && !want->is_key && !is_range) || eval->count < *at) {
        return eval_syntax_error(eval);
    }
    want->from = eval->args[2];
    if (is_range) want->to = eval->args[3];
    if (want->is_key)
        return eval_key_fits(eval, want->from) && eval_requires_valid_key(eval, want->from);
    if (want->from.size <= KEY_SIZE_MAX && want->to.size <= KEY_SIZE_MAX) return true;
    return eval_error(eval, "TOOBIG a key must not exceed 65536 bytes");
}

static bool parse(struct eval *eval, struct request *request)
{
    struct feed_want *want = &request->want;
    uint32_t at = 0;
    if (!parse_range(eval, want, &at)) return false;
    for (; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const bool has_more = at + 1 < eval->count;
        if (slice_equal_fold(word, "from") && has_more) {
            const bool is_token = token_is_text(eval->args[++at]) &&
                                  eval->session->client.is_routed;
            if (!is_token && !eval_uint(eval, at, &want->revision)) return false;
            request->token = is_token ? eval->args[at] : (struct slice){0};
            request->has_from = true;
        } else if (request->token.size > 0 && at + 3 == eval->count &&
                   slice_equal(word, slice_text(FEED_ARRIVAL_OPTION))) {
            return eval_uint(eval, at + 1, &want->sought_id) &&
                   eval_uint(eval, at + 2, &request->sought_slot);
        } else if (slice_equal_fold(word, "prev")) {
            want->has_previous = true;
        } else if (slice_equal_fold(word, "withtime")) {
            want->has_time = true;
        } else if (slice_equal_fold(word, "withcommit")) {
            want->has_time = want->has_commit = true;
        } else if (slice_equal_fold(word, "progress") && has_more) {
            if (!parse_progress(eval, ++at, &want->progress_ms)) return false;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return true;
}

static bool catch_up(struct eval *eval)
{
    const enum readindex_state state = readindex_ready(eval->core, &eval->session->head.read);
    eval_defer_local(eval, state == READINDEX_WAITS, WAIT_READ_INDEX);
    return state == READINDEX_FAILED ? eval_error(eval, READINDEX_FAILED_TEXT) : !eval->is_later;
}

/* Where it begins. False: not now, or never (an error was replied). */
static bool settle(struct eval *eval, struct request *request)
{
    struct core *core = eval->core;
    struct feed_want *want = &request->want;
    const struct store *store = core->shard->store;
    if (!(want->is_key ? ownership_require_key(eval, want->from)
                       : ownership_require_database(eval))) {
        eval_defer_local(eval, eval->waits, WAIT_MIGRATION);
        return false;
    }
    request->revisions = ownership_revisions(eval->shard, eval->selected, eval->database,
                                             want->from);
    const uint64_t offset = request->revisions.offset;
    const uint64_t newest = store_newest_revision(store) + offset;
    /* Whoever names a revision that this node knows needs no leader. */
    if ((!request->has_from || want->revision > newest) && !catch_up(eval)) return false;
    if (!request->has_from) want->revision = newest;
    if (want->revision > newest) {
        return eval_errorf(eval,
                           "ERR revision %" PRIu64 " is in the future: the newest is %" PRIu64,
                           want->revision, newest);
    }
    const uint64_t kept = feed_oldest(core, want->database);
    const uint64_t oldest = (kept > request->revisions.floor ? kept : request->revisions.floor) +
                            offset;
    if (want->revision < oldest) {
        return eval_errorf(
            eval, "COMPACTED revision %" PRIu64 " is no longer retained: the oldest is %" PRIu64,
            want->revision, oldest);
    }
    want->revision -= offset;
    return true;
}

/* Returns a revision before the latest arrival of @slot, or 0. */
static uint64_t before_arrival(const struct eval *eval, uint64_t slot)
{
    struct ownership_state state;
    const struct slice key = ownership_find_key(eval->shard->store, eval->selected);
    const bool is_known = ownership_state_decode(key, eval->shard->id, eval->selected, &state) &&
                          slot < SLOT_COUNT;
    const uint64_t index = is_known ? ownership_state_segment(&state, (uint32_t)slot)->arrival_index
                                    : 0;
    ownership_state_close(&state);
    return index > 0 ? revision_of(index, 0) - 1 : 0;
}

static void open_subfeed(struct eval *eval, struct request *request)
{
    struct feed_want *want = &request->want;
    struct store *store = eval->shard->store;
    struct migration_record record;
    if (!catch_up(eval)) return;
    want->part = token_part_create(eval, request->token);
    if (want->part == NULL) return;
    const struct keydir_entry *entry = keydir_find(store_keys(store), migration_record_key());
    const struct keydir_info info = entry != NULL ? keydir_info(entry) : (struct keydir_info){0};
    const uint64_t oldest = feed_oldest(eval->core, want->database);
    const uint64_t newest = store_newest_revision(store);
    want->revision = want->sought_id != 0 ? newest : want->part->revision;
    if (want->sought_id != 0 && entry != NULL &&
        migration_record_decode(info.inline_value, &record) &&
        feed_ends_search(&record, want->sought_id)) {
        want->revision = before_arrival(eval, request->sought_slot);
        if (want->revision < oldest && oldest < info.revision) want->revision = oldest;
    }
    const bool is_compacted = want->revision < oldest || !token_part_load_rules(want->part, eval);
    if (is_compacted || want->revision > newest) {
        eval_error(eval, is_compacted ? "COMPACTED " TOKEN_COMPACTED_TEXT : TOKEN_INVALID_TEXT);
        mem_free(want->part);
        return;
    }
    (void)feed_open(eval->core, push_of(eval->session), want); /* The router has chosen the id. */
    resp_put_int(eval->out, (int64_t)info.revision);
}

void cmd_kv_watch(struct eval *eval)
{
    struct session *session = eval->session;
    struct core *core = eval->core;
    struct request request = {.want = {.database = eval->database}};
    if (session_is_proxy(session)) {
        eval_error(eval, "ERR this command cannot be forwarded");
        return;
    }
    if (session->wait_count > 0) { /* First what was asked before. */
        eval_defer_local(eval, true, WAIT_PIPELINE);
        return;
    }
    if (!parse(eval, &request)) return;
    if (session->push != NULL && session->push->watch_count >= FEED_SESSION_MAX) {
        eval_error(eval, "TOOBIG a connection must not exceed 100 watches");
        return;
    }
    if (core->feeds->count >= FEED_MAX) {
        eval_error(eval, "TRYAGAIN this node has reached its limit of 10000 watches");
        return;
    }
    if (request.token.size > 0) {
        open_subfeed(eval, &request);
        return;
    }
    if (!settle(eval, &request)) return;
    const uint64_t id = feed_open(core, push_of(session), &request.want);
    resp_put_array(eval->out, 2);
    resp_put_int(eval->out, (int64_t)id);
    resp_put_int(eval->out, (int64_t)(request.want.revision + request.revisions.offset));
}

void cmd_kv_unwatch(struct eval *eval)
{
    struct push *push = eval->session->push;
    int64_t id = 0;
    if (!eval_int(eval, 1, &id)) return;
    if (id < 1 || push == NULL || !feed_close(eval->core, push, (uint64_t)id)) {
        eval_error(eval, "ERR there is no such watch on this connection");
        return;
    }
    eval_ok(eval);
}
