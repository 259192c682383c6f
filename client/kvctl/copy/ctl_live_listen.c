/* Tracks changes on the source server through keyspace notifications. */
#include "client/kvctl/copy/ctl_live.h"

#include <stdio.h>

#include "storage/base/hash.h"

#define OPTION "notify-keyspace-events"
/* Above this size, notifications queue up at the server, which may disconnect. */
#define CHANGED_SIZE_MAX (128u * MIB)
#define EVENT_COUNT_MAX 200000u /* per call: the server may be faster than kvctl */

/* ---- the server's option --------------------------------------------------------------------- */

static void fail_config(struct ctl_live *live)
{
    ctl_redis_fail(&live->data, CTL_REDIS_REFUSED,
                   "it refuses CONFIG; set its " OPTION " to EA yourself and give --notified, or "
                   "stop its writers and give --no-follow");
}

/* Whether the server reports every change. Stores the option's value in @flags (@size bytes). */
static bool is_notifying(struct ctl_live *live, char *flags, size_t size)
{
    ctl_redis_put(&live->data, "CONFIG GET " OPTION, CTL_NO_WORD);
    const struct resp_node *reply = ctl_redis_read(&live->data);
    flags[0] = 0;
    if (reply->span != 3 || reply[2].kind != RESP_BULK || reply[2].text.size >= size) {
        fail_config(live);
        return false;
    }
    (void)snprintf(flags, size, "%.*s", (int)reply[2].text.size, (const char *)reply[2].text.data);
    return strchr(flags, 'E') != NULL && strchr(flags, 'A') != NULL;
}

/* Saves the old value in the marker first, so that the next run can restore it if this one is killed. */
static void enable_notifications(struct ctl_live *live)
{
    struct ctl_import *import = live->import;
    struct target_checkpoint *mark = &live->saved;
    char before[sizeof mark->events];
    char wanted[sizeof before + 2];
    if (is_notifying(live, before, sizeof before) || !ctl_live_is_healthy(live)) return;
    (void)snprintf(wanted, sizeof wanted, "%sEA", before);
    (void)snprintf(mark->events, sizeof mark->events, "%s", before);
    mark->has_events = true;
    mark->has_events = target_commit(&live->target, mark);
    if (!mark->has_events) return;
    ctl_note(import->ctl, &import->progress,
             "%s: changing " OPTION " from \"%s\" to \"%s\" until the import ends",
             live->url.address, before, wanted);
    ctl_redis_put(&live->data, "CONFIG SET " OPTION, slice_text(wanted));
    if (ctl_redis_read(&live->data)->kind != RESP_ERROR) return;
    mark->has_events = false;
    (void)target_commit(&live->target, mark); /* A failure is sticky. */
    fail_config(live);
}

void ctl_live_restore_config(struct ctl_live *live)
{
    struct ctl_import *import = live->import;
    const char *before = live->saved.events;
    const char *address = live->url.address;
    ctl_redis_close(&live->events);
    if (!live->saved.has_events || import->is_dry_run) return;
    ctl_redis_open(&live->data, &live->url);
    (void)ctl_redis_call(&live->data, "CONFIG SET " OPTION, slice_text(before));
    if (live->data.state == CTL_REDIS_OPEN) {
        live->saved.has_events = false;
        ctl_note(import->ctl, &import->progress, "%s: " OPTION " is \"%s\" again", address, before);
    } else {
        ctl_note(import->ctl, &import->progress, "%s: %s; run there: CONFIG SET " OPTION " \"%s\"",
                 address, live->data.why, before);
    }
}

/* ---- notifications --------------------------------------------------------------------------- */

void ctl_live_listen(struct ctl_live *live)
{
    if (live->configures) enable_notifications(live);
    if (!ctl_live_is_healthy(live)) return;
    ctl_redis_open(&live->events, &live->url);
    (void)ctl_redis_call(&live->events, "PSUBSCRIBE __keyevent@*", CTL_NO_WORD);
    live->written_ms = ctl_now_ms();
}

/* When the last field of a hash expires, "del" follows "hexpired". */
static bool is_expiry(struct ctl_live *live, struct slice event, struct slice key)
{
    const uint64_t before = live->expired_hash;
    const bool is_field = slice_equal_fold(event, "hexpired");
    live->expired_hash = is_field ? hash64(key.data, key.size) : 0;
    if (is_field || slice_equal_fold(event, "expired")) return true;
    return before != 0 && slice_equal_fold(event, "del") && before == hash64(key.data, key.size);
}

/* Reads one notification: ["pmessage", pattern, "__keyevent@0__:set", key]. Returns false for any other reply. */
static bool read_event(struct ctl_live *live)
{
    const struct resp_node *message = ctl_redis_expect(&live->events, "PING");
    if (message->span != 5) return false;
    const uint64_t database = ctl_live_number(ctl_live_field(message[3].text, "@"));
    const struct slice event = ctl_live_field(message[3].text, ":");
    const struct slice key = message[4].text;
    live->has_heard = true;
    /* The import's own lookup of a deleted key causes a keymiss event. */
    if (slice_equal_fold(event, "keymiss") || !ctl_live_includes(live, database, key)) return true;
    if (!is_expiry(live, event, key)) ctl_live_note_write(live);
    (void)ctl_keyset_add(&live->changed, database, key);
    return true;
}

void ctl_live_read_events(void *context)
{
    struct ctl_live *live = context;
    for (uint32_t i = 0; i < EVENT_COUNT_MAX && live->changed.size < CHANGED_SIZE_MAX; i++) {
        if (!ctl_redis_has_more(&live->events) || !read_event(live)) return;
    }
}

void ctl_live_catch_up(struct ctl_live *live)
{
    char flags[sizeof live->saved.events];
    const bool has_changed = ctl_live_inspect(live);
    const bool expects_event = has_changed && !live->configures && live->silent.count == 0 &&
                               !live->has_changed_libraries;
    live->inspected_ms = ctl_now_ms();
    if (!live->listens) return;
    ctl_redis_put(&live->events, "PING", CTL_NO_WORD);
    while (read_event(live)) continue;
    if (live->configures && !is_notifying(live, flags, sizeof flags)) {
        live->gap = "its " OPTION " was changed";
    }
    if (expects_event && !live->has_heard && ctl_live_is_healthy(live)) {
        ctl_redis_fail(&live->data, CTL_REDIS_REFUSED,
                       "it accepts writes but sends no notifications; set its " OPTION " to EA");
    }
}
