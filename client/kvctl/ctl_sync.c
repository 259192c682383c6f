#include "client/kvctl/ctl_sync.h"

#include <poll.h>
#include <stdio.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_util.h"

#define POLL_MS 10
#define MEMBER_TIMEOUT_MS 1000 /* for connecting to one member, and for each of its replies */

/* *@is_applied is false when the node answers, but still lags at @until_ms. */
static enum kv_err await_applied(struct kv *kv, uint64_t index, int64_t until_ms, bool *is_applied)
{
    for (;;) {
        const struct kv_reply *status = NULL;
        const enum kv_err err = ctl_query(kv, "KV.STATUS", NULL, &status);
        *is_applied = err == KV_OK && ctl_field_number(status, "applied") >= index;
        if (err != KV_OK || *is_applied || ctl_now_ms() >= until_ms) return err;
        (void)poll(NULL, 0, POLL_MS);
    }
}

/* ---- before a read --------------------------------------------------------------------------- */

enum kv_err ctl_sync_barrier(struct ctl *ctl)
{
    const struct kv_reply *reply = NULL;
    const int64_t until_ms = ctl_now_ms() + ctl->timeout_ms;
    const char *name = NULL;
    const char *client = NULL;
    bool is_applied = false;
    enum kv_err err = ctl_query(ctl->kv, "KV.INDEX", NULL, &reply);
    if (err != KV_OK && err != KV_ERR_FAILED) return err;
    /* The user commands also work with Redis, which has no quorum to ask. */
    if (err != KV_OK && strstr(kv_message(ctl->kv), "unknown command") != NULL) return KV_OK;
    const uint64_t index = err == KV_OK ? (uint64_t)reply->integer : 0;
    /* Older nodes with `reads = local` answer KV.INDEX even without a leader. */
    if (kv_leader(ctl->kv, &name, &client) != KV_OK) return KV_ERR_TIMEOUT;
    /* Every user may list the members. Without KV.INDEX the leader's own state is the best there is: a leader that has
     * lost its quorum steps down within an election timeout. */
    if (strcmp(client, kv_address(ctl->kv)) == 0) return KV_OK;
    if (err == KV_OK) err = await_applied(ctl->kv, index, until_ms, &is_applied);
    return err == KV_OK && !is_applied ? KV_ERR_TIMEOUT : err;
}

enum ctl_exit ctl_sync_report_stale(const struct ctl *ctl, enum kv_err err, const char *what)
{
    const bool is_denied = err == KV_ERR_FAILED;
    return ctl_complain(ctl, is_denied ? CTL_REFUSED : CTL_NO_ANSWER, "stale",
                        "this %s is the local copy of %s and may be out of date: %s", what,
                        kv_address(ctl->kv),
                        is_denied ? "connect to the leader, or give this user the rule +kv.index"
                                  : "no quorum confirmed it in time; run `kvctl doctor`");
}

/* ---- after a change -------------------------------------------------------------------------- */

void ctl_sync_open(struct ctl *ctl, struct ctl_sync *sync)
{
    const struct kv_reply *rows = NULL;
    sync->count = 0;
    if (ctl_query(ctl->kv, "KV.MEMBERS", NULL, &rows) != KV_OK || rows->count < 2) return;
    for (size_t i = 0; i < rows->count && sync->count <= PEERS_MAX; i++) {
        const struct kv_reply *row = rows->items[i].items;
        if (rows->items[i].type != KV_ARRAY || rows->items[i].count < 6) continue;
        if (row[0].type != KV_STRING || row[3].type != KV_STRING) continue;
        if (row[3].size == 0 || row[5].integer == 0) continue; /* The member is not connected. */
        struct ctl_sync_member *member = &sync->members[sync->count];
        struct kv_options options = ctl_access_options(ctl, row[3].data);
        const struct kv_reply *status = NULL;
        options.database = 0;
        options.timeout_ms = MEMBER_TIMEOUT_MS;
        (void)snprintf(member->name, sizeof member->name, "%s", row[0].data);
        enum kv_err err = kv_connect(&options, &member->kv);
        if (err == KV_OK) err = kv_stay(member->kv, row[3].data);
        if (err == KV_OK)
            err = ctl_query(member->kv, "KV.STATUS", NULL, &status); /* Authenticates now. */
        if (err == KV_OK) {
            sync->count++;
        } else {
            kv_close(member->kv);
        }
    }
}

void ctl_sync_wait(const struct ctl *ctl, struct ctl_sync *sync)
{
    const int64_t until_ms = ctl_now_ms() + ctl->timeout_ms;
    struct ctl_progress progress = {0};
    bool answers[PEERS_MAX + 1] = {false};
    uint64_t committed = 0;
    for (size_t i = 0; i < sync->count; i++) {
        const struct kv_reply *status = NULL;
        answers[i] = ctl_query(sync->members[i].kv, "KV.STATUS", NULL, &status) == KV_OK;
        const uint64_t own = answers[i] ? ctl_field_number(status, "committed") : 0;
        if (own > committed) committed = own;
    }
    for (size_t i = 0; i < sync->count; i++) {
        bool is_applied = false;
        if (!answers[i]) continue;
        /* The member has failed, or has applied a change that revokes kvctl's credentials. */
        if (await_applied(sync->members[i].kv, committed, until_ms, &is_applied) != KV_OK) continue;
        if (is_applied) continue;
        ctl_note(ctl, &progress, "the change is committed, but %s lags and has not applied it yet",
                 sync->members[i].name);
    }
}

void ctl_sync_close(struct ctl_sync *sync)
{
    for (size_t i = 0; i < sync->count; i++) kv_close(sync->members[i].kv);
    sync->count = 0;
}
