/* cmd_tracking.c - CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO. */
#include "node/acl/login.h"
#include "node/commands/cmd_tracking.h"
#include "node/commands/multi/txn.h"
#include "node/commands/within.h"
#include "node/engine/shard.h"
#include "node/pubsub/push.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/pubsub/tracking/tracking_remote.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_client_peers.h"
#include "node/session/client_id.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router.h"

#define SHOWN_SIZE 64u /* The most bytes of a prefix quoted in an error. */

/* The count of a reply to FANOUT_REDIRECT. */
enum listener { LISTENER_MISSING, LISTENER_FOUND, LISTENER_DENIED };

struct options {
    uint32_t flags;
    uint64_t redirect, redirect_node;
    struct slice prefixes[TRACKING_PREFIXES_MAX];
    uint32_t prefix_count;
};

static bool reject_prefixes(struct eval *eval)
{
    return eval_errorf(eval, "TOOBIG a connection tracks at most %u prefixes of %u bytes each",
                       TRACKING_PREFIXES_MAX, TRACKING_PREFIX_SIZE_MAX);
}

/* Prepares @session, which may be NULL, to receive the invalidations of @user. */
static enum listener prepare_listener(struct core *core, struct session *session, struct slice user,
                                      bool is_unrestricted)
{
    if (session == NULL) return LISTENER_MISSING;
    /* Unexpected messages could desynchronize another user's connection. */
    if (!is_unrestricted &&
        (session->user == NULL || !slice_equal(user, slice_text(login_name(session)))))
        return LISTENER_DENIED;
    session->replies.is_redirect_target = true;
    if (core->shard->is_sharded) {
        (void)push_of(session); /* Prevents a handoff, during which messages would wait. */
        router_recall(core);
    }
    return LISTENER_FOUND;
}

void cmd_client_serve_redirect(struct core *core, uint64_t node, struct reader *body,
                               struct fanout_reply *reply)
{
    struct session *session = client_id_find(core, reader_u64(body));
    const uint64_t epoch = reader_u64(body);
    const bool is_unrestricted = reader_u8(body) != 0;
    const struct slice user = reader_sized(body);
    if (body->bad) return;
    reply->count = prepare_listener(core, session, user, is_unrestricted);
    if (reply->count == LISTENER_FOUND) tracking_remote_listen(core, session, node, epoch);
}

/* The result means nothing if this sets eval.is_later. */
static enum listener find_listener(struct eval *eval, struct options *options)
{
    struct core *core = eval->core;
    struct session *local = client_id_find(core, options->redirect);
    const struct slice user = slice_text(login_name(eval->session));
    if (local != NULL || !fanout_may_wait(eval))
        return prepare_listener(core, local, user, eval->session->is_unrestricted);

    struct buf body = {0};
    buf_u64(&body, options->redirect);
    buf_u64(&body, tracking_remote_epoch(core));
    buf_u8(&body, eval->session->is_unrestricted);
    buf_sized(&body, user);
    const struct fanout_reply *others = fanout_call(eval, FANOUT_REDIRECT, buf_slice(&body));
    buf_close(&body);
    if (others == NULL || others->count == 0 || peers_find(core->peers, others->node) == NULL)
        return LISTENER_MISSING;
    options->redirect_node = others->node;
    return others->count == LISTENER_FOUND ? LISTENER_FOUND : LISTENER_DENIED;
}

static bool read_redirect(struct eval *eval, uint32_t at, struct options *options)
{
    int64_t id = 0;
    if (options->redirect != 0)
        return eval_error(eval, "ERR A client can only redirect to a single other client");
    if (!eval_int(eval, at, &id)) return false;
    options->redirect = (uint64_t)id;

    const enum listener listener = find_listener(eval, options);
    if (eval->is_later) return false;
    if (listener == LISTENER_FOUND) return true;
    if (listener == LISTENER_DENIED)
        return eval_error(eval, "NOPERM invalidations can go only to a connection of this user");
    const bool may_be_remote = !fanout_may_wait(eval) && peers_others(eval->core->peers) > 0;
    return eval_errorf(eval, "ERR The client ID you want redirect to does not exist%s",
                       may_be_remote ? " on this node: send CLIENT TRACKING outside MULTI" : "");
}

