/* kvctl top: rendering. Content that does not fit is omitted, least important first. Colour never carries information
 * that the text lacks. */
#include "client/kvctl/ctl_top.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include "client/kvctl/ctl_util.h"

#define NUMBER_SIZE 24u
#define NAME_WIDTH_MAX 24u
#define ROLE_WIDTH 9u
#define PRINTED_EVENTS 10u
#define DAY_MS 86400000u

static const char PLAIN[] = "", BOLD[] = "1", RED[] = "1;31", GREEN[] = "32", YELLOW[] = "33",
                  CYAN[] = "36";

/* ---- lines ----------------------------------------------------------------------------------- */

struct canvas {
    struct buf *out;
    struct ctl_top_viewport viewport;
    size_t column, row;
};

static size_t min_size(size_t a, size_t b)
{
    return a < b ? a : b;
}

static size_t rows_left(const struct canvas *canvas)
{
    return canvas->viewport.rows != 0 ? canvas->viewport.rows - canvas->row : SIZE_MAX;
}

static size_t columns_left(const struct canvas *canvas)
{
    return rows_left(canvas) > 0 ? canvas->viewport.columns - canvas->column : 0;
}

static void set_style(struct canvas *canvas, const char *style)
{
    if (canvas->viewport.has_colour && rows_left(canvas) > 0)
        buf_printf(canvas->out, "\033[%sm", style);
}

/* Appends ASCII text. Text that is truncated at the right edge ends with an ellipsis. */
__attribute__((format(printf, 3, 4))) static void put(struct canvas *canvas, const char *style,
                                                      const char *format, ...)
{
    char text[1024];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    const size_t size = min_size(strlen(text), columns_left(canvas));
    if (size == 0) return;
    if (text[size] != 0 && size > 3) memset(text + size - 3, '.', 3);
    if (style[0] != 0) set_style(canvas, style);
    buf_append(canvas->out, text, size);
    if (style[0] != 0) set_style(canvas, PLAIN);
    canvas->column += size;
}

static void move_to(struct canvas *canvas, size_t column)
{
    while (canvas->column < column && columns_left(canvas) > 0) put(canvas, PLAIN, " ");
}

static void end_line(struct canvas *canvas)
{
    struct buf *out = canvas->out;
    if (rows_left(canvas) == 0) return;
    while (canvas->column > 0 && out->data[out->size - 1] == ' ') {
        out->size--;
        canvas->column--;
    }
    buf_u8(out, '\n');
    canvas->column = 0;
    canvas->row++;
}

/* Appends a part of a line, only if all of it fits. */
static void put_part(struct canvas *canvas, const char *style, const char *first,
                     const char *second)
{
    const char *gap = canvas->column > 0 ? "  " : "";
    if (strlen(gap) + strlen(first) + 1 + strlen(second) > columns_left(canvas)) return;
    put(canvas, style, "%s%s %s", gap, first, second);
}

/* Wraps @text over the rest of this line and up to @lines - 1 more, which start at @indent. */
static void put_wrapped(struct canvas *canvas, const char *style, const char *text, size_t indent,
                        size_t lines)
{
    for (; lines > 1 && columns_left(canvas) > 0 && strlen(text) > columns_left(canvas); lines--) {
        size_t size = columns_left(canvas);
        while (size > 0 && text[size] != ' ') size--;
        if (size == 0) size = columns_left(canvas);
        put(canvas, style, "%.*s", (int)size, text);
        end_line(canvas);
        move_to(canvas, min_size(indent, canvas->viewport.columns / 4));
        text += size + strspn(text + size, " ");
    }
    put(canvas, style, "%s", text);
    end_line(canvas);
}

/* ---- numbers, in at most 5 columns, times in 6 ----------------------------------------------- */

enum unit { COUNT, BYTES, MICROS, SECONDS, PERCENT };

static void put_scaled(uint64_t value, double base, const char *const *units, char *text)
{
    double number = (double)value;
    size_t at = 0;
    for (; number >= 999.5 && units[at + 1] != NULL; at++) number /= base;
    (void)snprintf(text, NUMBER_SIZE, "%.*f%s", at > 0 && number < 99.95, number, units[at]);
}

