#include "client/kvctl/ctl.h"

#include <inttypes.h>
#include <locale.h>
#include <math.h>
#include <openssl/evp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>
#include <wchar.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_util.h"
#include "node/types/score.h"
#include "storage/base/json.h"
#include "storage/base/utf8.h"

#define LINE_WIDTH 80u

/* ---- text ------------------------------------------------------------------------------------ */

/* True if @bytes are valid UTF-8 with no control characters but those in @allowed; NULL allows all. */
static bool is_utf8(struct kv_bytes bytes, const char *allowed)
{
    const uint8_t *at = bytes.data;
    size_t left = bytes.size;
    while (left > 0) {
        uint32_t point = 0;
        const size_t size = utf8_decode(at, left, &point);
        if (size == 0) return false;
        if (allowed != NULL && utf8_is_control(point) &&
            memchr(allowed, *at, strlen(allowed)) == NULL)
            return false;
        at += size;
        left -= size;
    }
    return true;
}

static void put_escaped(struct kv_bytes bytes)
{
    const uint8_t *at = bytes.data;
    size_t left = bytes.size;
    while (left > 0) {
        uint32_t point = 0;
        const size_t size = utf8_decode(at, left, &point);
        if (*at == '\\') {
            (void)fputs("\\\\", stdout);
        } else if (*at == '\n') {
            (void)fputs("\\n", stdout);
        } else if (*at == '\t') {
            (void)fputs("\\t", stdout);
        } else if (*at == '\r') {
            (void)fputs("\\r", stdout);
        } else if (size == 0) {
            (void)printf("\\x%02x", *at);
        } else if (utf8_is_control(point)) {
            for (size_t i = 0; i < size; i++) (void)printf("\\x%02x", at[i]);
        } else {
            (void)fwrite(at, 1, size, stdout);
        }
        at += size > 0 ? size : 1;
        left -= size > 0 ? size : 1;
    }
}

void ctl_put_text(struct kv_bytes bytes, bool one_line)
{
    if (is_utf8(bytes, one_line ? "" : "\n\t")) {
        (void)fwrite(bytes.data != NULL ? bytes.data : "", 1, bytes.size, stdout);
    } else {
        put_escaped(bytes);
    }
}

/* Of a valid UTF-8 character. The output is UTF-8 whatever the user's locale, so that is not consulted. */
static size_t character_width(uint32_t point)
{
    static locale_t utf8;
    if (point < 0x80) return 1;
    if (utf8 == (locale_t)0) utf8 = newlocale(LC_CTYPE_MASK, "C.UTF-8", (locale_t)0);
    if (utf8 == (locale_t)0) return 1;
    const locale_t before = uselocale(utf8);
    const int width = wcwidth((wchar_t)point);
    (void)uselocale(before);
    return width >= 0 ? (size_t)width : 1;
}

size_t ctl_text_width(struct kv_bytes bytes)
{
    const bool is_escaped = !is_utf8(bytes, "");
    const uint8_t *at = bytes.data;
    size_t width = 0;
    for (size_t left = bytes.size; left > 0;) {
        uint32_t point = 0;
        const size_t size = utf8_decode(at, left, &point);
        const size_t step = size > 0 ? size : 1;
        if (is_escaped && (*at == '\\' || *at == '\n' || *at == '\t' || *at == '\r')) {
            width += 2;
        } else if (size == 0 || utf8_is_control(point)) {
            width += 4 * step;
        } else {
            width += character_width(point);
        }
        at += step;
        left -= step;
    }
    return width;
}

/* Returns the size of the next word, or of the group of words that stays on one line. */
static size_t word_size(const char *text, size_t size_max, bool is_usage)
{
    if (is_usage) {
        const size_t group = text[0] == '[' ? strcspn(text, "]") : 0;
        return group + strcspn(text + group, " ");
    }
    const char *open = text + (text[0] == '(');
    const char *quote = *open == '`' ? strchr(open + 1, '`') : NULL;
    const size_t size = quote != NULL ? (size_t)(quote - text) + strcspn(quote, " ") : SIZE_MAX;
    return size <= size_max ? size : strcspn(text, " ");
}

