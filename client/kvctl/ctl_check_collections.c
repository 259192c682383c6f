#include "client/kvctl/ctl_check_collections.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_util.h"
#include "storage/format/space.h"

#define POLL_MS 10
#define ADVICE "see \"A corrupt collection\" in docs/operating/troubleshooting.md"

struct check {
    const struct ctl *ctl;
    struct ctl_check_report *report;
    char where[32]; /* "shard 2: " before each message, or empty. */
    bool repairs;
    int64_t wait_ms;
    struct ctl_progress progress;
    bool is_unsupported;
    uint64_t checked_count, approximate_count, corrupt_count, repaired_count;
    struct kv *writers[SPACE_DATABASES]; /* Connected on first use. */
};

/* An item of the reply's list "corrupt". */
struct finding {
    int database;
    struct kv_bytes key; /* Its data is NULL if the user has no permission for the key. */
    const char *type, *reason;
};

void ctl_check_put_report(const struct ctl *ctl, struct ctl_check_report *report)
{
    if (report->headline.size == 0) return;
    (void)printf("%.*s\n", (int)report->headline.size, (const char *)report->headline.data);
    ctl_table_print(&report->table, ctl->colour);
    buf_close(&report->headline);
}

static bool parse_finding(const struct kv_reply *row, struct finding *finding)
{
    const struct kv_reply *items = row->items;
    if (row->type != KV_ARRAY || row->count < 4 || items[0].type != KV_INTEGER ||
        (uint64_t)items[0].integer >= SPACE_DATABASES || items[2].type != KV_STRING ||
        items[3].type != KV_STRING)
        return false;
    *finding = (struct finding){
        .database = (int)items[0].integer, .type = items[2].data, .reason = items[3].data};
    if (items[1].type == KV_STRING) finding->key = kv_bytes_of(items[1].data, items[1].size);
    return true;
}

/* Returns the reply of KV.REPAIR, or NULL after a complaint. The connection is not tied to the shard, because the key
 * may have migrated. */
static const struct kv_reply *repair(struct check *check, const struct finding *finding)
{
    const struct kv_bytes args[] = {kv_text("KV.REPAIR"), finding->key};
    const struct kv_reply *reply = NULL;
    struct kv **kv = &check->writers[finding->database];
    struct ctl writer = *check->ctl;
    enum kv_err err = KV_OK;
    writer.shard = NULL;
    writer.database = finding->database;
    writer.timeout_ms = check->wait_ms;
    if (*kv == NULL) err = ctl_access_connect(&writer, kv_address(writer.kv), kv);
    if (err == KV_OK) err = kv_command(*kv, KV_WRITE | KV_NOT_ONCE, args, 2, &reply);
    if (err == KV_OK) return reply;
    (void)ctl_complain(check->ctl, CTL_REFUSED, kv_err_name(err),
                       "cannot repair a %s in database %d: %s", finding->type, finding->database,
                       kv_message(*kv));
    kv_close(*kv);
    *kv = NULL;
    return NULL;
}

/* @repaired is NULL unless the key was repaired. */
static void put_finding_json(const struct finding *finding, const struct kv_reply *repaired)
{
    ctl_json_begin();
    ctl_json_int("db", finding->database);
    if (finding->key.data != NULL) ctl_json_bytes("key", finding->key);
    ctl_json_text("type", finding->type);
    ctl_json_text("reason", finding->reason);
    ctl_json_bool("repaired", repaired != NULL);
    if (repaired != NULL) {
        ctl_json_uint("kept", ctl_field_number(repaired, "kept"));
        ctl_json_uint("lost", ctl_field_number(repaired, "lost"));
    }
    ctl_json_end();
}

static void put_finding_text(const struct finding *finding, const struct kv_reply *repaired)
{
    (void)printf("%s %s in database %d: ", repaired != NULL ? "repaired" : "corrupt", finding->type,
                 finding->database);
    ctl_put_text(finding->key.data != NULL ? finding->key
                                           : kv_text("(a key that this user may not read)"),
                 true);
    if (repaired == NULL) {
        (void)printf(" (%s)\n", finding->reason);
        return;
    }
    const uint64_t kept = ctl_field_number(repaired, "kept");
    const bool is_deleted = kept == 0 && strcmp(finding->type, "stream") != 0;
    (void)printf(" (elements kept: %" PRIu64 ", lost: %" PRIu64 "%s)\n", kept,
                 ctl_field_number(repaired, "lost"), is_deleted ? "; the key was deleted" : "");
}

/* False if @page is malformed. */
static bool handle_page(struct check *check, const struct kv_reply *page)
{
    const struct kv_reply *rows = ctl_field(page, "corrupt");
    if (rows->type != KV_ARRAY || ctl_field(page, "done")->type != KV_INTEGER) return false;
    check->checked_count += ctl_field_number(page, "checked");
    check->approximate_count += ctl_field_number(page, "approximate");
    for (size_t i = 0; i < rows->count; i++) {
        struct finding finding;
        if (!parse_finding(&rows->items[i], &finding)) return false;
        ctl_progress_end(&check->progress);
        ctl_check_put_report(check->ctl, check->report);
        const struct kv_reply *repaired = check->repairs && finding.key.data != NULL
                                              ? repair(check, &finding)
                                              : NULL;
        check->corrupt_count++;
        check->repaired_count += repaired != NULL;
        (check->ctl->json ? put_finding_json : put_finding_text)(&finding, repaired);
    }
    return true;
}

