/* ctl_input.c - reads standard input by line, in the encodings and line endings that editors produce
 * (storage/base/input.h). */
#include "client/kvctl/ctl.h"

#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "storage/base/input.h"

/* Standard input is read line by line, because the sender may wait for each result before the next command. */
static struct {
    struct buf text; /* lines read but not yet returned */
    uint64_t start;  /* offset of the unreturned part */
    bool has_started;
    bool has_failed;   /* A read error was reported. */
    const char *wrong; /* an error that affects the whole input */
    unsigned long count;
} input;

unsigned long ctl_line_number(void)
{
    return input.count;
}

/* UTF-16 input is never interactive, so the rest of it is read at once and decoded together with the first line. */
static void read_utf16(void)
{
    struct buf bytes = input.text;
    struct slice text;
    size_t got = 1;
    while (got > 0) {
        uint8_t *space = buf_reserve(&bytes, 4096);
        got = fread(space, 1, 4096, stdin);
        bytes.size += got;
    }
    input.text = (struct buf){0};
    input.wrong = input_decode(buf_slice(&bytes), &input.text, &text);
    if (ferror(stdin) != 0) input.wrong = "the standard input cannot be read";
    buf_close(&bytes);
}

/* Reads up to the next line feed. Returns false at the end of the input. */
static bool read_more(void)
{
    static char *line;
    static size_t capacity;
    const ssize_t size = getline(&line, &capacity, stdin);
    input.text.size = 0;
    input.start = 0;
    /* A read error must not look like the end of the input: the script or transaction is incomplete. */
    if (ferror(stdin) != 0 && !input.has_failed) {
        input.has_failed = true;
        input.wrong = "the standard input cannot be read";
        return true;
    }
    if (size <= 0 || input.has_failed) return false;
    buf_append(&input.text, line, (uint64_t)size);
    if (!input.has_started && input_is_wide(buf_slice(&input.text))) read_utf16();
    input.has_started = true;
    return true;
}

/* Returns the size of the first line of @text. A CR also ends a line, except in quotes, where it is part of a value. */
static uint64_t line_size(struct slice text)
{
    uint8_t quote = 0;
    bool is_comment = false;
    uint64_t at = 0;
    for (; at < text.size && text.data[at] != '\n'; at++) {
        const uint8_t byte = text.data[at];
        if (byte == '\r' && (quote == 0 || is_comment)) break;
        if (quote == 0 && byte == '#' && (at == 0 || text.data[at - 1] == ' ')) is_comment = true;
        if (quote != 0 && byte == '\\' && at + 1 < text.size) {
            at++;
        } else if (quote != 0 ? byte == quote : byte == '"' || byte == '\'') {
            quote = quote != 0 ? 0 : byte;
        }
    }
    return at;
}

const char *ctl_read_line(const char **wrong)
{
    *wrong = NULL;
    if (input.start == input.text.size && !read_more()) return NULL;
    input.count++;
    if (input.wrong != NULL) {
        *wrong = input.wrong;
        input.start = input.text.size;
        input.wrong = NULL;
        return "";
    }
    const struct slice rest = slice_of(input.text.data + input.start,
                                       input.text.size - input.start);
    const uint64_t size = line_size(rest);
    const uint64_t begin = input.start;
    if (size == rest.size) buf_u8(&input.text, '\n'); /* Terminates the last line. */
    uint8_t *line = input.text.data + begin;
    const bool is_pair = line[size] == '\r' && size + 1 < rest.size && line[size + 1] == '\n';
    input.start = begin + size + (is_pair ? 2 : 1);
    line[size] = 0;
    if (strlen((const char *)line) != size) {
        *wrong = "it contains a NUL byte; write \\x00 in double quotes";
    }
    while (strncmp((const char *)line, "\xef\xbb\xbf", 3) == 0) line += 3;
    return (const char *)line;
}

enum ctl_exit ctl_confirm(const struct ctl *ctl, bool is_given, const char *question)
{
    char line[16];
    if (is_given) return CTL_DONE;
    (void)fflush(stdout); /* ctl_flush() reports a failure. */
    if (isatty(STDIN_FILENO) != 1)
        return ctl_complain(ctl, CTL_REFUSED, "unconfirmed",
                            "nothing was changed: there is no terminal on which to ask for "
                            "confirmation; add --yes to proceed");
    (void)fprintf(stderr, "%s [y/N] ", question);
    /* Unlike read(), poll() is not restarted after a caught signal, so Ctrl-C means no. */
    if (poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, -1) != 1 ||
        fgets(line, sizeof line, stdin) == NULL) {
        line[0] = 0;
        (void)fputc('\n', stderr);
    }
    line[strcspn(line, "\r\n")] = 0;
    const struct slice answer = input_trim(slice_text(line));
    if (slice_equal_fold(answer, "y") || slice_equal_fold(answer, "yes")) return CTL_DONE;
    return ctl_complain(ctl, CTL_REFUSED, "unconfirmed", "not confirmed: nothing was changed");
}
