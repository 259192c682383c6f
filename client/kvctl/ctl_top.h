/* ctl_top.h - the parts of kvctl top (docs/operating/monitoring.md): the data model, rendering and the terminal.
 *
 * Text from servers is converted to printable ASCII on input, so each byte is one column and none is a terminal control
 * code. */
#ifndef KV_KVCTL_CTL_TOP_H
#define KV_KVCTL_CTL_TOP_H

#include "client/kvctl/ctl.h"
#include "storage/base/bytes.h"

#define CTL_TOP_UNKNOWN UINT64_MAX /* valid for any number below */
#define CTL_TOP_NAME_SIZE 64u
#define CTL_TOP_ADDRESS_SIZE 264u
#define CTL_TOP_MEMBERS_MAX 32u
#define CTL_TOP_SHARDS_MAX 64u
#define CTL_TOP_NOTES_MAX 100u
#define CTL_TOP_POINTS_MAX 720u
#define CTL_TOP_COMMANDS_MAX 1024u

/* ---- ctl_top_view.c: the data model ---------------------------------------------------------- */

/* Metrics of a member. Some also exist for the whole cluster. */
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

struct ctl_top_shard {
    char leader[CTL_TOP_NAME_SIZE];
    uint64_t id, voters, in_sync, keys, size, reads_s, writes_s;
};

/* A finding or an event. */
struct ctl_top_note {
    char kind[16]; /* the severity, for a finding */
    char member[CTL_TOP_NAME_SIZE];
    char text[640];
    uint64_t time_ms;
};

struct ctl_top_command {
    char name[48];
    uint64_t calls, us;        /* since the node's start */
    uint64_t calls_s, each_us; /* between the last two samples */
};

/* All zero: no data yet. */
struct ctl_top_view {
    char node[CTL_TOP_NAME_SIZE], cluster[CTL_TOP_NAME_SIZE], leader[CTL_TOP_NAME_SIZE];
    uint64_t term, time_ms;
    uint64_t total[CTL_TOP_METRICS];
    struct ctl_top_member members[CTL_TOP_MEMBERS_MAX];
    struct ctl_top_note findings[CTL_TOP_NOTES_MAX], events[CTL_TOP_NOTES_MAX];
    size_t member_count, finding_count, event_count;
    struct ctl_top_shard shards[CTL_TOP_SHARDS_MAX];
    size_t shard_count;
    char migration[96];

    uint64_t step_ms;
    struct ctl_top_points {
        uint64_t values[CTL_TOP_POINTS_MAX]; /* the newest first */
        size_t count;
    } throughput, latency;

    struct ctl_top_command commands[CTL_TOP_COMMANDS_MAX]; /* the busiest first */
    size_t command_count;
    char commands_node[CTL_TOP_NAME_SIZE];
    int64_t commands_ms; /* monotonic */

    char notice[400]; /* kvctl's own status message; may be empty */
    bool is_stale;    /* The last query got no reply. */
};

/* Copies as much of @text as fits, with '?' for each character that is not printable ASCII. */
void ctl_top_copy(char *to, size_t size, const char *text);
/* Load the replies to KV.OVERVIEW and KV.OVERVIEW HISTORY, which may have any shape. If a reply is not an overview, the
 * first function returns false and changes nothing. */
bool ctl_top_load_overview(struct ctl_top_view *view, const struct kv_reply *reply);
void ctl_top_load_history(struct ctl_top_view *view, const struct kv_reply *reply);
/* Loads INFO commandstats of @node. Rates are available from the node's second sample on. */
void ctl_top_load_commands(struct ctl_top_view *view, const char *node, const char *info,
                           int64_t now_ms);
/* Formats any reply as one line of JSON. */
void ctl_top_json(const struct kv_reply *reply, struct buf *out);

/* ---- ctl_top_draw.c: rendering --------------------------------------------------------------- */

struct ctl_top_viewport {
    size_t columns;
    size_t rows; /* 0: printed rather than live, with no height limit */
    bool has_colour, has_blocks;
};
/* Appends newline-terminated lines that fit the rows and columns of @viewport. */
void ctl_top_draw(const struct ctl_top_view *view, struct ctl_top_viewport viewport,
                  struct buf *out);

/* ---- ctl_top_screen.c: the terminal ---------------------------------------------------------- */

/* Whether standard output is a terminal that supports the live view. */
bool ctl_top_has_screen(void);
struct ctl_top_viewport ctl_top_viewport(const struct ctl *ctl, bool is_live);
/* Takes over the terminal until ctl_top_leave(). Signals that terminate or stop the process restore it first. */
void ctl_top_enter(const struct ctl *ctl);
void ctl_top_show(struct slice lines);
enum ctl_top_event { CTL_TOP_CONTINUE, CTL_TOP_REDRAW, CTL_TOP_QUIT };
/* Waits until the monotonic time @until_ms, or until a key press or signal needs handling. */
enum ctl_top_event ctl_top_wait(int64_t until_ms);
void ctl_top_leave(void);

#endif
