/* query_parse.c - reads the arguments of queries. */
#include "node/commands/ranges/query_inner.h"
#include "node/runtime/context.h"
#include "node/runtime/glob.h"
#include "node/runtime/sharding.h"
#include "node/session/session.h"

static bool read_at(struct eval *eval, uint32_t at, struct query_options *options)
{
    const bool is_sharded = session_is_upstream(eval->session) || eval->core->sharding->map != NULL;
    options->has_at = true;
    options->token_arg = is_sharded && token_is_text(eval->args[at]) ? at : 0;
    return options->token_arg != 0 || eval_uint(eval, at, &options->at);
}

bool query_read_options(struct eval *eval, bool is_part, struct query_options *options)
{
    for (uint32_t i = 3; i < eval->count; i++) {
        const struct slice arg = eval->args[i];
        const bool has_more = i + 1 < eval->count;
        const bool is_at = slice_equal_fold(arg, "at");
        const bool is_count = slice_equal_fold(arg, "count");
        const bool is_revision = slice_equal_fold(arg, "revision");
        if (is_part && (is_at || is_count || is_revision)) {
            return eval_error(eval, "ERR AT, COUNT and REVISION are not possible in a transaction");
        }
        if (slice_equal_fold(arg, "limit") && has_more) {
            if (!eval_uint(eval, ++i, &options->limit)) return false;
            if (options->limit == 0) options->limit = UINT64_MAX;
        } else if (is_at && has_more) {
            if (!read_at(eval, ++i, options)) return false;
        } else if (slice_equal_fold(arg, "reverse")) {
            options->is_reverse = true;
        } else if (slice_equal_fold(arg, "keys")) {
            options->keys_only = true;
        } else if (is_count) {
            options->count_only = true;
        } else if (is_revision) {
            options->tells_revision = true;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return options->count_only && options->keys_only ? eval_syntax_error(eval) : true;
}

static bool parse_key(struct query *query, struct eval *eval)
{
    const struct slice key = eval->args[1];
    if (!eval_key_fits(eval, key)) return false;
    buf_append(&query->from, key.data, key.size);
    buf_append(&query->to, key.data, key.size);
    buf_u8(&query->to, 0); /* The key's successor. */
    const bool is_history = query->kind == QUERY_HISTORY;
    uint32_t count = eval->count;
    for (; is_history && count > 2; count--) {
        const bool is_commit = slice_equal_fold(eval->args[count - 1], "withcommit");
        if (!is_commit && !slice_equal_fold(eval->args[count - 1], "withtime")) break;
        query->options.has_commit |= is_commit;
        query->options.has_time = true;
    }
    if (count == 2) return true;
    if (count != 4 || !slice_equal_fold(eval->args[2], is_history ? "count" : "at")) {
        return eval_syntax_error(eval);
    }
    if (!is_history) return read_at(eval, 3, &query->options);
    if (!eval_uint(eval, 3, &query->options.limit)) return false;
    if (query->options.limit == 0) query->options.limit = UINT64_MAX;
    return true;
}

/* CLUSTER COUNTKEYSINSLOT slot | GETKEYSINSLOT slot count */
static bool parse_slot(struct query *query, struct eval *eval)
{
    int64_t slot = 0;
    int64_t limit = 0;
    const bool has_limit = eval->count > 3;
    query->kind = QUERY_KEYS;
    query->options.keys_only = true;
    query->is_every = true;
    query->has_slot = true;
    query->options.count_only = !has_limit;
    if (!slice_int64(eval->args[2], &slot) || (has_limit && !slice_int64(eval->args[3], &limit))) {
        return eval_error(eval, "ERR value is not an integer or out of range");
    }
    if (slot < 0 || slot >= SLOT_COUNT || limit < 0) {
        return eval_error(eval,
                          has_limit ? "ERR Invalid slot or number of keys" : "ERR Invalid slot");
    }
    query->slot = (uint32_t)slot;
    if (has_limit) query->options.limit = (uint64_t)limit;
    return true;
}

static bool parse(struct query *query, struct eval *eval)
{
    const struct slice first = eval->args[1];
    query->kind = eval->command->query;
    if (query->kind == QUERY_SLOT) return parse_slot(query, eval);
    if (query->kind == QUERY_RANGE) {
        buf_append(&query->from, first.data, first.size);
        buf_append(&query->to, eval->args[2].data, eval->args[2].size);
        return query_read_options(eval, false, &query->options);
    }
    if (query->kind == QUERY_KEYS) {
        if (!eval_pattern_fits(eval, first)) return false;
        query->options.keys_only = true;
        query->is_every = glob_is_every(first);
        buf_append(&query->pattern, first.data, first.size);
        return true;
    }
    return parse_key(query, eval);
}

bool query_parse(struct query *query, struct eval *eval)
{
    if (!parse(query, eval)) return false;
    if (query->options.token_arg == 0) return true;
    if (query->kind == QUERY_RANGE && !eval->session->client.is_routed &&
        !session_is_proxy(eval->session))
        return eval_error(eval, "ERR a revision token cannot be used after KV.ROUTE");
    query->part = token_part_create(eval, eval->args[query->options.token_arg]);
    return query->part != NULL;
}
