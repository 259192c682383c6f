/* kvctl top: polls one node for the cluster overview, and fails over to another node. */
#include "client/kvctl/ctl_top.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/input.h"
#include "storage/base/mem.h"

#define INTERVAL_MS 1000
#define INTERVAL_MS_MIN 100
#define INTERVAL_MS_MAX 3600000
#define NODE_TIMEOUT_MS 1500 /* timeout per node; key presses wait as long */
#define PAUSE_MS 200         /* before trying the next node */
#define HISTORY_MS 2500      /* The history is large, and gains a point only every five seconds. */
#define NOTICE_MS 15000
#define SAMPLED_MS 4000      /* The workload is printed once it has been sampled for this long. */
#define WORKLOAD_MS_MAX 5000 /* The nodes stop sampling if they get no request for longer. */
#define ADDRESSES_MAX (64u + CTL_TOP_MEMBERS_MAX + 1u)

struct top {
    struct ctl *ctl;
    struct ctl_top_view view;
    /* Nodes to query: the given addresses, then the members. */
    char addresses[ADDRESSES_MAX][CTL_TOP_ADDRESS_SIZE];
    size_t given_count, count;
    size_t next;
    char current[CTL_TOP_ADDRESS_SIZE];
    size_t failures;    /* consecutive failures */
    char why[512];      /* reason for the last failure */
    bool is_rejected;   /* The first failure was an error reply or a TLS failure, not a timeout. */
    struct buf json;    /* the last overview */
    int64_t reply_ms;   /* monotonic time of the last overview */
    int64_t history_ms; /* monotonic time of the next query */
    int64_t notice_ms;  /* monotonic time at which the notice expires */
};

/* ---- node selection -------------------------------------------------------------------------- */

static void add_address(struct top *top, struct slice address)
{
    if (address.size == 0 || address.size >= CTL_TOP_ADDRESS_SIZE) return;
    for (size_t i = 0; i < top->count; i++) {
        if (slice_equal(address, slice_text(top->addresses[i]))) return;
    }
    if (top->count == ADDRESSES_MAX) return;
    memcpy(top->addresses[top->count], address.data, address.size);
    top->addresses[top->count++][address.size] = 0;
}

static void find_addresses(struct top *top)
{
    const struct ctl *ctl = top->ctl;
    const char *nodes = ctl->nodes != NULL ? ctl->nodes : getenv("KVCTL_NODES");
    struct kv_cluster cluster;
    struct slice rest = slice_text("");
    if (nodes != NULL && input_value(slice_text(nodes), &rest) != NULL) rest = slice_text("");
    while (rest.size > 0) add_address(top, input_trim(input_item(&rest)));
    add_address(top, slice_text(kv_address(ctl->kv)));
    top->given_count = top->count;
    /* The first node may run a release without KV.OVERVIEW. */
    kv_next_timeout(ctl->kv, NODE_TIMEOUT_MS);
    if (kv_members(ctl->kv, &cluster) != KV_OK) return;
    for (size_t i = 0; i < cluster.node_count; i++) {
        add_address(top, slice_text(cluster.nodes[i].client));
    }
}

static void select_next_node(struct top *top)
{
    top->next %= top->count;
    if (strcmp(top->addresses[top->next], top->current) == 0)
        top->next = (top->next + 1) % top->count;
    memcpy(top->current, top->addresses[top->next++], sizeof top->current);
    /* An invalid address leaves the handle on its current node. */
    (void)kv_stay(top->ctl->kv, top->current);
}

/* ---- queries --------------------------------------------------------------------------------- */

static void describe_error(struct top *top, enum kv_err err)
{
    const char *message = kv_message(top->ctl->kv);
    const char *hint = ctl_access_hint(message);
    if (err == KV_OK) message = "its reply to KV.OVERVIEW is malformed";
    if (err == KV_ERR_TIMEOUT || err == KV_ERR_REFUSED) message = "it does not answer";
    if (strncmp(message, "NOPERM", 6) == 0) hint = "; the user needs the rule +kv.overview";
    if (strncmp(message, "ERR unknown command", 19) == 0) {
        message = "it has no KV.OVERVIEW, which kvctl top needs: upgrade it to 0.2.0 or later, or "
                  "use kvctl status";
    }
    (void)snprintf(top->why, sizeof top->why, "%.100s: %.300s%.100s", top->current, message, hint);
}

/* A failure leaves the overview valid. */
static void query_workload(struct top *top)
{
    struct ctl_top_workload *workload = &top->view.workload;
    const struct kv_reply *reply = NULL;
    if (ctl_query(top->ctl->kv, "KV.OVERVIEW", "WORKLOAD", &reply) == KV_OK) {
        ctl_top_load_workload(&top->view, reply);
        top->json.size = 0;
        ctl_top_json(reply, &top->json);
        return;
    }
    const char *message = kv_message(top->ctl->kv);
    *workload = (struct ctl_top_workload){0};
    ctl_top_copy(workload->error, sizeof workload->error,
                 strncmp(message, "ERR syntax", 10) == 0
                     ? "this node's version does not sample the workload: upgrade it"
                     : message);
}

