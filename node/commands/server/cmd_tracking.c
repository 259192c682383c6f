/* cmd_tracking.c - CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO. */
#include "node/commands/server/cmd_tracking.h"

#include "node/clients/tracking.h"
#include "node/commands/txn.h"
#include "node/commands/within.h"
#include "node/session/sessions.h"
#include "node/shard/shard.h"

#define SHOWN_SIZE 64u /* of a prefix in an error */

/* ---- reads --------------------------------------------------------------------------------------------------- */

/* By OPTIN, OPTOUT and CLIENT CACHING: the reads of the head command count. */
static bool is_wanted(const struct tracker *tracker)
{
    const bool is_meant = tracker->caching_number == tracking_number(tracker->session);
    if ((tracker->flags & TRACKING_OPTIN) != 0) return is_meant;
    return (tracker->flags & TRACKING_OPTOUT) == 0 || !is_meant;
}

/* CLIENT CACHING is meant for the next command but CLIENT, and for all of a transaction. */
static void pass_caching_on(struct tracker *tracker, const struct command *command)
{
    const bool is_queued = txn_is_open(tracker->session);
    if (tracker->caching_number != tracking_number(tracker->session)) return;
    if (tracker->is_caching_queued && !is_queued) {
        if (command->kind != COMMAND_TRANSACTION) tracker->caching_number = 0;
    } else if (is_queued || strcmp(command->name, "multi") == 0 ||
               strcmp(command->name, "client") == 0) {
        tracker->caching_number++;
        tracker->is_caching_queued = is_queued;
    }
}

static void note_keys(struct core *core, struct tracker *tracker, const struct command *command,
                      const struct getkeys_part *part)
{
    const struct getkeys_run runs[] = {getkeys_fixed(command, part->count),
                                       getkeys_moved(command, part->args, part->count)};
    for (uint32_t i = 0; i < sizeof runs / sizeof runs[0]; i++) {
        for (uint32_t at = runs[i].first; at < runs[i].end; at += runs[i].step) {
            tracking_read(core, tracker, part->args[at]);
        }
    }
}

static bool is_read(const struct command *command)
{
    return (command->flags & CMD_READ) != 0 && command->kind == COMMAND_ORDINARY;
}

void cmd_tracking_note(struct core *core, struct session *session, const struct command *command,
                       const struct slice *args, uint32_t count, bool is_forwarded)
{
    struct tracker *tracker = tracking_of(session);
    const uint64_t noted = 2 * tracking_number(session) + is_forwarded;
    struct within within;
    struct getkeys_part part;
    if (noted <= tracker->noted) return;
    tracker->noted = noted;
    pass_caching_on(tracker, command);
    if (txn_is_open(session) || !is_wanted(tracker)) return;
    within_init(&within, command, args, count);
    while ((command = within_next(&within, &part)) != NULL) {
        if (is_read(command) || (is_forwarded && command->kind == COMMAND_SCRIPT))
            note_keys(core, tracker, command, &part);
    }
    within_close(&within);
}

void cmd_tracking_note_call(const struct eval *part)
{
    struct tracker *tracker = tracking_of(part->session);
    const struct getkeys_part call = {.args = part->args, .count = part->count};
    const bool reads = is_read(part->command) || part->command->kind == COMMAND_SCRIPT;
    if (tracker != NULL && reads && is_wanted(tracker))
        note_keys(part->core, tracker, part->command, &call);
}

/* ---- TRACKING ------------------------------------------------------------------------------------------------ */

struct wish {
    uint32_t flags;
    uint64_t redirect;
    struct slice prefixes[TRACKING_PREFIXES_MAX];
    uint32_t prefix_count;
};

static bool refuse_prefixes(struct eval *eval)
{
    return eval_errorf(eval, "TOOBIG a connection tracks at most %u prefixes of %u bytes each",
                       TRACKING_PREFIXES_MAX, TRACKING_PREFIX_SIZE_MAX);
}

static bool read_redirect(struct eval *eval, uint32_t at, struct wish *wish)
{
    int64_t id = 0;
    if (wish->redirect != 0)
        return eval_error(eval, "ERR A client can only redirect to a single other client");
    if (!eval_int(eval, at, &id)) return false;
    const struct session *other = sessions_find(eval->core, (uint64_t)id);
    if (other == NULL)
        return eval_error(eval, "ERR The client ID you want redirect to does not exist");
    /* Messages that it does not expect could put it out of step. */
    if (other->user != eval->session->user && !eval->session->is_unrestricted)
        return eval_error(eval, "NOPERM invalidations can go only to a connection of this user");
    wish->redirect = (uint64_t)id;
    return true;
}

