#include "node/monitoring/events.h"

#include <stdarg.h>
#include <stdio.h>

#include "node/metadata/bootstrap/identity.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/format/space.h"

const char *events_kind_name(enum event_kind kind)
{
    static const char *const names[EVENT_KINDS] = {"leader", "member", "link", "repair", "snapshot",
                                                   "start",  "stall",  "disk", "flush"};
    CHECK(kind < EVENT_KINDS);
    return names[kind];
}

const struct events *events_of(const struct core *core)
{
    return core->events;
}

static void drop(struct events *events, uint32_t at)
{
    events->count--;
    memmove(&events->list[at], &events->list[at + 1], (events->count - at) * sizeof(struct event));
}

void events_put_flush(const struct event_flush *flush, struct buf *out)
{
    buf_u64(out, flush->time_ms);
    buf_u16(out, flush->databases);
    buf_u8(out, flush->shard);
}

struct event_flush events_read_flush(struct reader *reader)
{
    struct event_flush flush = {.time_ms = reader_u64(reader)};
    flush.databases = reader_u16(reader);
    flush.shard = reader_u8(reader);
    return flush;
}

uint64_t events_flush_ms(const struct event *event)
{
    return event->flush.time_ms != 0 ? event->flush.time_ms : event->wall_ms;
}

/* Routine flushes of one database must not evict those of another. */
static uint32_t class_of(const struct event *event)
{
    const uint32_t databases = event->flush.databases;
    if (__builtin_popcount(databases) != 1) return event->kind;
    return EVENT_KINDS + (uint32_t)__builtin_ctz(databases);
}

static void evict_one(struct events *events)
{
    uint32_t counts[EVENT_KINDS + SPACE_DATABASES] = {0};
    uint32_t most = 0;
    uint32_t at = 0;
    for (uint32_t i = 0; i < events->count; i++) {
        if (++counts[class_of(&events->list[i])] > most) most = counts[class_of(&events->list[i])];
    }
    while (counts[class_of(&events->list[at])] < most) at++;
    drop(events, at);
}

/* Compares only with the adjacent events of the same topic: a link that goes down, up and down within seconds went
 * down twice. */
static bool is_duplicate(const struct events *events, const struct event *event)
{
    const struct event *before = NULL;
    const struct event *after = NULL;
    if (event->topic == 0) return false;
    for (uint32_t i = 0; i < events->count && after == NULL; i++) {
        const struct event *other = &events->list[i];
        if (other->topic != event->topic) continue;
        *(other->at_ms <= event->at_ms ? &before : &after) = other;
    }
    return (before != NULL && before->state == event->state &&
            event->at_ms - before->at_ms <= EVENTS_SAME_MS) ||
           (after != NULL && after->state == event->state &&
            after->at_ms - event->at_ms <= EVENTS_SAME_MS);
}

void events_insert(struct events *events, const struct event *event)
{
    for (uint32_t i = 0; i < events->count; i++) {
        if (events->list[i].id != event->id) continue;
        /* Keep the earlier time: a node that has just started reports a long-standing leader as new. */
        if (events->list[i].at_ms - event->at_ms < 1000) return;
        drop(events, i);
        break;
    }
    if (is_duplicate(events, event)) return;
    if (events->count == EVENTS_MAX) evict_one(events);
    uint32_t at = events->count;
    while (at > 0 && events->list[at - 1].at_ms > event->at_ms) at--;
    memmove(&events->list[at + 1], &events->list[at], (events->count - at) * sizeof *event);
    events->list[at] = *event;
    events->count++;
}

void events_record(struct core *core, struct event *event)
{
    event->number = ++core->events->own_count;
    event->at_ms = (int64_t)core->now_ms;
    event->wall_ms = core->wall_ms;
    const uint64_t origin[] = {core->identity->node_id, core->identity->start_id, core->seed,
                               event->number};
    if (event->id == 0) event->id = hash64(origin, sizeof origin);
    events_insert(core->events, event);
}

void events_add(struct core *core, enum event_kind kind, const char *format, ...)
{
    struct event event = {.kind = kind};
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(event.text, sizeof event.text, format, arguments);
    va_end(arguments);
    (void)snprintf(event.member, sizeof event.member, "%s", core->config->name);
    events_record(core, &event);
}
