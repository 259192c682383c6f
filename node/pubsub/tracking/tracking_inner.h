/* tracking_inner.h - tracking internals: the table of reads by key and client, and invalidation from the log. */
#ifndef KV_PUBSUB_TRACKING_TRACKING_INNER_H
#define KV_PUBSUB_TRACKING_TRACKING_INNER_H

#include "node/pubsub/tracking/tracking.h"

/* A tracked key. It exists as long as it has reads. */
struct tracking_key {
    struct hashtable_node link;
    struct list age;
    struct list reads;
    uint32_t size;
    uint8_t bytes[];
};

/* One record per key and tracker. */
struct tracking_read {
    struct hashtable_node link;
    struct list of_key;
    struct list of_tracker;
    struct tracking_key *key;
    struct tracker *tracker;
    uint64_t number; /* The last command that read the key. */
    bool is_again;   /* An earlier command also read the key. */
};

/* ---- tracking_table.c ---- */

/* Returns NULL if no client has read the key. */
struct tracking_key *tracking_table_find(const struct core *core, struct slice name);
struct tracking_read *tracking_table_add(struct core *core, struct tracker *tracker,
                                         struct slice name, uint64_t number);
/* Frees @read, and its key if this was the key's last read. */
void tracking_table_remove(struct tracking *tracking, struct tracking_read *read);

/* ---- tracking.c ---- */

/* Returns NULL unless that client of this node is open and authenticated. */
struct session *tracking_find_listener(const struct core *core, uint64_t client_id);
/* As tracking_send(), to a given session. Does nothing if the session cannot receive messages. */
void tracking_deliver(struct core *core, struct session *listener, struct slice keys,
                      uint64_t count);
/* A forwarded script has read @key, or any key if that is empty, after the leader had applied the log up to @index. */
void tracking_script_read(struct core *core, struct tracker *tracker, uint64_t index,
                          uint8_t database, struct slice key);
/* @writer is the id of a session that must not be notified; 0: none. */
void tracking_changed(struct core *core, struct slice key, uint64_t writer);
void tracking_changed_all(struct core *core);

/* ---- tracking_hold.c ---- */

/* Releases replies. Call after the invalidations of this iteration are queued, so that they are sent first. */
void tracking_hold_turn(struct core *core, uint64_t timeout_ms);

/* ---- tracking_log.c ---- */

/* Call when the first tracker starts. Entries applied from now on cause invalidations. */
void tracking_log_begin(struct core *core);
/* Call when the last tracker has stopped. */
void tracking_log_end(struct tracking *tracking);
/* Processes applied entries until tracking.left is used up. */
void tracking_log_turn(struct core *core);

#endif