void ctl_put_words(const char *text, size_t column, size_t indent, size_t width, bool is_usage)
{
    for (bool is_first = true; *text != 0; is_first = false) {
        const size_t size = word_size(text, width - indent, is_usage);
        if (column > indent && column + !is_first + size > width) {
            (void)printf("\n%*s", (int)indent, "");
            column = indent;
        } else if (!is_first) {
            (void)fputc(' ', stdout);
            column++;
        }
        (void)fwrite(text, 1, size, stdout);
        column += size;
        text += size + strspn(text + size, " ");
    }
    (void)fputc('\n', stdout);
}

void ctl_put_wrapped(const char *text, size_t column, size_t indent)
{
    ctl_put_words(text, column, indent, LINE_WIDTH, true);
}

const char *ctl_size_text(uint64_t bytes, char text[CTL_SIZE_TEXT])
{
    static const char units[] = "KMGTPE";
    double number = (double)bytes;
    size_t unit = 0;
    if (bytes < 1024) {
        (void)snprintf(text, CTL_SIZE_TEXT, "%" PRIu64 " B", bytes);
        return text;
    }
    for (number /= 1024; number >= 1024 && unit < 5; unit++) number /= 1024;
    (void)snprintf(text, CTL_SIZE_TEXT, "%.1f %ciB", number, units[unit]);
    return text;
}

/* ---- progress -------------------------------------------------------------------------------- */

#define REASON_MS 300 /* for the question why there was no answer */
#define CTL_HELPER_NOTE                                                                            \
    "note: " /* The node does not take such a line for the reason of a failure. */
#define PROGRESS_TERMINAL_MS 200
#define PROGRESS_LINE_MS 5000

