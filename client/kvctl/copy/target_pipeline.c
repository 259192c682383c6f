/* Executes batches for a user who may not run MULTI, WATCH or SELECT.
 *
 * libkvclient wraps each command in KV.ONCE, which needs no permission of its own, so a leader change neither loses nor
 * repeats one. In a batch, SELECT chooses the connection, and MULTI and EXEC enclose the commands of one KV.TXN. */
#include "client/kvctl/copy/target.h"

#include "client/kvctl/copy/ctl_live.h"

/* KV.ONCE executes a command within one event loop iteration, and limits its number of changes. A larger command is
 * sent without it, and fails the import if its outcome is unknown. */
#define ONCE_SIZE_MAX (1u * MIB)
#define ONCE_RESTORE_SIZE_MAX (64u * KIB)

struct run {
    struct target *target;
    struct kv *kv;
    struct kv_pipeline *pipeline; /* NULL: nothing is queued. */
    struct buf keys;              /* A struct slice for each queued command. */
    struct slice rest;            /* The commands that are not parsed yet. */
    struct resp_reply command;
    struct buf args; /* The struct kv_bytes of the next command. */
};

void target_begin_atomic(struct target *target)
{
    if (target->is_pipelined) target_add(target, TARGET_ARGS(slice_text("MULTI")));
}

void target_end_atomic(struct target *target)
{
    if (target->is_pipelined) target_add(target, TARGET_ARGS(slice_text("EXEC")));
}

/* ---- replies --------------------------------------------------------------------------------- */

static void check(const struct run *run, enum kv_err err)
{
    if (err == KV_OK) return;
    ctl_import_fail(run->target->import, ctl_exit_of(err), kv_err_name(err), "the target: %s",
                    kv_message(run->kv));
}

/* Returns why the KV.TXN with this @reply has failed, or NULL. No other reply is an integer and an array. */
static const char *transaction_error(const struct kv_reply *reply)
{
    if (reply->type != KV_ARRAY || reply->count != 2 || reply->items[0].type != KV_INTEGER ||
        reply->items[1].type != KV_ARRAY)
        return NULL;
    if (reply->items[0].integer == 0) return "its temporary copy was deleted";

    const struct kv_reply *results = &reply->items[1];
    for (size_t i = 0; i < results->count; i++) {
        if (results->items[i].type == KV_ERROR) return results->items[i].data;
    }
    return NULL;
}

static void check_result(const struct run *run, size_t at, struct slice key)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    struct target *target = run->target;
    const struct kv_reply *reply = NULL;
    const enum kv_err err = kv_pipeline_result(run->pipeline, at, &reply);
    const char *why = err != KV_OK ? kv_message(run->kv) : transaction_error(reply);
    if (why != NULL) {
        ctl_import_fail(target->import, err != KV_OK ? ctl_exit_of(err) : CTL_REFUSED, "target",
                        "cannot write \"%s\" to the target: %s", ctl_import_key_text(key, text),
                        why);
    } else if (reply->type == KV_NIL) { /* Only the marker has a condition. */
        target->has_lost_data = true;
        target_diverge(target,
                       "another kvctl has begun to copy this source, or the target was flushed");
    }
}