static enum kv_err query_overview(struct top *top, int64_t node_timeout_ms)
{
    struct ctl_top_view *view = &top->view;
    struct kv *kv = top->ctl->kv;
    const struct kv_reply *reply = NULL;
    if (top->current[0] == 0 || top->failures > 0) select_next_node(top);
    kv_set_timeout(kv, top->ctl->has_timeout ? top->ctl->timeout_ms : node_timeout_ms);
    const enum kv_err err = ctl_query(kv, "KV.OVERVIEW", NULL, &reply);
    if (err != KV_OK || !ctl_top_load_overview(view, reply)) {
        describe_error(top, err);
        if (top->failures++ == 0) top->is_rejected = err == KV_ERR_FAILED;
        return err != KV_OK ? err : KV_ERR_FAILED;
    }
    top->failures = 0;
    top->reply_ms = ctl_now_ms();
    top->count = top->given_count;
    for (size_t i = 0; i < view->member_count; i++) {
        add_address(top, slice_text(view->members[i].client));
    }
    if (top->count == 0) add_address(top, slice_text(top->current));
    if (view->page == CTL_TOP_WORKLOAD) {
        query_workload(top);
    } else if (top->ctl->json) {
        top->json.size = 0;
        ctl_top_json(reply, &top->json);
    } else if (top->reply_ms >= top->history_ms &&
               ctl_query(kv, "KV.OVERVIEW", "HISTORY", &reply) == KV_OK) {
        ctl_top_load_history(view, reply);
        top->history_ms = top->reply_ms + HISTORY_MS;
    }
    return KV_OK;
}

/* Tries each node until one answers, then again with a longer timeout. Prints any error. */
static enum ctl_exit query_any(struct top *top)
{
    /* A rejection is more informative than another node's timeout. */
    char rejection[sizeof top->why] = "";
    enum kv_err err = KV_ERR_REFUSED;
    bool is_slow = false;
    top->view.notice[0] = 0;
    for (size_t i = 0; i < top->count * (is_slow && rejection[0] == 0 ? 2 : 1); i++) {
        err = query_overview(top, i < top->count ? NODE_TIMEOUT_MS : top->ctl->timeout_ms);
        if (err == KV_OK && i > 0) {
            char notice[sizeof top->why + 2 * CTL_TOP_NAME_SIZE];
            (void)snprintf(notice, sizeof notice, "%s; now asking %s", top->why, top->view.node);
            ctl_top_copy(top->view.notice, sizeof top->view.notice, notice);
            top->notice_ms = ctl_now_ms() + NOTICE_MS;
        }
        if (err == KV_OK) return CTL_DONE;
        is_slow |= err == KV_ERR_TIMEOUT && !top->ctl->has_timeout;
        if (err == KV_ERR_FAILED && rejection[0] == 0)
            memcpy(rejection, top->why, sizeof rejection);
    }
    if (rejection[0] != 0) return ctl_complain(top->ctl, CTL_REFUSED, "failed", "%s", rejection);
    return ctl_complain(top->ctl, ctl_exit_of(err), kv_err_name(err),
                        "no node returned an overview; %s", top->why);
}

/* ---- display --------------------------------------------------------------------------------- */

static void show(struct top *top)
{
    struct buf lines = {0};
    ctl_top_draw(&top->view, ctl_top_viewport(top->ctl, true), &lines);
    ctl_top_show(buf_slice(&lines));
    buf_close(&lines);
}

/* Queries the overview once and updates the notice. */
static void refresh(struct top *top)
{
    struct ctl_top_view *view = &top->view;
    char before[CTL_TOP_NAME_SIZE];
    char notice[sizeof top->why + 3 * CTL_TOP_NAME_SIZE];
    const bool was_stale = view->is_stale;
    memcpy(before, view->node, sizeof before);
    /* If all nodes have failed, the network may be slow. */
    const int64_t node_timeout_ms = top->failures < top->count ? NODE_TIMEOUT_MS
                                                               : 2 * NODE_TIMEOUT_MS;
    view->is_stale = query_overview(top, node_timeout_ms) != KV_OK;
    if (view->is_stale) {
        (void)snprintf(notice, sizeof notice, "This data is %d s old. %s",
                       (int)((ctl_now_ms() - top->reply_ms) / 1000), top->why);
        ctl_top_copy(view->notice, sizeof view->notice, notice);
    } else if (was_stale && strcmp(before, view->node) != 0) {
        (void)snprintf(notice, sizeof notice, "%s %s: now asking %s", before,
                       top->is_rejected ? "rejected kvctl" : "did not answer", view->node);
        ctl_top_copy(view->notice, sizeof view->notice, notice);
        top->notice_ms = ctl_now_ms() + NOTICE_MS;
    } else if (was_stale || ctl_now_ms() >= top->notice_ms) {
        view->notice[0] = 0;
    }
}