static const char *text_of(uint64_t value, enum unit unit, char text[NUMBER_SIZE])
{
    static const char *const counts[] = {"", "k", "M", "G", "T", "P", "E", NULL};
    static const char *const sizes[] = {"B", "K", "M", "G", "T", "P", "E", NULL};
    static const char *const times[] = {"us", "ms", "s", NULL};
    if (value == CTL_TOP_UNKNOWN) return "-";
    if (unit == COUNT) put_scaled(value, 1000, counts, text);
    if (unit == BYTES) put_scaled(value, 1024, sizes, text);
    if (unit == MICROS) put_scaled(value, 1000, times, text);
    if (unit == PERCENT) (void)snprintf(text, NUMBER_SIZE, "%" PRIu64 "%%", value);
    if (unit == SECONDS) {
        static const uint64_t lengths[] = {1, 60, 3600, 86400};
        size_t at = 0;
        while (at < 3 && value >= 2 * lengths[at + 1]) at++;
        (void)snprintf(text, NUMBER_SIZE, "%" PRIu64 "%c", value / lengths[at], "smhd"[at]);
    }
    return text;
}

/* Formats a local time, or the date if @now_ms is at least a day later. */
static const char *clock_of(uint64_t time_ms, uint64_t now_ms, char text[NUMBER_SIZE])
{
    const time_t seconds = (time_t)(time_ms / 1000);
    struct tm parts;
    if (localtime_r(&seconds, &parts) == NULL) return "-";
    const size_t size = now_ms >= time_ms + DAY_MS ? strftime(text, NUMBER_SIZE, "%b %d", &parts)
                                                   : strftime(text, NUMBER_SIZE, "%T", &parts);
    return size > 0 ? text : "-";
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static void draw_head(struct canvas *canvas, const struct ctl_top_view *view)
{
    char text[NUMBER_SIZE];
    char up[2 * NUMBER_SIZE];
    const char *word = "up";
    size_t reached = 0;
    for (size_t i = 0; i < view->member_count; i++) {
        reached += !streq(view->members[i].state, "unreachable");
        /* An older node that is connected may still be hung. */
        if (streq(view->members[i].state, "old")) word = "connected";
    }
    (void)snprintf(up, sizeof up, "%zu of %zu", reached, view->member_count);
    put(canvas, BOLD, "%.*s", (int)(canvas->viewport.columns / 4), view->cluster);
    if (view->leader[0] == 0) put(canvas, RED, "  NO LEADER");
    if (view->leader[0] != 0) put(canvas, PLAIN, "  leader %s", view->leader);
    put_part(canvas, reached < view->member_count ? RED : PLAIN, up, word);
    put_part(canvas, PLAIN, "term", text_of(view->term, COUNT, text));
    put_part(canvas, PLAIN, "keys", text_of(view->total[CTL_TOP_KEYS], COUNT, text));
    const size_t size = strlen("  00:00:00 from ") + strlen(view->node);
    if (size <= columns_left(canvas)) {
        move_to(canvas, canvas->viewport.columns - size);
        put(canvas, view->is_stale ? RED : PLAIN, "  %s from %s", clock_of(view->time_ms, 0, text),
            view->node);
    }
    end_line(canvas);
    if (view->notice[0] != 0)
        put_wrapped(canvas, view->is_stale ? RED : YELLOW, view->notice, 0, 2);
}

static void draw_total(struct canvas *canvas, const uint64_t *total)
{
    char text[NUMBER_SIZE];
    const bool has_errors = total[CTL_TOP_ERRORS] != 0 && total[CTL_TOP_ERRORS] != CTL_TOP_UNKNOWN;
    put_part(canvas, BOLD, text_of(total[CTL_TOP_COMMANDS], COUNT, text), "commands/s");
    put_part(canvas, has_errors ? YELLOW : PLAIN, text_of(total[CTL_TOP_ERRORS], COUNT, text),
             "errors/s");
    put_part(canvas, PLAIN, "p50", text_of(total[CTL_TOP_P50], MICROS, text));
    put_part(canvas, PLAIN, "p99", text_of(total[CTL_TOP_P99], MICROS, text));
    put_part(canvas, PLAIN, "clients", text_of(total[CTL_TOP_CLIENTS], COUNT, text));
    put_part(canvas, PLAIN, text_of(total[CTL_TOP_WRITES], COUNT, text), "writes/s");
    put_part(canvas, PLAIN, text_of(total[CTL_TOP_READS], COUNT, text), "reads/s");
    end_line(canvas);
}

/* ---- members --------------------------------------------------------------------------------- */

static const struct column {
    const char *title;
    enum unit unit;
    int width; /* with the gap before it */
    int rank;  /* lower ranks get space first */
} columns[CTL_TOP_METRICS] = {
    [CTL_TOP_LAG] = {"LAG", COUNT, 6, 0},          [CTL_TOP_COMMANDS] = {"CMD/S", COUNT, 7, 1},
    [CTL_TOP_READS] = {"READ/S", COUNT, 7, 11},    [CTL_TOP_WRITES] = {"WRITE/S", COUNT, 8, 10},
    [CTL_TOP_ERRORS] = {"ERR/S", COUNT, 6, 7},     [CTL_TOP_P50] = {"p50", MICROS, 7, 12},
    [CTL_TOP_P99] = {"p99", MICROS, 7, 2},         [CTL_TOP_SYNC] = {"SYNC", MICROS, 7, 9},
    [CTL_TOP_ROUND_TRIP] = {"RTT", MICROS, 7, 13}, [CTL_TOP_CLIENTS] = {"CLIENTS", COUNT, 8, 6},
    [CTL_TOP_CPU] = {"CPU", PERCENT, 5, 8},        [CTL_TOP_MEMORY] = {"MEM", BYTES, 6, 4},
    [CTL_TOP_INDEX] = {"INDEX", BYTES, 6, 15},     [CTL_TOP_KEYS] = {"KEYS", COUNT, 6, 16},
    [CTL_TOP_DISK] = {"DISK", BYTES, 6, 5},        [CTL_TOP_FREE] = {"FREE", BYTES, 6, 3},
    [CTL_TOP_UPTIME] = {"UP", SECONDS, 6, 14},
};

/* Returns the rank below which all columns fit into @width. */
static int rank_that_fits(size_t width)
{
    for (int rank = 0; rank < CTL_TOP_METRICS; rank++) {
        size_t at = 0;
        while (columns[at].rank != rank) at++;
        if ((size_t)columns[at].width > width) return rank;
        width -= (size_t)columns[at].width;
    }
    return CTL_TOP_METRICS;
}

static bool is_unhealthy(const struct ctl_top_member *member)
{
    return streq(member->state, "up") && member->health[0] != 0 && !streq(member->health, "ok");
}

static void draw_member(struct canvas *canvas, const struct ctl_top_member *member, int name_width,
                        int rank)
{
    char text[NUMBER_SIZE];
    const int cut = (int)strlen(member->name) - name_width;
    /* Names of one cluster mostly differ at their ends. */
    put(canvas, is_unhealthy(member) ? YELLOW : PLAIN, "%s%-*s ", cut > 0 ? "~" : "",
        name_width - (cut > 0), member->name + (cut > 0 ? cut + 1 : 0));
    if (streq(member->state, "unreachable")) {
        put(canvas, RED, "unreachable for %s", text_of(member->state_ms / 1000, SECONDS, text));
        end_line(canvas);
        return;
    }
    put(canvas, streq(member->role, "leader") ? GREEN : PLAIN, "%-*.*s", ROLE_WIDTH, ROLE_WIDTH,
        member->role);
    if (streq(member->state, "old")) {
        put(canvas, YELLOW, " connected; its version reports no metrics or health");
        end_line(canvas);
        return;
    }
    for (size_t i = 0; i < CTL_TOP_METRICS; i++) {
        if (columns[i].rank >= rank) continue;
        put(canvas, PLAIN, " %*s", columns[i].width - 1,
            text_of(member->metrics[i], columns[i].unit, text));
    }
    if (rank == CTL_TOP_METRICS && columns_left(canvas) >= 9)
        put(canvas, PLAIN, "  %s", member->version);
    end_line(canvas);
}

static void draw_members(struct canvas *canvas, const struct ctl_top_view *view)
{
    size_t width = strlen("NAME");
    for (size_t i = 0; i < view->member_count; i++) {
        if (strlen(view->members[i].name) > width) width = strlen(view->members[i].name);
    }
    width = min_size(width, min_size(NAME_WIDTH_MAX, 4 + canvas->viewport.columns / 6));
    if (rows_left(canvas) > view->member_count + 1) end_line(canvas);
    const size_t taken = min_size(width + 1 + ROLE_WIDTH, canvas->viewport.columns);
    const int rank = rank_that_fits(canvas->viewport.columns - taken);
    put(canvas, BOLD, "%-*s %-*s", (int)width, "NAME", ROLE_WIDTH, "ROLE");
    for (size_t i = 0; i < CTL_TOP_METRICS; i++) {
        if (columns[i].rank < rank) put(canvas, BOLD, "%*s", columns[i].width, columns[i].title);
    }
    if (rank == CTL_TOP_METRICS && columns_left(canvas) >= 9) put(canvas, BOLD, "  VERSION");
    end_line(canvas);
    for (size_t i = 0; i < view->member_count; i++) {
        const size_t more = view->member_count - i;
        if (rows_left(canvas) == 1 && more > 1) {
            put(canvas, PLAIN, "and %zu more", more);
            end_line(canvas);
        }
        draw_member(canvas, &view->members[i], (int)width, rank);
        if (!is_unhealthy(&view->members[i]) || rows_left(canvas) < more) continue;
        move_to(canvas, width + 1);
        put_wrapped(canvas, YELLOW, view->members[i].health, width + 1,
                    canvas->viewport.rows != 0 ? 1 : 8);
    }
}

/* ---- shards ---------------------------------------------------------------------------------- */

static void draw_shards(struct canvas *canvas, const struct ctl_top_view *view, size_t lines)
{
    char texts[7][NUMBER_SIZE];
    end_line(canvas);
    put(canvas, BOLD, "SHARD IN SYNC  KEYS  SIZE READ/S WRITE/S  LEADER");
    end_line(canvas);
    for (size_t i = 0; i < lines; i++) {
        const struct ctl_top_shard *shard = view->shards + i;
        if (i == view->shard_count) {
            put(canvas, CYAN, "%s", view->migration);
        } else if (i + 1 == lines && lines < view->shard_count) {
            put(canvas, PLAIN, "and %zu more", view->shard_count - i);
        } else {
            const bool has_leader = shard->leader[0] != 0;
            put(canvas,
                !has_leader                      ? RED
                : shard->in_sync < shard->voters ? YELLOW
                                                 : PLAIN,
                "%-5s %4s/%-2s %5s %5s %6s %7s  %s", text_of(shard->id, COUNT, texts[0]),
                text_of(shard->in_sync, COUNT, texts[1]), text_of(shard->voters, COUNT, texts[2]),
                text_of(shard->keys, COUNT, texts[3]), text_of(shard->size, BYTES, texts[4]),
                text_of(shard->reads_s, COUNT, texts[5]), text_of(shard->writes_s, COUNT, texts[6]),
                has_leader ? shard->leader : "NO LEADER");
        }
        end_line(canvas);
    }
}

/* ---- charts ---------------------------------------------------------------------------------- */

static uint64_t highest(const struct ctl_top_points *points, size_t width)
{
    uint64_t most = CTL_TOP_UNKNOWN;
    for (size_t i = 0; i < points->count && i < width; i++) {
        const uint64_t value = points->values[i];
        if (value != CTL_TOP_UNKNOWN && (most == CTL_TOP_UNKNOWN || value > most)) most = value;
    }
    return most;
}

/* Draws row @row of a bar chart, counted from the bottom. A zero gets the lowest bar, and a missing value no bar. */
static void draw_bars(struct canvas *canvas, const struct ctl_top_points *points, size_t width,
                      size_t row, size_t height)
{
    static const char *const blocks[] = {" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"};
    static const char *const marks[] = {" ", "_", ".", ".", "o", "o", "o", "#", "#"};
    const uint64_t most = highest(points, width);
    for (size_t back = width; back > 0 && columns_left(canvas) > 0; back--) {
        const uint64_t value = back <= points->count ? points->values[back - 1] : CTL_TOP_UNKNOWN;
        size_t eighths = value != CTL_TOP_UNKNOWN;
        if (eighths > 0 && value > 0) {
            eighths += (size_t)((double)value / (double)most * (double)(height * 8 - 1) + 0.5);
        }
        eighths = eighths > row * 8 ? min_size(eighths - row * 8, 8) : 0;
        buf_text(canvas->out, (canvas->viewport.has_blocks ? blocks : marks)[eighths]);
        canvas->column++;
    }
}

static void draw_charts(struct canvas *canvas, const struct ctl_top_view *view, size_t height)
{
    char most[NUMBER_SIZE];
    char span[NUMBER_SIZE];
    const bool has_two = canvas->viewport.columns >= 72;
    const size_t width = has_two ? (canvas->viewport.columns - 4) / 2 : canvas->viewport.columns;
    const char *seconds = text_of(width * view->step_ms / 1000, SECONDS, span);
    end_line(canvas);
    put(canvas, BOLD, "COMMANDS/S");
    put(canvas, PLAIN, " last %s, up to %s", seconds,
        text_of(highest(&view->throughput, width), COUNT, most));
    if (has_two) {
        move_to(canvas, width + 4);
        put(canvas, BOLD, "p99");
        put(canvas, PLAIN, " last %s, up to %s", seconds,
            text_of(highest(&view->latency, width), MICROS, most));
    }
    end_line(canvas);
    for (size_t row = height; row > 0; row--) {
        set_style(canvas, CYAN);
        draw_bars(canvas, &view->throughput, width, row - 1, height);
        move_to(canvas, width + 4);
        if (has_two) draw_bars(canvas, &view->latency, width, row - 1, height);
        set_style(canvas, PLAIN);
        end_line(canvas);
    }
}

/* ---- findings, events, commands -------------------------------------------------------------- */

static void draw_finding(struct canvas *canvas, const struct ctl_top_note *finding, size_t lines)
{
    const char *style = streq(finding->kind, "critical")  ? RED
                        : streq(finding->kind, "warning") ? YELLOW
                                                          : PLAIN;
    put(canvas, style, "%-8s ", finding->kind);
    if (finding->member[0] != 0) put(canvas, PLAIN, "%s: ", finding->member);
    put_wrapped(canvas, PLAIN, finding->text, 9, lines);
}

/* Returns the number of lines that the findings need without truncation. */
static size_t finding_lines(const struct ctl_top_view *view, struct ctl_top_viewport viewport)
{
    struct buf scratch = {0};
    struct canvas canvas = {.out = &scratch, .viewport = {.columns = viewport.columns}};
    for (size_t i = 0; i < view->finding_count; i++) draw_finding(&canvas, &view->findings[i], 16);
    buf_close(&scratch);
    return canvas.row;
}

static void draw_findings(struct canvas *canvas, const struct ctl_top_view *view, size_t lines)
{
    end_line(canvas);
    put(canvas, BOLD, "FINDINGS");
    if (view->finding_count == 0) put(canvas, GREEN, " none");
    if (view->finding_count > 0) {
        put(canvas, PLAIN, " %zu; run kvctl doctor for advice", view->finding_count);
    }
    end_line(canvas);
    const size_t end = canvas->row + lines;
    for (size_t i = 0; i < view->finding_count && canvas->row < end; i++) {
        /* Reserve one line for each less severe finding, as long as lines remain. */
        const size_t left = end - canvas->row;
        draw_finding(canvas, &view->findings[i],
                     left - min_size(view->finding_count - i - 1, left - 1));
    }
}

static void draw_events(struct canvas *canvas, const struct ctl_top_view *view, size_t lines)
{
    char text[NUMBER_SIZE];
    end_line(canvas);
    put(canvas, BOLD, "EVENTS");
    end_line(canvas);
    for (size_t i = 0; i < lines; i++) {
        const struct ctl_top_note *event = &view->events[i];
        put(canvas, PLAIN, "%-8s %s: %s", clock_of(event->time_ms, view->time_ms, text),
            event->member, event->text);
        end_line(canvas);
    }
}

static void draw_commands(struct canvas *canvas, const struct ctl_top_view *view, size_t lines)
{
    char calls[NUMBER_SIZE];
    char each[NUMBER_SIZE];
    end_line(canvas);
    put(canvas, BOLD, "%-24s %7s %7s", "BUSIEST COMMANDS", "CALLS/S", "EACH");
    put_part(canvas, PLAIN, "executed by", view->commands_node);
    end_line(canvas);
    for (size_t i = 0; i < lines; i++) {
        const struct ctl_top_command *command = &view->commands[i];
        put(canvas, PLAIN, "%-24.24s %7s %7s", command->name,
            text_of(command->calls_s, COUNT, calls), text_of(command->each_us, MICROS, each));
        end_line(canvas);
    }
}

/* ---- layout ---------------------------------------------------------------------------------- */

enum section { FINDINGS, SHARDS, CHARTS, EVENTS, COMMANDS, SECTIONS };
#define TITLE_ROWS 2u /* including the blank line above the title */

/* Each section gets some lines before any gets many. SIZE_MAX in @lines means that the section is omitted. */
static void allocate_rows(const size_t wanted[SECTIONS], size_t rows, size_t lines[SECTIONS])
{
    static const struct {
        enum section section;
        size_t up_to;
    } steps[] = {
        {FINDINGS, 4}, {SHARDS, 5},   {CHARTS, 2},  {EVENTS, 3},      {FINDINGS, 12},
        {CHARTS, 3},   {COMMANDS, 3}, {EVENTS, 6},  {FINDINGS, 1000}, {SHARDS, 1000},
        {CHARTS, 6},   {COMMANDS, 8}, {EVENTS, 12}, {CHARTS, 10},     {EVENTS, 1000},
    };
    for (size_t i = 0; i < SECTIONS; i++) lines[i] = SIZE_MAX;
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        const enum section section = steps[i].section;
        const size_t goal = min_size(wanted[section], steps[i].up_to);
        if (lines[section] == SIZE_MAX) {
            if ((goal == 0 && section != FINDINGS) || rows < TITLE_ROWS + (goal > 0)) continue;
            rows -= TITLE_ROWS;
            lines[section] = 0;
        }
        const size_t more = min_size(goal - lines[section], rows);
        lines[section] += more;
        rows -= more;
    }
}