static void flush(struct run *run)
{
    if (run->pipeline == NULL) return;
    if (target_is_ok(run->target)) {
        const struct slice *keys = (void *)run->keys.data;
        const enum kv_err err = kv_pipeline_execute(run->pipeline);
        for (size_t at = 0; at < run->keys.size / sizeof *keys; at++)
            check_result(run, at, keys[at]);
        check(run, err);
    }

    kv_pipeline_destroy(run->pipeline);
    run->pipeline = NULL;
    run->keys.size = 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

static void select_database(struct run *run, uint64_t database)
{
    struct target *target = run->target;
    const struct ctl *ctl = target->import->ctl;
    CHECK(database < SPACE_DATABASES);
    flush(run);

    enum kv_err err = KV_OK;
    if (target->writers[database] == NULL) {
        /* The node that was reached last may be gone by now. */
        struct buf nodes = {0};
        buf_printf(&nodes, "%s%s%s", target->url.address, ctl->nodes != NULL ? "," : "",
                   ctl->nodes != NULL ? ctl->nodes : "");
        buf_u8(&nodes, 0);
        struct kv_options options = ctl_access_options(ctl, (const char *)nodes.data);
        options.database = (int)database;
        options.timeout_ms = target->import->timeout_ms;
        options.once = 1;
        err = kv_connect(&options, &target->writers[database]);
        buf_close(&nodes);
    }
    run->kv = target->writers[database];
    check(run, err == KV_OK ? kv_pipeline_create(run->kv, &run->pipeline) : err);
}

/* Parses the next command, and returns its name. */
static struct slice parse(struct run *run)
{
    CHECK(resp_read(&run->command, run->rest) == RESP_OK);
    run->rest = slice_of(run->rest.data + run->command.size, run->rest.size - run->command.size);
    return run->command.nodes[1].text;
}

static void add_arg(struct run *run, struct slice text)
{
    const struct kv_bytes arg = kv_bytes_of(text.data, text.size);
    buf_append(&run->args, &arg, sizeof arg);
}

static void add_parsed(struct run *run)
{
    for (uint32_t i = 1; i < run->command.count; i++) add_arg(run, run->command.nodes[i].text);
}

static void queue(struct run *run, struct slice key, uint64_t once_size_max)
{
    const struct kv_bytes *args = (void *)run->args.data;
    const size_t count = run->args.size / sizeof *args;
    uint64_t size = 0;
    for (size_t i = 0; i < count; i++) size += args[i].size;

    check(run, kv_pipeline_add(run->pipeline, size > once_size_max ? KV_NOT_ONCE : KV_WRITE, args,
                               count));
    buf_append(&run->keys, &key, sizeof key);
    run->args.size = 0;
}

static struct slice digit_of(uint64_t number)
{
    CHECK(number < 10);
    return slice_of(&"0123456789"[number], 1);
}

/* Queues the commands up to EXEC as one KV.TXN. */
static void queue_transaction(struct run *run)
{
    const struct slice start = run->rest;
    uint64_t count = 0;
    while (!slice_equal_fold(parse(run), "exec")) count++;
    if (count == 0) return; /* The guard has dropped the key. */
    run->rest = start;

    /* If RENAME failed, the other commands would change the old value. */
    const bool renames = slice_equal_fold(parse(run), "rename");
    const struct slice key = run->command.nodes[renames ? 3 : 2].text;
    add_arg(run, slice_text("KV.TXN"));
    if (renames) {
        add_arg(run, slice_text("IF"));
        add_arg(run, digit_of(1));
        add_arg(run, slice_text("EXISTS"));
        add_arg(run, run->command.nodes[2].text);
    }

    add_arg(run, slice_text("THEN"));
    add_arg(run, digit_of(count));
    do {
        add_arg(run, digit_of(run->command.count - 1));
        add_parsed(run);
    } while (!slice_equal_fold(parse(run), "exec"));
    queue(run, key, ONCE_SIZE_MAX);
}

bool target_run_pipeline(struct target *target, struct slice commands)
{
    struct run run = {.target = target, .rest = commands};
    while (run.rest.size > 0 && target_is_ok(target)) {
        const struct slice name = parse(&run);
        if (slice_equal_fold(name, "select")) {
            select_database(&run, ctl_live_number(run.command.nodes[2].text));
        } else if (slice_equal_fold(name, "multi")) {
            queue_transaction(&run);
        } else {
            add_parsed(&run);
            queue(&run, run.command.nodes[slice_equal_fold(name, "xgroup") ? 3 : 2].text,
                  slice_equal_fold(name, "restore") ? ONCE_RESTORE_SIZE_MAX : ONCE_SIZE_MAX);
        }
    }
    flush(&run);

    resp_reply_close(&run.command);
    buf_close(&run.keys);
    buf_close(&run.args);
    return target_is_ok(target);
}
