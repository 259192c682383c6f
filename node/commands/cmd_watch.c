/* cmd_watch.c - WATCH, and the check of a watched key at EXEC. See cmd_watch.h. */
#include "node/commands/cmd_watch.h"

#include "node/commands/command.h"
#include "node/commands/txn.h"
#include "node/session/session.h"
#include "node/shard/databases.h"
#include "node/shard/eval.h"
#include "node/shard/shard.h"

#define REVISION_UNKNOWN 1u /* No real one: the first entry has a higher one. */

/* For a client: notes what the keys are. For another node: the term and the count of changes, then their revisions. */
void cmd_watch(struct eval *eval)
{
    struct buf revisions = {0};
    struct txn_token token = {.term = eval->is_local ? 0 : eval->shard->term,
                              .database = eval->selected};
    const uint32_t count = eval->count - 1;
    for (uint32_t i = 0; i < count; i++) {
        const struct item item = eval_find(eval, eval->args[i + 1]);
        buf_u64(&revisions, !item.exists         ? 0
                            : item.revision != 0 ? item.revision
                                                 : REVISION_UNKNOWN);
    }
    if (eval->shard->jobs.is_hit) { /* It is retried after a job, and would keep this token. */
        buf_close(&revisions);
        return;
    }
    /* A key that was found expired counts as changed before. */
    token.count = eval->shard->batches.change_count;
    if (session_is_proxy(eval->session)) {
        resp_put_array(eval->out, count + 2);
        resp_put_int(eval->out, (int64_t)token.term);
        resp_put_int(eval->out, (int64_t)token.count);
    }
    for (uint32_t i = 0; i < count; i++) {
        token.revision = get_u64(revisions.data + 8 * i);
        if (session_is_proxy(eval->session)) {
            resp_put_int(eval->out, (int64_t)token.revision);
        } else {
            txn_watch(eval->core, eval->session, eval->args[i + 1], &token);
        }
    }
    if (!session_is_proxy(eval->session)) eval_ok(eval);
    buf_close(&revisions);
}

/* A key that did not exist: did it come with a SWAPDB since? It may have, from any database that was swapped. */
static bool is_swapped_in(struct eval *eval, struct slice key, uint64_t since)
{
    const struct batches *batches = &eval->shard->batches;
    for (uint32_t name = 0; name < SPACE_DATABASES; name++) {
        databases_select(eval, name);
        if (batches->swap_changes[eval->database] <= since) continue;
        if (batches_touched(batches, eval_space(eval, key), key, since, false)) return true;
        if (eval_find(eval, key).exists) return true;
    }
    return false;
}

bool cmd_watch_is_unchanged(struct eval *eval, struct slice key, const struct txn_token *token)
{
    const struct shard *shard = eval->shard;
    const bool existed = token->revision != 0;
    databases_select(eval, token->database);
    if (shard->batches.swap_changes[eval->database] > token->count && token->term == shard->term) {
        return !existed && !is_swapped_in(eval, key, token->count);
    }
    const struct item item = eval_find(eval,
                                       key); /* One that expired meanwhile is touched by this. */
    if (token->term == shard->term &&
        !batches_touched(&shard->batches, eval_space(eval, key), key, token->count, existed)) {
        return true;
    }
    if (token->revision <= REVISION_UNKNOWN) return false;
    return item.exists && item.flight == 0 && item.revision == token->revision;
}
