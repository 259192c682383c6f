/* cmd_set.c - commands that set whole values. */

#include "node/commands/data/cmd_expiry.h"
#include "node/commands/data/cmd_string.h"
#include "node/engine/eval.h"
#include "node/engine/slots/ownership_filter.h"

struct set_options {
    bool if_absent, if_present, get, keep_ttl, persist, if_revision;
    enum expiry_kind expiry_kind;
    uint32_t expiry_at; /* the argument that says when */
    uint64_t expiry_ms;
    uint64_t revision;
    struct cmd_condition condition;
};

static bool set_expiry(struct eval *eval, struct set_options *options)
{
    if (options->expiry_kind == EXPIRY_NONE) return true;
    return cmd_expiry_read(eval, options->expiry_at, options->expiry_kind, 1, INT64_MAX,
                           &options->expiry_ms);
}

/* EX and its like at @at. As in Redis the same one may come again: the last one counts. */
static bool expiry_option(struct eval *eval, uint32_t at, struct set_options *options)
{
    const enum expiry_kind kind = cmd_expiry_named(eval->args[at]);
    if (kind == EXPIRY_NONE || at + 1 >= eval->count) return false;
    if (options->keep_ttl || options->persist) return false;
    if (options->expiry_kind != EXPIRY_NONE && options->expiry_kind != kind) return false;
    options->expiry_kind = kind;
    options->expiry_at = at + 1;
    return true;
}

/* Whether SET has a condition other than NX (or XX). */
static bool has_other(const struct set_options *options, bool beside_nx)
{
    return (beside_nx ? options->if_present : options->if_absent) || options->if_revision ||
           options->condition.kind != CMD_IF_NONE;
}

/* One option of SET at @at; @used receives how many arguments it took. False: an error was replied. */
static bool set_option(struct eval *eval, uint32_t at, struct set_options *options, uint32_t *used)
{
    const struct slice arg = eval->args[at];
    const bool has_next = at + 1 < eval->count;
    struct cmd_condition condition = {0};
    *used = 1;
    if (slice_equal_fold(arg, "nx") && !has_other(options, true)) return options->if_absent = true;
    if (slice_equal_fold(arg, "xx") && !has_other(options, false)) {
        return options->if_present = true;
    }
    if (slice_equal_fold(arg, "get")) return options->get = true;
    if (slice_equal_fold(arg, "keepttl") && options->expiry_kind == EXPIRY_NONE) {
        return options->keep_ttl = true;
    }
    *used = 2;
    const bool is_free = !options->if_absent && !options->if_present &&
                         options->condition.kind == CMD_IF_NONE;
    if (slice_equal_fold(arg, "ifrev") && has_next && is_free) {
        int64_t revision = 0;
        if (!eval_int(eval, at + 1, &revision)) return false;
        options->if_revision = true;
        options->revision = (uint64_t)revision;
        return true;
    }
    if (cmd_condition_named(&condition, arg) && has_next && is_free && !options->if_revision) {
        condition.wanted = eval->args[at + 1];
        options->condition = condition;
        return true;
    }
    if (expiry_option(eval, at, options)) return true;
    return eval_syntax_error(eval);
}

static NOINLINE bool set_options(struct eval *eval, struct set_options *options)
{
    uint32_t used = 0;
    for (uint32_t at = 3; at < eval->count; at += used) {
        if (!set_option(eval, at, options, &used)) return false;
    }
    return set_expiry(eval, options) && cmd_condition_valid(eval, &options->condition);
}

static bool set_holds(const struct eval *eval, const struct set_options *options,
                      const struct item *item)
{
    if (options->if_absent && item->exists) return false;
    if (options->if_present && !item->exists) return false;
    if (!options->if_revision) return true;
    /* A key that is changed in flight has no revision yet: the condition, which names an older one, fails. */
    if (options->revision == 0) return !item->exists;
    return item->revision != 0 &&
           ownership_show_key(eval, eval->args[1], item->revision) == options->revision;
}

static NOINLINE bool reply_old(struct eval *eval, struct item item)
{
    return cmd_reply_value(eval, &item);
}

