/* config_events.h - the value of the option notify-keyspace-events. */
#ifndef KV_CONFIG_CONFIG_EVENTS_H
#define KV_CONFIG_CONFIG_EVENTS_H

#include "storage/base/bytes.h"

/* Classes of notify-keyspace-events, with Redis' letters. */
enum config_event {
    CONFIG_EVENT_KEYSPACE = 1,  /* K */
    CONFIG_EVENT_KEYEVENT = 2,  /* E */
    CONFIG_EVENT_GENERIC = 4,   /* g */
    CONFIG_EVENT_STRING = 8,    /* $ */
    CONFIG_EVENT_LIST = 16,     /* l */
    CONFIG_EVENT_SET = 32,      /* s */
    CONFIG_EVENT_HASH = 64,     /* h */
    CONFIG_EVENT_ZSET = 128,    /* z */
    CONFIG_EVENT_EXPIRED = 256, /* x */
    CONFIG_EVENT_EVICTED = 512, /* e */
    CONFIG_EVENT_STREAM = 1024, /* t */
    CONFIG_EVENT_MODULE = 8192, /* d: JSON, which is a module in Redis */
    CONFIG_EVENT_NEW = 16384,   /* n */
    CONFIG_EVENT_MISS = 2048,   /* m: never happens here */
};

/* These parse and format notify-keyspace-events as Redis does. Parsing returns false for an unknown letter. */
bool config_events(struct slice text, uint32_t *events);
void config_events_put(uint32_t events, struct buf *out);

#endif
