/* score.h - parses and formats sorted set scores exactly as Redis 7.2 does. */
#ifndef KV_TYPES_SCORE_H
#define KV_TYPES_SCORE_H

#include "storage/base/bytes.h"

#define SCORE_TEXT_SIZE 32u
#define SCORE_INPUT_SIZE_MAX 5120u /* Longer text is not a number. */

/* False if @text is empty, starts with white space, is NaN or not a number, or is out of range for a double. */
bool score_parse(struct slice text, double *score);
/* A range bound may be anything that strtod() reads up to a zero byte, except NaN. Empty text is 0. */
bool score_parse_bound(struct slice text, double *score);

/* Formats @score, which must not be NaN, so that it round-trips. Returns the size; the text is not NUL-terminated. */
uint32_t score_text(double score, char text[SCORE_TEXT_SIZE]);
/* Replies with a bulk string, or a double in RESP3. */
void score_reply(struct buf *out, double score, int protocol);
void score_reply_text(struct buf *out, struct slice text, int protocol);

#endif