static bool read_wish(struct eval *eval, struct wish *wish)
{
    for (uint32_t at = 3; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const bool has_more = at + 1 < eval->count;
        if (slice_equal_fold(word, "redirect") && has_more) {
            if (!read_redirect(eval, ++at, wish)) return false;
        } else if (slice_equal_fold(word, "prefix") && has_more) {
            const struct slice prefix = eval->args[++at];
            if (wish->prefix_count == TRACKING_PREFIXES_MAX ||
                prefix.size > TRACKING_PREFIX_SIZE_MAX)
                return refuse_prefixes(eval);
            wish->prefixes[wish->prefix_count++] = prefix;
        } else if (slice_equal_fold(word, "bcast")) {
            wish->flags |= TRACKING_BCAST;
        } else if (slice_equal_fold(word, "optin")) {
            wish->flags |= TRACKING_OPTIN;
        } else if (slice_equal_fold(word, "optout")) {
            wish->flags |= TRACKING_OPTOUT;
        } else if (slice_equal_fold(word, "noloop")) {
            wish->flags |= TRACKING_NOLOOP;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return true;
}

/* @tracker NULL: tracking is off. NULL: the modes go together. */
static const char *mode_refusal(const struct tracker *tracker, const struct wish *wish)
{
    const uint32_t opts = TRACKING_OPTIN | TRACKING_OPTOUT;
    const uint32_t before = tracker != NULL ? tracker->flags : wish->flags;
    const bool is_bcast = (wish->flags & TRACKING_BCAST) != 0;
    if (!is_bcast && wish->prefix_count > 0)
        return "ERR PREFIX option requires BCAST mode to be enabled";
    if (((before ^ wish->flags) & TRACKING_BCAST) != 0) {
        return "ERR You can't switch BCAST mode on/off before disabling tracking for this client, "
               "and then re-enabling it with a different mode.";
    }
    if (is_bcast && (wish->flags & opts) != 0)
        return "ERR OPTIN and OPTOUT are not compatible with BCAST";
    if ((wish->flags & opts) == opts)
        return "ERR You can't specify both OPTIN mode and OPTOUT mode";
    if (((before | wish->flags) & opts) != opts) return NULL;
    return "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and "
           "then re-enabling it with a different mode.";
}

/* False: one begins with the other (an error was replied). */
static bool are_apart(struct eval *eval, struct slice prefix, struct slice other, const char *whose)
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
        if (!are_apart(eval, wanted, buf_slice(&prefix->span.from), "an existing")) return false;
    }
    return true;
}

static bool prefixes_fit(struct eval *eval, const struct tracker *tracker, const struct wish *wish)
{
    if (tracker != NULL && tracker->prefix_count + wish->prefix_count > TRACKING_PREFIXES_MAX)
        return refuse_prefixes(eval);
    for (uint32_t i = 0; i < wish->prefix_count; i++) {
        if (tracker != NULL && !is_new(eval, tracker, wish->prefixes[i])) return false;
        for (uint32_t j = i + 1; j < wish->prefix_count; j++) {
            if (!are_apart(eval, wish->prefixes[i], wish->prefixes[j], "another provided"))
                return false;
        }
        budget_charge(&eval->shard->budget, 1 + wish->prefix_count / 16);
    }
    return true;
}

static void turn_on(struct eval *eval, const struct wish *wish)
{
    struct tracker *tracker = tracking_of(eval->session);
    const char *refusal = mode_refusal(tracker, wish);
    if (refusal != NULL) {
        eval_error(eval, refusal);
        return;
    }
    if (!prefixes_fit(eval, tracker, wish)) return;
    tracker = tracking_start(eval->core, eval->session);
    tracker->flags = wish->flags;
    tracker->redirect = wish->redirect;
    tracker->is_broken = false;
    for (uint32_t i = 0; i < wish->prefix_count; i++) {
        tracking_add_prefix(eval->core, tracker, wish->prefixes[i]);
    }
    if ((wish->flags & TRACKING_BCAST) != 0 && wish->prefix_count == 0)
        tracking_take_all_keys(eval->core, tracker);
    eval_ok(eval);
}

void cmd_client_tracking(struct eval *eval)
{
    struct wish wish = {0};
    if (!read_wish(eval, &wish)) return;
    if (slice_equal_fold(eval->args[2], "on")) {
        turn_on(eval, &wish);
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
        /* Within a transaction, which is the next command, it cannot be meant for a part alone: rather too many. */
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
    const bool is_meant = tracker != NULL &&
                          tracker->caching_number >= tracking_number(eval->session);
    const char *words[8];
    uint32_t count = 0;
    words[count++] = tracker != NULL ? "on" : "off";
    if ((flags & TRACKING_BCAST) != 0) words[count++] = "bcast";
    if ((flags & TRACKING_OPTIN) != 0) words[count++] = "optin";
    if ((flags & TRACKING_OPTOUT) != 0) words[count++] = "optout";
    if ((flags & TRACKING_OPTIN) != 0 && is_meant) words[count++] = "caching-yes";
    if ((flags & TRACKING_OPTOUT) != 0 && is_meant) words[count++] = "caching-no";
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
