/* cmd_stream_dedup.c - idempotent producers: the options of XADD, XCFGSET and XIDMPRECORD. */
#include "node/commands/data/cmd_stream.h"
#include "node/types/stream_dedup.h"

#define SYNTAX_TEXT "ERR syntax error"

bool cmd_stream_read_idmp(struct eval *eval, uint32_t *at, struct cmd_stream_idmp *idmp)
{
    const uint32_t left = eval->count - *at - 1;
    const bool is_automatic = left >= 1 && slice_equal_fold(eval->args[*at], "idmpauto");
    if (!is_automatic && (left < 2 || !slice_equal_fold(eval->args[*at], "idmp"))) return false;
    if (idmp->producer.size > 0)
        task_fail(eval, SYNTAX_TEXT ", IDMP/IDMPAUTO specified multiple times");

    idmp->producer = eval->args[++*at];
    if (idmp->producer.size == 0) {
        eval_errorf(eval, SYNTAX_TEXT ", %s requires a non-empty producer ID",
                    is_automatic ? "IDMPAUTO" : "IDMP");
        task_abort(eval);
    }
    if (is_automatic) return true;
    idmp->id = eval->args[++*at];
    if (idmp->id.size == 0)
        task_fail(eval, SYNTAX_TEXT ", IDMP requires a non-empty idempotent ID");
    return true;
}

static struct entries open_stream(struct eval *eval)
{
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    if (!stream_entries_exist(&stream)) task_fail(eval, "ERR no such key");
    return stream;
}

struct setting {
    const char *name, *unit;
    uint32_t max;
    uint64_t value; /* 0: not given */
};

static void read_setting(struct eval *eval, uint32_t at, struct setting *setting)
{
    if (setting->value != 0) {
        eval_errorf(eval, "ERR %s specified multiple times", setting->name);
        task_abort(eval);
    }
    setting->value = (uint64_t)cmd_stream_int(eval, at, NULL);
    if (setting->value >= 1 && setting->value <= setting->max) return;
    eval_errorf(eval, "ERR %s must be between 1 and %u %s", setting->name, setting->max,
                setting->unit);
    task_abort(eval);
}

void cmd_xcfgset(struct eval *eval)
{
    const struct entries stream = open_stream(eval);
    struct setting duration = {"IDMP-DURATION", "seconds", STREAM_DURATION_MAX, 0};
    struct setting size = {"IDMP-MAXSIZE", "entries", STREAM_RECORDS_MAX, 0};
    if (eval->count == 2) task_fail(eval, "ERR At least one parameter must be specified");
    for (uint32_t at = 2; at < eval->count; at += 2) {
        const bool is_size = slice_equal_fold(eval->args[at], "idmp-maxsize");
        if (at + 1 == eval->count ||
            (!is_size && !slice_equal_fold(eval->args[at], "idmp-duration")))
            task_fail(eval, SYNTAX_TEXT);
        read_setting(eval, at + 1, is_size ? &size : &duration);
    }

    struct stream_dedup dedup = stream_dedup_open(&stream);
    struct stream_settings settings = dedup.settings;
    if (duration.value != 0) settings.duration_s = duration.value;
    if (size.value != 0) settings.record_max = size.value;
    stream_dedup_configure(&dedup, settings);
    eval_ok(eval);
}

void cmd_xidmprecord(struct eval *eval)
{
    const struct stream_id id = cmd_stream_id(eval, 4);
    if (eval->args[2].size == 0) task_fail(eval, "ERR producer ID must be non-empty");
    if (eval->args[3].size == 0) task_fail(eval, "ERR idempotent ID must be non-empty");
    const struct entries stream = open_stream(eval);
    if (!stream_entries_get(&stream, id, NULL)) task_fail(eval, "ERR No such message in stream");

    const struct stream_dedup_name name = stream_dedup_name(eval, eval->args[2], eval->args[3]);
    struct stream_dedup dedup = stream_dedup_open(&stream);
    struct stream_id recorded;
    if (!stream_dedup_find(&dedup, &name, &recorded)) {
        stream_dedup_add(&dedup, &name, id);
    } else if (stream_id_compare(recorded, id) != 0) {
        task_fail(eval, "ERR IID already exists for this producer with a different stream ID");
    }
    eval_ok(eval);
}