void ctl_top_draw(const struct ctl_top_view *view, struct ctl_top_viewport viewport,
                  struct buf *out)
{
    struct canvas canvas = {.out = out, .viewport = viewport};
    const bool is_live = viewport.rows != 0;
    size_t lines[SECTIONS];
    size_t wanted[SECTIONS] = {
        [FINDINGS] = finding_lines(view, viewport),
        [SHARDS] = view->shard_count + (view->migration[0] != 0),
        [CHARTS] = view->throughput.count == 0 ? 0
                   : is_live                   ? 10
                                               : 3,
        [EVENTS] = is_live ? view->event_count : min_size(view->event_count, PRINTED_EVENTS),
    };
    while (wanted[COMMANDS] < view->command_count && view->commands[wanted[COMMANDS]].calls_s > 0) {
        wanted[COMMANDS]++;
    }
    draw_head(&canvas, view);
    if (rows_left(&canvas) > view->member_count + 1) draw_total(&canvas, view->total);
    draw_members(&canvas, view);
    allocate_rows(wanted, rows_left(&canvas), lines);
    if (lines[SHARDS] != SIZE_MAX) draw_shards(&canvas, view, lines[SHARDS]);
    if (lines[CHARTS] != SIZE_MAX) draw_charts(&canvas, view, lines[CHARTS]);
    if (lines[FINDINGS] != SIZE_MAX) draw_findings(&canvas, view, lines[FINDINGS]);
    if (lines[EVENTS] != SIZE_MAX) draw_events(&canvas, view, lines[EVENTS]);
    if (lines[COMMANDS] != SIZE_MAX) draw_commands(&canvas, view, lines[COMMANDS]);
}