static enum ctl_exit incomplete(struct check *check, enum ctl_exit exit, const char *why)
{
    ctl_progress_end(&check->progress);
    return ctl_complain(check->ctl, exit, "incomplete", "%snot every collection was checked: %s",
                        check->where, why);
}

static enum ctl_exit scan(struct check *check)
{
    struct kv *kv = check->ctl->kv;
    uint64_t cursor = 0;
    for (int64_t end_ms = ctl_now_ms() + check->wait_ms; ctl_now_ms() <= end_ms;) {
        char text[64];
        const struct kv_reply *page = NULL;
        (void)snprintf(text, sizeof text, "%" PRIu64, cursor);
        const struct kv_bytes args[] = {kv_text("KV.CHECK"), kv_text("COLLECTIONS"), kv_text(text)};
        const enum kv_err err = kv_command(kv, KV_READ, args, 3, &page);
        check->is_unsupported = err == KV_ERR_FAILED &&
                                strstr(kv_message(kv), "syntax error") != NULL;
        if (check->is_unsupported) return CTL_DONE;
        if (err != KV_OK) return incomplete(check, ctl_exit_of(err), kv_message(kv));
        if (!handle_page(check, page))
            return incomplete(check, CTL_NO_ANSWER, "the reply to KV.CHECK is malformed");
        if (ctl_field_number(page, "done") != 0) return CTL_DONE;
        if (ctl_field_number(page, "cursor") > cursor) end_ms = ctl_now_ms() + check->wait_ms;
        cursor = ctl_field_number(page, "cursor");
        if (ctl_field_number(page, "blocked") != 0) ctl_sleep_ms(POLL_MS);
        (void)snprintf(text, sizeof text, "%" PRIu64 " collections", check->checked_count);
        ctl_progress_say(&check->progress, text);
    }
    return incomplete(check, CTL_NO_ANSWER,
                      "a large write to one is still being applied; see `kvctl doctor`, or give a "
                      "longer --timeout");
}

static const char *result_of(const struct check *check, enum ctl_exit scanned)
{
    if (check->corrupt_count > check->repaired_count) return "corrupt";
    if (check->is_unsupported) return "unsupported";
    if (scanned != CTL_DONE) return "incomplete";
    return check->repaired_count > 0 ? "repaired" : "intact";
}

static void put_totals(const struct check *check, const char *result)
{
    if (check->ctl->json) {
        ctl_json_end();
        ctl_json_text("result", result);
        ctl_json_uint("checked", check->checked_count);
        ctl_json_uint("approximate", check->approximate_count);
        ctl_json_end();
        return;
    }

    struct buf totals = {0};
    buf_printf(&totals, "large collections: %" PRIu64 " checked, %" PRIu64 " corrupt",
               check->checked_count, check->corrupt_count);
    if (check->repairs) buf_printf(&totals, ", %" PRIu64 " repaired", check->repaired_count);
    if (check->approximate_count > 0)
        buf_printf(&totals, "; %" PRIu64 " too fragmented for an exact count",
                   check->approximate_count);
    buf_u8(&totals, 0);

    /* Scripts read every line after the header as a node, so a check without findings ends with the table. */
    const bool is_last = check->repairs || check->corrupt_count > 0;
    if (!is_last && !check->is_unsupported)
        buf_printf(&check->report->headline, " (%s)", (const char *)totals.data);
    ctl_check_put_report(check->ctl, check->report);
    if (is_last && !check->is_unsupported) (void)puts((const char *)totals.data);
    buf_close(&totals);
}

/* Scripts compare the replicas during a rolling upgrade, so an old leader fails only a repair. */
static enum ctl_exit report_unsupported(struct check *check)
{
    static const char text[] = "the collections were not checked, because the leader runs version "
                               "0.3 or older: run check again after upgrading";
    if (check->repairs)
        return ctl_complain(check->ctl, CTL_REFUSED, "too_old", "%s%s", check->where, text);
    ctl_note(check->ctl, &check->progress, "%s%s", check->where, text);
    return CTL_DONE;
}

enum ctl_exit ctl_check_collections(const struct ctl *ctl, struct ctl_check_report *report,
                                    bool repairs, int64_t wait_ms)
{
    struct check check = {.ctl = ctl, .report = report, .repairs = repairs, .wait_ms = wait_ms};
    if (ctl->shard != NULL)
        (void)snprintf(check.where, sizeof check.where, "shard %s: ", ctl->shard);
    ctl_progress_begin(&check.progress, ctl, "checking");
    if (ctl->json) {
        ctl_json_object_begin("collections");
        ctl_json_list_begin("corrupt");
    }
    enum ctl_exit exit = scan(&check);
    ctl_progress_end(&check.progress);
    for (size_t i = 0; i < SPACE_DATABASES; i++) kv_close(check.writers[i]);
    put_totals(&check, result_of(&check, exit));
    if (check.is_unsupported) exit = report_unsupported(&check);
    if (check.corrupt_count == check.repaired_count) return exit;
    return ctl_complain(ctl, CTL_REFUSED, "corrupt",
                        "%scorrupt collections: %" PRIu64 "; %s" ADVICE, check.where,
                        check.corrupt_count - check.repaired_count,
                        repairs ? "run the repair as a user who may read and write these keys; "
                                : "`kvctl check --repair` keeps the elements that are left; ");
}
