/* monitors.h - the MONITOR command: a monitor client receives a line for each command that any node executes.
 *
 * Only the executing node creates the line, so each command appears once even if it was forwarded. Lines for other
 * nodes pass through the leader, as commands do, which preserves the order of each connection's commands.
 *
 *   MONITOR_WANT   u8 1: the sender has monitors, valid for MONITORS_HOLD_MS; 0: it no longer has any
 *   MONITOR_LINES  u8 1: relay to the other nodes with monitors; then the lines as monitors receive them
 *
 * Monitors exert no backpressure. A monitor that does not read is disconnected at output-limit
 * (node/pubsub/push.h). Lines for a node with a backlogged connection are dropped, and a later line reports how
 * many. core.monitors is NULL while there are no monitors. */
#ifndef KV_MONITORING_MONITORS_H
#define KV_MONITORING_MONITORS_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"
#include "storage/base/list.h"

#define MONITORS_HOLD_MS 10000u
#define MONITORS_LINE_SIZE (64u * KIB)   /* longer lines are truncated */
#define MONITORS_NESTED_SIZE (1u * MIB)  /* limit for the lines of one script or transaction */
#define MONITORS_BACKLOG_SIZE (2u * MIB) /* peer backlog above which lines are dropped */

struct core;
struct session;
struct wire_frame;

/* Lines without timestamps, each of the form "[0 lua] ..." and a newline. */
struct monitors_lines {
    struct buf text;
    uint64_t lost_count; /* lines that did not fit */
};

struct monitors {
    struct list clients; /* struct push, by monitor */
    struct monitors_peer {
        uint64_t until_ms;   /* The peer wants lines until this time. */
        uint64_t lost_count; /* dropped lines not yet reported to the peer */
    } peers[PEERS_MAX];
    uint64_t renew_ms;            /* when to resend MONITOR_WANT; 0: no local monitors */
    uint64_t offset_us;           /* wall clock minus net.clock_ns */
    struct monitors_lines within; /* lines of the current command's nested commands */
};

void monitors_add(struct core *core, struct session *session); /* Undone by push_drop(). */
void monitors_tick(struct core *core);
void monitors_close(struct core *core);
/* While core 0 uses monitors, the other cores of the node are enabled, and send their lines for it to relay. */
bool monitors_are_used(const struct core *core);
void monitors_enable(struct core *core);
void monitors_relay(struct core *core, struct slice lines);
/* Returns ERR_CORRUPT if the frame is malformed. */
enum err monitors_receive(struct core *core, const struct wire_frame *frame);

/* To build a line, call monitors_begin(), then monitors_put() for each argument while it returns true, then
 * monitors_end(). monitors_begin() returns false and starts no line if @lines is full. */
bool monitors_begin(struct monitors_lines *lines, uint8_t database, const char *source);
/* @start is the size of lines.text before the line. @left is the number of arguments after @arg. */
bool monitors_put(struct monitors_lines *lines, uint64_t start, struct slice arg, uint32_t left);
void monitors_end(struct monitors_lines *lines);
/* Appends @from to @to and empties @from. */
void monitors_move(struct monitors_lines *to, struct monitors_lines *from);
/* Sends @lines to all monitors and empties @lines. */
void monitors_publish(struct core *core, struct monitors_lines *lines);

#endif