static int64_t ms_of(clockid_t clock)
{
    struct timespec now;
    (void)clock_gettime(clock, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

int64_t ctl_now_ms(void)
{
    return ms_of(CLOCK_MONOTONIC);
}

int64_t ctl_wall_ms(void)
{
    return ms_of(CLOCK_REALTIME);
}

void ctl_progress_begin(struct ctl_progress *progress, const struct ctl *ctl, const char *what)
{
    const char *terminal = getenv("TERM");
    *progress = (struct ctl_progress){
        .what = what, .begin_ms = ctl_now_ms(), .is_silent = ctl->json || ctl->is_helper};
    progress->shown_ms = progress->begin_ms;
    progress->is_terminal = isatty(STDERR_FILENO) == 1 && terminal != NULL &&
                            strcmp(terminal, "dumb") != 0;
}

/* Whether it is time for a word. */
static bool is_due(struct ctl_progress *progress, int64_t now)
{
    const int64_t wait = progress->is_terminal ? PROGRESS_TERMINAL_MS : PROGRESS_LINE_MS;
    if (progress->is_silent || now - progress->shown_ms < wait) return false;
    progress->shown_ms = now;
    progress->is_shown = true;
    return true;
}

void ctl_progress_say(struct ctl_progress *progress, const char *text)
{
    if (!is_due(progress, ctl_now_ms())) return;
    if (progress->is_terminal) { /* More than a line could not be taken back. */
        (void)fprintf(stderr, "\r%.*s\033[K", (int)LINE_WIDTH - 1, text);
    } else {
        (void)fprintf(stderr, "%s\n", text);
    }
}

void ctl_progress_show(struct ctl_progress *progress, uint64_t done, uint64_t total)
{
    char done_text[CTL_SIZE_TEXT];
    char total_text[CTL_SIZE_TEXT];
    char rate_text[CTL_SIZE_TEXT];
    const int64_t now = ctl_now_ms();
    if (!is_due(progress, now)) return;
    const uint64_t rate = done * 1000 / (uint64_t)(now - progress->begin_ms + 1);
    (void)fprintf(stderr, "%s%s: %s of %s, %u %%, %s/s%s", progress->is_terminal ? "\r" : "",
                  progress->what, ctl_size_text(done, done_text), ctl_size_text(total, total_text),
                  total > 0 ? (unsigned)(100.0 * (double)done / (double)total) : 100u,
                  ctl_size_text(rate, rate_text), progress->is_terminal ? "\033[K" : "\n");
}

void ctl_progress_end(struct ctl_progress *progress)
{
    if (progress->is_shown && progress->is_terminal) (void)fputs("\r\033[K", stderr);
    progress->is_shown = false;
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static struct buf pending;
static struct json writer = {.out = &pending, .style = JSON_STYLE_CLI};

/* Callers also print to stdout directly, so no output stays pending between calls. */
static void print_pending(void)
{
    (void)fwrite(pending.data, 1, pending.size, stdout);
    pending.size = 0;
}

static void put_raw(const char *name, const char *encoded)
{
    json_raw(&writer, name, encoded);
    print_pending();
}

static void put_base64(struct kv_bytes bytes)
{
    const uint8_t *data = bytes.data;
    for (size_t at = 0; at < bytes.size; at += 3) {
        unsigned char group[5]; /* four digits and a NUL */
        (void)EVP_EncodeBlock(group, data + at, bytes.size - at < 3 ? (int)(bytes.size - at) : 3);
        (void)fwrite(group, 1, 4, stdout);
    }
}

void ctl_json_object_begin(const char *name)
{
    json_map(&writer, name);
    print_pending();
}

void ctl_json_begin(void)
{
    ctl_json_object_begin(NULL);
}

void ctl_json_end(void)
{
    json_end(&writer);
    if (writer.depth == 0) pending.size--; /* The caller writes the newline. */
    print_pending();
}

void ctl_json_end_line(void)
{
    ctl_json_end();
    if (writer.depth == 0) (void)fputc('\n', stdout);
}

void ctl_json_bytes(const char *name, struct kv_bytes bytes)
{
    if (is_utf8(bytes, NULL)) {
        json_bytes(&writer, name, slice_of(bytes.data, bytes.size));
        print_pending();
        return;
    }
    char key[64];
    (void)snprintf(key, sizeof key, "%s_base64", name);
    put_raw(key, "\"");
    put_base64(bytes);
    (void)fputc('"', stdout);
}

void ctl_json_text(const char *name, const char *text)
{
    json_text(&writer, name, text);
    print_pending();
}

void ctl_json_uint(const char *name, uint64_t number)
{
    put_raw(name, "");
    (void)printf("%" PRIu64, number);
}

void ctl_json_decimal(const char *name, const char *text)
{
    const size_t whole = strspn(text, "0123456789");
    const size_t size = strlen(text);
    const bool has_part = text[whole] == '.' &&
                          strspn(text + whole + 1, "0123456789") == size - whole - 1;
    const bool is_plain = whole > 0 && (whole == 1 || text[0] != '0');
    put_raw(name, is_plain && (whole == size || (has_part && size > whole + 1)) ? text : "null");
}

void ctl_json_int(const char *name, int64_t number)
{
    put_raw(name, "");
    (void)printf("%" PRId64, number);
}

void ctl_json_double(const char *name, double number)
{
    char text[SCORE_TEXT_SIZE + 1] = "nan";
    if (!isnan(number)) text[score_text(number, text)] = 0;
    put_raw(name, "");
    (void)printf(isfinite(number) ? "%s" : "\"%s\"", text);
}

void ctl_json_bool(const char *name, bool value)
{
    json_bool(&writer, name, value);
    print_pending();
}

void ctl_json_list_begin(const char *name)
{
    json_list(&writer, name);
    print_pending();
}

/* ---- errors ---------------------------------------------------------------------------------- */

enum ctl_exit ctl_exit_of(enum kv_err err)
{
    switch (err) {
    case KV_OK: return CTL_DONE;
    case KV_ERR_INVALID: return CTL_USAGE;
    case KV_ERR_REFUSED:
    case KV_ERR_TIMEOUT: return CTL_NO_ANSWER;
    case KV_ERR_UNKNOWN: return CTL_UNKNOWN;
    default: return CTL_REFUSED;
    }
}

/* A line on standard error; in JSON @message stands between @head and @tail. */
static void say(const struct ctl *ctl, const char *head, char *message, const char *tail)
{
    (void)fflush(stdout); /* In order, when both go to one place. */
    /* A server's words are not trusted either: no control bytes for the terminal, no broken JSON. */
    for (char *at = message; *at != 0; at++) {
        if ((unsigned char)*at < ' ' || *at == 127) *at = ' ';
    }
    for (char *at = message; !is_utf8(kv_text(message), NULL) && *at != 0; at++) {
        if ((unsigned char)*at > 127) *at = '?';
    }
    if (ctl->json) {
        struct buf text = {0};
        json_text(&(struct json){.out = &text, .style = JSON_STYLE_CLI}, NULL, message);
        (void)fprintf(stderr, "%s%.*s%s", head, (int)text.size, (const char *)text.data, tail);
        buf_close(&text);
    } else {
        (void)fprintf(stderr, "kvctl: %s\n", message);
    }
}

void ctl_complain_text(const struct ctl *ctl, const char *code, char *message)
{
    char head[96];
    (void)snprintf(head, sizeof head, "{\"error\":{\"code\":\"%s\",\"message\":", code);
    say(ctl, head, message, "}}\n");
}

enum ctl_exit ctl_complain(const struct ctl *ctl, enum ctl_exit exit, const char *code,
                           const char *format, ...)
{
    char message[1024];
    int size = 0;
    va_list args;
    if (ctl->is_script && strcmp(code, "usage") == 0) {
        size = snprintf(message, sizeof message, "line %lu: ", ctl_line_number());
    }
    va_start(args, format);
    (void)vsnprintf(message + size, sizeof message - (size_t)size, format, args);
    va_end(args);
    ctl_complain_text(ctl, code, message);
    return exit;
}

void ctl_note(const struct ctl *ctl, struct ctl_progress *progress, const char *format, ...)
{
    char message[1024];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(message, sizeof message, format, args);
    va_end(args);
    ctl_progress_end(progress);
    if (ctl->is_helper) {
        (void)fprintf(stderr, CTL_HELPER_NOTE "%s\n", message);
    } else {
        say(ctl, "{\"note\":", message, "}\n");
    }
}

enum ctl_exit ctl_flush(const struct ctl *ctl, enum ctl_exit exit)
{
    /* stdio drops its buffer when a write fails, so a later fflush() succeeds: only ferror() remembers. */
    const bool is_written = fflush(stdout) == 0 && ferror(stdout) == 0;
    if (is_written || (exit != CTL_DONE && ctl->effect == NULL)) return exit;
    return ctl_complain(ctl, exit == CTL_DONE ? CTL_REFUSED : exit, "output",
                        "the output could not be written%s%s%s",
                        ctl->effect != NULL ? ", but " : "", ctl->effect != NULL ? ctl->effect : "",
                        ctl->is_script ? "; earlier lines were executed, later ones are not" : "");
}

bool ctl_is_leaderless(const struct ctl *ctl, enum kv_err err)
{
    const char *name = NULL;
    const char *client = NULL;
    if (err != KV_ERR_TIMEOUT) return false;
    kv_set_timeout(ctl->kv, REASON_MS);
    const bool is = kv_leader(ctl->kv, &name, &client) == KV_ERR_NOT_FOUND;
    kv_set_timeout(ctl->kv, ctl->timeout_ms);
    return is;
}

enum ctl_exit ctl_failed(const struct ctl *ctl, enum kv_err err)
{
    char message[512];
    (void)snprintf(message, sizeof message, "%s", kv_message(ctl->kv));
    if (ctl_is_leaderless(ctl, err)) {
        return ctl_complain(ctl, ctl_exit_of(err), kv_err_name(err),
                            "there is no leader: an election needs a quorum of the nodes; %s",
                            message);
    }
    return ctl_complain(ctl, ctl_exit_of(err), kv_err_name(err), "%s%s", message,
                        ctl_access_hint(message));
}
