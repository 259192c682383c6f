/* ctl_autopilot.c - kvctl autopilot status, pause and resume. */
#include <jansson.h>
#include <stdio.h>

#include "client/kvctl/ctl_data.h"
#include "client/kvctl/ctl_shard.h"
#include "client/kvctl/ctl_sync.h"
#include "client/kvctl/timestamp.h"

static void put_line(const char *label, const char *text)
{
    (void)fputs(label, stdout);
    ctl_put_text(kv_text(text), true);
    (void)fputc('\n', stdout);
}

static void put_status(const json_t *autopilot)
{
    const json_t *actions = json_object_get(autopilot, "actions");
    char date[TIMESTAMP_SIZE];
    put_line("autopilot: ", ctl_shard_text(autopilot, "state"));
    put_line("now: ", ctl_shard_text(autopilot, "status"));
    if (json_array_size(actions) > 0) (void)puts("recent actions:");
    for (size_t i = 0; i < json_array_size(actions); i++) {
        const json_t *action = json_array_get(actions, i);
        (void)printf("  %s", timestamp_format(ctl_shard_number(action, "time_ms"), date));
        put_line(" ", ctl_shard_text(action, "text"));
    }
}

enum ctl_exit ctl_autopilot_status(struct ctl *ctl, const struct ctl_args *args)
{
    json_t *list = NULL;
    (void)args;
    const enum kv_err barrier = ctl_sync_barrier(ctl);
    const enum kv_err err = ctl_shard_fetch(ctl, &list);
    if (list == NULL) return ctl_shard_failed(ctl, err);
    json_t *autopilot = json_object_get(list, "autopilot");
    enum ctl_exit exit = CTL_DONE;
    if (autopilot == NULL) {
        exit = ctl_shard_too_old(ctl);
    } else if (ctl->json) {
        if (barrier != KV_OK) (void)json_object_set_new(autopilot, "stale", json_true());
        (void)json_dumpf(autopilot, stdout, JSON_COMPACT); /* ctl_flush() reports a failure. */
        (void)fputc('\n', stdout);
    } else {
        put_status(autopilot);
    }
    json_decref(list);
    return exit != CTL_DONE || barrier == KV_OK ? exit
                                                : ctl_sync_report_stale(ctl, barrier, "status");
}

static enum ctl_exit send_switch(struct ctl *ctl, const char *verb)
{
    const struct kv_bytes words[] = {kv_text("KV.SHARD"), kv_text(verb)};
    const enum kv_err err = kv_command(ctl->kv, KV_WRITE, words, 2, NULL);
    return err == KV_OK ? ctl_put_outcome(ctl, KV_OK) : ctl_shard_failed(ctl, err);
}

enum ctl_exit ctl_autopilot_pause(struct ctl *ctl, const struct ctl_args *args)
{
    (void)args;
    return send_switch(ctl, "PAUSE");
}

enum ctl_exit ctl_autopilot_resume(struct ctl *ctl, const struct ctl_args *args)
{
    (void)args;
    return send_switch(ctl, "RESUME");
}
