/* events.h - what happened in the cluster lately, for people: in memory, and the same on all nodes as far as they
 * reach each other. A node's own events travel in its vitals (vitals.h).
 *
 * They travel with their age, not with a time of day, so that their order is right among clocks that differ. When
 * there is no more room, the oldest one of the kind that there is most of goes. */
#ifndef KV_MONITORING_EVENTS_H
#define KV_MONITORING_EVENTS_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/limits.h"

#define EVENTS_MAX 100u
#define EVENTS_TEXT_SIZE 240u
#define EVENTS_SAME_MS 10000 /* nodes that see the same thing do so within this time */

struct core;

/* The numbers are those of the frame. */
enum event_kind {
    EVENT_LEADER,
    EVENT_MEMBER,
    EVENT_LINK,
    EVENT_REPAIR,
    EVENT_SNAPSHOT,
    EVENT_START,
    EVENT_STALL,
    EVENT_DISK,
    EVENT_KINDS,
};

struct event {
    uint64_t id; /* the same wherever it goes */
    /* Of what several nodes may see: whose state has changed, and to which. 0: only one node sees it. */
    uint64_t topic, state;
    int64_t at_ms;    /* monotonic; it may be before this machine started */
    uint64_t wall_ms; /* by this node's clock */
    uint64_t number;  /* this node's own ones count from 1; 0: it was told */
    enum event_kind kind;
    char member[NAME_SIZE_MAX + 1]; /* whom it is about */
    char text[EVENTS_TEXT_SIZE];    /* without that name: "leads in term 4" */
};

struct events {
    struct event list[EVENTS_MAX]; /* the oldest first */
    uint32_t count;
    uint64_t own_count;
};

/* Something has happened to this node just now. A long text is cut. */
void events_add(struct core *core, enum event_kind kind, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* This node has seen @event just now: it gets its times and number, and an id unless it has one. */
void events_see(struct core *core, struct event *event);
/* Lists @event unless that is done: by its id, or since its topic came to the same state at about that time. */
void events_take(struct events *events, const struct event *event);
const char *events_kind_name(enum event_kind kind);

#endif
