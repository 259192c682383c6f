/* input.h - text as people type and save it: encodings, line ends, blanks, quotes, sizes, times, yes and no.
 *
 * Options of a node and of kvctl, from wherever they come, and what kvctl reads go through here, so that all of them
 * take the same forms. docs/reference/options.md, "How values are written", lists these.
 *
 * Functions that give a text give NULL when they understood, else why they did not, as a part of a sentence; it may be
 * empty when there is nothing to say but that it is no such thing. */
#ifndef KV_BASE_INPUT_H
#define KV_BASE_INPUT_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

/* A file as UTF-8. @text is @bytes themselves, or lies in @room when they are UTF-16 of either order, with a byte order
 * mark or without one. */
const char *input_decode(struct slice bytes, struct buf *room, struct slice *text);
/* Do these bytes, with which a file begins, say that it is UTF-16 or UTF-32? */
bool input_is_wide(struct slice bytes);
/* The next line of *@rest, without its end: LF, CR LF or CR. False: there is none. */
bool input_line(struct slice *rest, struct slice *line);

/* The part of *@rest up to the next comma; *@rest becomes what follows it. */
struct slice input_item(struct slice *rest);

/* Spaces, tabs, line ends, no-break spaces and byte order marks at both ends are left out. */
struct slice input_trim(struct slice text);
/* Does it begin, or end, with a quote as word processors write them? */
bool input_is_curly(struct slice text, bool at_end);
/* The text that is meant: trimmed; in quotes, single or double, everything between them as it is. */
const char *input_value(struct slice text, struct slice *value);
/* Where a value ends in a line that may go on with a comment, which begins with # or ; behind a blank, or at once.
 * A # or ; in quotes begins none. */
uint64_t input_value_size(struct slice line);

/* 65536, 64kb, 64 KiB, 64k, 1.5gb: units are powers of 1024. */
const char *input_size(struct slice text, uint64_t *size);
/* 1500 (milliseconds), 1500ms, 1.5s, 10m, 1h30m, 7d. */
const char *input_ms(struct slice text, uint64_t *ms);
/* The same in microseconds, which a number without a unit is: 200, 200us, 0.2ms. */
const char *input_us(struct slice text, uint64_t *us);
/* yes, true, on, 1; no, false, off, 0: in any case. */
bool input_flag(struct slice text, bool *flag);

/* For "did you mean": @word takes the place of guess->word if it is nearer to @name, and near enough to be a slip of
 * the fingers. Begin with a guess that is all zero. */
struct input_guess {
    const char *word; /* NULL: none is near */
    uint32_t apart;
};
void input_guess(struct input_guess *guess, struct slice name, const char *word);

#endif