FLATTEN void cmd_set(struct eval *eval)
{
    struct set_options options = {0};
    bool holds = true;
    if (eval->count > 3 && !set_options(eval, &options)) return;
    if (!eval_value_fits(eval, eval->args[2].size)) return;
    const bool is_replaced = !options.get && !options.if_absent && !options.if_revision &&
                             options.condition.kind == CMD_IF_NONE;
    struct item item = eval_find_to_put(eval, eval->args[1], is_replaced);
    if (options.condition.kind != CMD_IF_NONE &&
        !cmd_condition_check(eval, &item, &options.condition, &holds))
        return;
    holds = holds && set_holds(eval, &options, &item);
    if (options.get) {
        /* Before the put: the old value may live in the batch. */
        if (!reply_old(eval, item)) return;
    } else if (!holds) {
        resp_put_null(eval->out, eval->protocol);
    } else {
        eval_ok(eval);
    }
    if (!holds) return;
    if (eval_is_past(eval, options.expiry_ms)) {
        /* As in Redis a time that is past already leaves no key behind. */
        if (item.exists) eval_delete(eval, eval->args[1], &item);
        return;
    }
    if (options.expiry_ms != 0) {
        eval_put_as(eval, eval->args[1], eval->args[2], options.expiry_ms, &item, EVENT_SET_EXPIRE);
    } else {
        eval_put(eval, eval->args[1], eval->args[2], options.keep_ttl ? item.expiry_ms : 0, &item);
    }
}

static void set_for(struct eval *eval, enum expiry_kind kind)
{
    struct set_options options = {.expiry_kind = kind, .expiry_at = 2};
    if (!set_expiry(eval, &options)) return;
    if (!eval_value_fits(eval, eval->args[3].size)) return;
    const struct item item = eval_find_to_put(eval, eval->args[1], true);
    eval_put_as(eval, eval->args[1], eval->args[3], options.expiry_ms, &item, EVENT_SET_EXPIRE);
    eval_ok(eval);
}

void cmd_setex(struct eval *eval)
{
    set_for(eval, EXPIRY_EX);
}

void cmd_psetex(struct eval *eval)
{
    set_for(eval, EXPIRY_PX);
}

void cmd_setnx(struct eval *eval)
{
    if (!eval_value_fits(eval, eval->args[2].size)) return;
    const struct item item = eval_find(eval, eval->args[1]);
    resp_put_int(eval->out, item.exists ? 0 : 1);
    if (!item.exists) eval_put(eval, eval->args[1], eval->args[2], 0, &item);
}

void cmd_getset(struct eval *eval)
{
    if (!eval_value_fits(eval, eval->args[2].size)) return;
    struct item item = eval_find(eval, eval->args[1]);
    if (!cmd_reply_value(eval, &item)) return;
    eval_put(eval, eval->args[1], eval->args[2], 0, &item);
}

void cmd_getex(struct eval *eval)
{
    struct set_options options = {0};
    for (uint32_t at = 2; at < eval->count; at++) {
        if (slice_equal_fold(eval->args[at], "persist") && options.expiry_kind == EXPIRY_NONE) {
            options.persist = true;
        } else if (expiry_option(eval, at, &options)) {
            at++;
        } else {
            eval_syntax_error(eval);
            return;
        }
    }
    struct item item = eval_find(eval, eval->args[1]);
    /* As in Redis nobody looks at the time when there is no string. */
    if (item.exists && key_type_is_string(item.type) && !set_expiry(eval, &options)) return;
    if (!cmd_reply_value(eval, &item) || !item.exists) return;
    if (eval_is_past(eval, options.expiry_ms)) {
        eval_delete(eval, eval->args[1], &item);
    } else if (options.expiry_kind != EXPIRY_NONE || (options.persist && item.expiry_ms != 0)) {
        eval_expire(eval, eval->args[1], options.expiry_ms, &item);
    }
}

/* ---- several at once ------------------------------------------------------------------------------------ */

/* Whether the pairs of MSET or MSETNX can be taken; if not, an error was replied. */
static bool pairs_fit(struct eval *eval)
{
    uint64_t bytes = 0;
    if (eval->count % 2 == 0) {
        return eval_errorf(eval, "ERR wrong number of arguments for '%s' command",
                           eval->command->name);
    }
    for (uint32_t i = 1; i < eval->count; i += 2) {
        if (!eval_value_fits(eval, eval->args[i + 1].size)) return false;
        bytes += EFFECT_HEADER_SIZE + 8 + eval->args[i].size + eval->args[i + 1].size;
    }
    return eval_room(eval, (eval->count - 1) / 2, bytes);
}

static void put_pairs(struct eval *eval)
{
    for (uint32_t i = 1; i < eval->count; i += 2) {
        const struct item item = eval_find_to_put(eval, eval->args[i], true);
        eval_put(eval, eval->args[i], eval->args[i + 1], 0, &item);
    }
}

void cmd_mset(struct eval *eval)
{
    if (!pairs_fit(eval)) return;
    put_pairs(eval);
    eval_ok(eval);
}

void cmd_msetnx(struct eval *eval)
{
    bool any = false;
    if (!pairs_fit(eval)) return;
    for (uint32_t i = 1; i < eval->count && !any; i += 2) {
        any = eval_find(eval, eval->args[i]).exists;
    }
    if (!any) put_pairs(eval);
    resp_put_int(eval->out, any ? 0 : 1);
}