static bool read_options(struct eval *eval, struct options *options)
{
    for (uint32_t at = 3; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const bool has_more = at + 1 < eval->count;
        if (slice_equal_fold(word, "redirect") && has_more) {
            if (!read_redirect(eval, ++at, options)) return false;
        } else if (slice_equal_fold(word, "prefix") && has_more) {
            const struct slice prefix = eval->args[++at];
            if (options->prefix_count == TRACKING_PREFIXES_MAX ||
                prefix.size > TRACKING_PREFIX_SIZE_MAX)
                return reject_prefixes(eval);
            options->prefixes[options->prefix_count++] = prefix;
        } else if (slice_equal_fold(word, "bcast")) {
            options->flags |= TRACKING_BCAST;
        } else if (slice_equal_fold(word, "optin")) {
            options->flags |= TRACKING_OPTIN;
        } else if (slice_equal_fold(word, "optout")) {
            options->flags |= TRACKING_OPTOUT;
        } else if (slice_equal_fold(word, "noloop")) {
            options->flags |= TRACKING_NOLOOP;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return true;
}

/* Returns an error message if the modes conflict, or NULL. @tracker is NULL if tracking is off. */
static const char *mode_error(const struct tracker *tracker, const struct options *options)
{
    const uint32_t opts = TRACKING_OPTIN | TRACKING_OPTOUT;
    const uint32_t before = tracker != NULL ? tracker->flags : options->flags;
    const bool is_bcast = (options->flags & TRACKING_BCAST) != 0;
    if (!is_bcast && options->prefix_count > 0)
        return "ERR PREFIX option requires BCAST mode to be enabled";
    if (((before ^ options->flags) & TRACKING_BCAST) != 0) {
        return "ERR You can't switch BCAST mode on/off before disabling tracking for this client, "
               "and then re-enabling it with a different mode.";
    }
    if (is_bcast && (options->flags & opts) != 0)
        return "ERR OPTIN and OPTOUT are not compatible with BCAST";
    if ((options->flags & opts) == opts)
        return "ERR You can't specify both OPTIN mode and OPTOUT mode";
    if (((before | options->flags) & opts) != opts) return NULL;
    return "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and "
           "then re-enabling it with a different mode.";
}

/* Replies with an error and returns false if one prefix starts with the other. */
static bool are_disjoint(struct eval *eval, struct slice prefix, struct slice other,
                         const char *whose)
{
    const uint64_t size = prefix.size < other.size ? prefix.size : other.size;
    if (size > 0 && memcmp(prefix.data, other.data, size) != 0) return true;
    return eval_errorf(
        eval,
        "ERR Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must not "
        "overlap.",
        (int)(prefix.size < SHOWN_SIZE ? prefix.size : SHOWN_SIZE), (const char *)prefix.data,
        whose, (int)(other.size < SHOWN_SIZE ? other.size : SHOWN_SIZE),
        other.size > 0 ? (const char *)other.data : "");
}

static bool is_new(struct eval *eval, const struct tracker *tracker, struct slice wanted)
{
    LIST_EACH(const struct tracking_prefix, prefix, &tracker->prefixes, of_tracker) {
        if (!are_disjoint(eval, wanted, buf_slice(&prefix->span.from), "an existing")) return false;
    }
    return true;
}

static bool prefixes_fit(struct eval *eval, const struct tracker *tracker,
                         const struct options *options)
{
    if (tracker != NULL && tracker->prefix_count + options->prefix_count > TRACKING_PREFIXES_MAX)
        return reject_prefixes(eval);
    for (uint32_t i = 0; i < options->prefix_count; i++) {
        if (tracker != NULL && !is_new(eval, tracker, options->prefixes[i])) return false;
        for (uint32_t j = i + 1; j < options->prefix_count; j++) {
            if (!are_disjoint(eval, options->prefixes[i], options->prefixes[j], "another provided"))
                return false;
        }
        work_charge(&eval->shard->work, 1 + options->prefix_count / 16);
    }
    return true;
}

static void enable_tracking(struct eval *eval, const struct options *options)
{
    struct tracker *tracker = tracking_of(eval->session);
    const char *error = mode_error(tracker, options);
    if (error != NULL) {
        eval_error(eval, error);
        return;
    }
    if (!prefixes_fit(eval, tracker, options)) return;
    tracker = tracking_start(eval->core, eval->session);
    tracker->flags = options->flags;
    tracker->redirect = options->redirect;
    tracker->is_broken = false;
    tracking_remote_redirect(eval->core, tracker, options->redirect_node);
    for (uint32_t i = 0; i < options->prefix_count; i++) {
        tracking_add_prefix(eval->core, tracker, options->prefixes[i]);
    }
    if ((options->flags & TRACKING_BCAST) != 0 && options->prefix_count == 0)
        tracking_match_all_keys(eval->core, tracker);
    eval_ok(eval);
}

void cmd_client_tracking(struct eval *eval)
{
    struct options options = {0};
    if (!read_options(eval, &options)) return;
    if (slice_equal_fold(eval->args[2], "on")) {
        enable_tracking(eval, &options);
    } else if (slice_equal_fold(eval->args[2], "off")) {
        tracking_stop(eval->core, eval->session);
        eval_ok(eval);
    } else {
        eval_syntax_error(eval);
    }
}

/* ---- CACHING, GETREDIR, TRACKINGINFO ------------------------------------------------------------------------- */

void cmd_client_caching(struct eval *eval)
{
    struct tracker *tracker = tracking_of(eval->session);
    const bool is_yes = slice_equal_fold(eval->args[2], "yes");
    if (tracker == NULL) {
        eval_error(eval, "ERR CLIENT CACHING can be called only when the client is in tracking "
                         "mode with OPTIN or OPTOUT mode enabled");
    } else if (!is_yes && !slice_equal_fold(eval->args[2], "no")) {
        eval_syntax_error(eval);
    } else if ((tracker->flags & (is_yes ? TRACKING_OPTIN : TRACKING_OPTOUT)) == 0) {
        eval_errorf(eval,
                    "ERR CLIENT CACHING %s is only valid when tracking is enabled in %s mode.",
                    is_yes ? "YES" : "NO", is_yes ? "OPTIN" : "OPTOUT");
    } else {
        /* Inside a transaction, CACHING cannot apply to a single command, so err towards tracking more keys. */
        const bool is_queued = txn_is_open(eval->session);
        tracker->caching_number = tracking_number(eval->session) + (is_queued ? 0 : 1);
        if (is_queued && !is_yes) tracker->caching_number = 0;
        tracker->is_caching_queued = is_queued;
        eval_ok(eval);
    }
}

void cmd_client_getredir(struct eval *eval)
{
    const struct tracker *tracker = tracking_of(eval->session);
    resp_put_int(eval->out, tracker != NULL ? (int64_t)tracker->redirect : -1);
}

static void put_flags(struct eval *eval, const struct tracker *tracker)
{
    const uint32_t flags = tracker != NULL ? tracker->flags : 0;
    const bool caching_applies = tracker != NULL &&
                                 tracker->caching_number >= tracking_number(eval->session);
    const char *words[8];
    uint32_t count = 0;
    words[count++] = tracker != NULL ? "on" : "off";
    if ((flags & TRACKING_BCAST) != 0) words[count++] = "bcast";
    if ((flags & TRACKING_OPTIN) != 0) words[count++] = "optin";
    if ((flags & TRACKING_OPTOUT) != 0) words[count++] = "optout";
    if ((flags & TRACKING_OPTIN) != 0 && caching_applies) words[count++] = "caching-yes";
    if ((flags & TRACKING_OPTOUT) != 0 && caching_applies) words[count++] = "caching-no";
    if ((flags & TRACKING_NOLOOP) != 0) words[count++] = "noloop";
    if (tracker != NULL && tracker->is_broken) words[count++] = "broken_redirect";
    resp_put_set(eval->out, count, eval->protocol);
    for (uint32_t i = 0; i < count; i++) resp_put_text(eval->out, words[i]);
}

void cmd_client_trackinginfo(struct eval *eval)
{
    const struct tracker *tracker = tracking_of(eval->session);
    resp_put_map(eval->out, 3, eval->protocol);
    resp_put_text(eval->out, "flags");
    put_flags(eval, tracker);
    resp_put_text(eval->out, "redirect");
    cmd_client_getredir(eval);
    resp_put_text(eval->out, "prefixes");
    resp_put_array(eval->out, tracker != NULL ? tracker->prefix_count : 0);
    if (tracker == NULL) return;
    LIST_EACH(const struct tracking_prefix, prefix, &tracker->prefixes, of_tracker) {
        resp_put_bulk(eval->out, buf_slice(&prefix->span.from));
    }
}
