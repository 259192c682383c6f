/* ctl_top.h - the parts of kvctl top (docs/operating/monitoring.md): what it knows, the picture of that, and the
 * terminal.
 *
 * Texts of servers are made printable ASCII when they are taken in: a byte is a column, and none is a command to the
 * terminal. */
#ifndef KV_KVCTL_CTL_TOP_H
#define KV_KVCTL_CTL_TOP_H

#include "client/kvctl/ctl.h"
#include "storage/base/bytes.h"

#define CTL_TOP_UNKNOWN UINT64_MAX /* any number below may be this */
#define CTL_TOP_NAME_SIZE 64u
#define CTL_TOP_ADDRESS_SIZE 264u
#define CTL_TOP_MEMBERS_MAX 32u
#define CTL_TOP_NOTES_MAX 100u
#define CTL_TOP_POINTS_MAX 720u
#define CTL_TOP_COMMANDS_MAX 1024u

/* ---- ctl_top_view.c: what is known ----------------------------------------------------------- */

/* Of a member, and some of the whole cluster. */
enum ctl_top_metric {
    CTL_TOP_LAG,
    CTL_TOP_COMMANDS,
    CTL_TOP_READS,
    CTL_TOP_WRITES,
    CTL_TOP_ERRORS,
    CTL_TOP_P50,
    CTL_TOP_P99,
    CTL_TOP_SYNC,
    CTL_TOP_ROUND_TRIP,
    CTL_TOP_CLIENTS,
    CTL_TOP_CPU,
    CTL_TOP_MEMORY,
    CTL_TOP_INDEX,
    CTL_TOP_KEYS,
    CTL_TOP_DISK,
    CTL_TOP_FREE,
    CTL_TOP_UPTIME,
    CTL_TOP_METRICS,
};

struct ctl_top_member {
    char name[CTL_TOP_NAME_SIZE];
    char role[16], state[16], version[16];
    char health[400];
    char client[CTL_TOP_ADDRESS_SIZE];
    uint64_t state_ms;
    uint64_t metrics[CTL_TOP_METRICS];
};

/* A finding or an event. */
struct ctl_top_note {
    char kind[16]; /* of a finding its severity */
    char member[CTL_TOP_NAME_SIZE];
    char text[640];
    uint64_t time_ms;
};

struct ctl_top_command {
    char name[48];
    uint64_t calls, us;        /* since the node's start */
    uint64_t calls_s, each_us; /* between the last two looks */
};

/* All zero: nothing yet. */
struct ctl_top_view {
    char node[CTL_TOP_NAME_SIZE], cluster[CTL_TOP_NAME_SIZE], leader[CTL_TOP_NAME_SIZE];
    uint64_t term, time_ms;
    uint64_t total[CTL_TOP_METRICS];
    struct ctl_top_member members[CTL_TOP_MEMBERS_MAX];
    struct ctl_top_note findings[CTL_TOP_NOTES_MAX], events[CTL_TOP_NOTES_MAX];
    size_t member_count, finding_count, event_count;

    uint64_t step_ms;
    struct ctl_top_points {
        uint64_t values[CTL_TOP_POINTS_MAX]; /* the newest first */
        size_t count;
    } throughput, latency;

    struct ctl_top_command commands[CTL_TOP_COMMANDS_MAX]; /* the busiest first */
    size_t command_count;
    char commands_node[CTL_TOP_NAME_SIZE];
    int64_t commands_ms; /* monotonic */

    char notice[400]; /* what kvctl has to say itself; empty: nothing */
    bool is_stale;    /* the last question got no answer */
};

/* What fits of @text, with '?' for each character that is not printable ASCII. */
void ctl_top_copy(char *to, size_t size, const char *text);
/* Replies to KV.OVERVIEW and KV.OVERVIEW HISTORY, of any form. False: it is none, and nothing has changed. */
bool ctl_top_take_overview(struct ctl_top_view *view, const struct kv_reply *reply);
void ctl_top_take_history(struct ctl_top_view *view, const struct kv_reply *reply);
/* INFO commandstats of @node. There are rates from its second one on. */
void ctl_top_take_commands(struct ctl_top_view *view, const char *node, const char *info,
                           int64_t now_ms);
/* Any reply as a line of JSON. */
void ctl_top_json(const struct kv_reply *reply, struct buf *out);

/* ---- ctl_top_draw.c: the picture ------------------------------------------------------------- */

struct ctl_top_room {
    size_t columns;
    size_t rows; /* 0: it is printed, not shown live, and may be as long as it is */
    bool has_colour, has_blocks;
};
/* Appends lines, each with a line feed; no more and no longer ones than there is room for. */
void ctl_top_draw(const struct ctl_top_view *view, struct ctl_top_room room, struct buf *out);

/* ---- ctl_top_screen.c: the terminal ---------------------------------------------------------- */

bool ctl_top_has_screen(void); /* The standard output is a terminal that can show a live picture. */
struct ctl_top_room ctl_top_room(const struct ctl *ctl, bool is_live);
/* From here to ctl_top_leave() the terminal is ours. Signals that end or stop the process give it back first. */
void ctl_top_enter(const struct ctl *ctl);
void ctl_top_show(struct slice lines);
enum ctl_top_wish { CTL_TOP_GO_ON, CTL_TOP_REDRAW, CTL_TOP_QUIT };
/* Until @until_ms, monotonic; earlier for a key or a signal that wants something. */
enum ctl_top_wish ctl_top_wait(int64_t until_ms);
void ctl_top_leave(void);

#endif