/* Returns false if the user quits. Returns early if the user selects another page. */
static bool wait_until(struct top *top, int64_t until_ms)
{
    const enum ctl_top_page page = top->view.page;
    enum ctl_top_event event = ctl_top_wait(until_ms, &top->view.page);
    for (; event == CTL_TOP_REDRAW; event = ctl_top_wait(until_ms, &top->view.page)) {
        show(top);
        if (top->view.page != page) return true;
    }
    return event != CTL_TOP_QUIT;
}

static void show_live(struct top *top, int64_t interval_ms)
{
    ctl_top_enter(top->ctl);
    for (;;) {
        const bool is_capped = top->view.page == CTL_TOP_WORKLOAD && interval_ms > WORKLOAD_MS_MAX;
        const int64_t due_ms = top->view.is_stale
                                   ? ctl_now_ms() + PAUSE_MS
                                   : top->reply_ms + (is_capped ? WORKLOAD_MS_MAX : interval_ms);
        if (!wait_until(top, due_ms)) break;
        refresh(top);
        /* The first page has the busiest commands. */
        if (top->view.page == CTL_TOP_CLUSTER && !top->view.is_stale) query_workload(top);
        show(top);
    }
    ctl_top_leave();
}

/* The nodes begin to sample when they get the first request. */
static enum ctl_exit await_workload(struct top *top)
{
    const struct ctl_top_workload *workload = &top->view.workload;
    const int64_t until_ms = ctl_now_ms() + SAMPLED_MS;
    while (workload->error[0] == 0 && workload->sampled_ms < SAMPLED_MS &&
           ctl_now_ms() < until_ms) {
        ctl_sleep_ms(INTERVAL_MS);
        query_workload(top);
    }
    if (workload->error[0] == 0) return CTL_DONE;
    return ctl_complain(top->ctl, CTL_REFUSED, "failed", "%s: %s", top->current, workload->error);
}

/* Prints the overview every @interval_ms, or once if that is 0. */
static enum ctl_exit print(struct top *top, int64_t interval_ms)
{
    for (;;) {
        struct buf lines = {0};
        if (top->view.page == CTL_TOP_WORKLOAD && await_workload(top) != CTL_DONE)
            return CTL_REFUSED;
        if (!top->ctl->json) ctl_top_draw(&top->view, ctl_top_viewport(top->ctl, false), &lines);
        if (!top->ctl->json && interval_ms > 0) buf_u8(&lines, '\n');
        const struct buf *out = top->ctl->json ? &top->json : &lines;
        (void)fwrite(out->data, 1, out->size, stdout);
        buf_close(&lines);
        const enum ctl_exit written = ctl_flush(top->ctl, CTL_DONE);
        if (written != CTL_DONE || interval_ms == 0) return written;
        (void)poll(NULL, 0, (int)interval_ms);
        const enum ctl_exit exit = query_any(top);
        if (exit != CTL_DONE) return exit;
    }
}

enum ctl_exit ctl_top(struct ctl *ctl, const struct ctl_args *args)
{
    const struct kv_bytes interval = args->options[CTL_INTERVAL];
    const bool is_once = args->options[CTL_ONCE].data != NULL;
    int64_t interval_ms = 0;
    if (interval.data != NULL && is_once) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "top takes --once or --interval, not both");
    }
    if (interval.data != NULL &&
        !ctl_ms(interval, INTERVAL_MS_MIN, INTERVAL_MS_MAX, &interval_ms)) {
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "--interval takes 100ms to 1h: " CTL_MS_FORMS
                            "; a fraction needs a unit, as 0.5s");
    }
    enum ctl_exit exit = ctl_connect(ctl);
    if (exit != CTL_DONE) return exit;
    struct top *top = mem_zero(sizeof *top);
    top->ctl = ctl;
    top->view.page = args->options[CTL_KEYS].data != NULL ? CTL_TOP_WORKLOAD : CTL_TOP_CLUSTER;
    find_addresses(top);
    exit = top->count > 0 ? query_any(top) : ctl_failed(ctl, KV_ERR_REFUSED);
    if (exit == CTL_DONE && !is_once && !ctl->json && !ctl->is_script && ctl_top_has_screen()) {
        show_live(top, interval_ms != 0 ? interval_ms : INTERVAL_MS);
    } else if (exit == CTL_DONE) {
        exit = print(top, interval_ms);
    }
    buf_close(&top->json);
    mem_free(top);
    /* The handle is pinned to one node, so the shell's next command needs a new handle. */
    ctl->kv_database = -1;
    kv_set_timeout(ctl->kv, ctl->timeout_ms);
    return exit;
}
