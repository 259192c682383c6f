/* monitors.h - clients that said MONITOR get a line for each command that any node carries out.
 *
 * The node that carries a command out makes its line, so there is one, whatever way the command took. Lines for other
 * nodes go through the leader, as the commands do: so those of one connection keep their order everywhere.
 *
 *   MONITOR_WANT   u8 1: the sender has monitors, which holds for MONITORS_HOLD_MS; 0: not any more
 *   MONITOR_LINES  u8 1: to be passed on to the other nodes that want them; lines as monitors get them
 *
 * Nobody waits for a monitor. One that does not read is closed at output-limit (node/clients/push.h). Lines for a node
 * whose connection is behind are left out, and a line tells how many. core.monitors is NULL while nobody monitors. */
#ifndef KV_MONITORING_MONITORS_H
#define KV_MONITORING_MONITORS_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"
#include "storage/base/list.h"

#define MONITORS_HOLD_MS 10000u
#define MONITORS_LINE_SIZE (64u * KIB)  /* behind so many bytes a line is cut */
#define MONITORS_WITHIN_SIZE (1u * MIB) /* of the lines of one script or transaction */
#define MONITORS_BEHIND_SIZE (2u * MIB) /* waits for a node: it gets no lines */

struct core;
struct session;
struct wire_frame;

/* Lines without their time: "[0 lua] ..." and a newline. */
struct monitors_lines {
    struct buf text;
    uint64_t lost_count; /* They did not fit. */
};

struct monitors {
    struct list clients; /* struct push, by monitor */
    struct monitors_peer {
        uint64_t until_ms;   /* It wants lines until then. */
        uint64_t lost_count; /* It has not been told yet that it missed so many. */
    } peers[PEERS_MAX];
    uint64_t want_ms;             /* When the others are told again that we want; 0: we do not. */
    uint64_t offset_us;           /* of the wall clock against net.clock_ns */
    struct monitors_lines within; /* Of the commands within the one that is being carried out. */
};

void monitors_add(struct core *core, struct session *session); /* push_drop() ends it. */
void monitors_tick(struct core *core);
void monitors_close(struct core *core);
/* ERR_CORRUPT: nonsense. */
enum err monitors_receive(struct core *core, const struct wire_frame *frame);

/* A line is begun, gets its arguments while that says true, and is ended. False: @lines are full, there is no line. */
bool monitors_begin(struct monitors_lines *lines, uint8_t database, const char *who);
/* @start: the size of lines.text before the line. @left: arguments behind this one. */
bool monitors_put(struct monitors_lines *lines, uint64_t start, struct slice arg, uint32_t left);
void monitors_end(struct monitors_lines *lines);
/* Appends @from, which is empty afterwards. */
void monitors_move(struct monitors_lines *to, struct monitors_lines *from);
/* All monitors get @lines, which are empty afterwards. */
void monitors_show(struct core *core, struct monitors_lines *lines);

#endif
