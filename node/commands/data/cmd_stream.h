/* cmd_stream.h - what the commands of streams share. What is wrong with an argument ends the task. */
#ifndef KV_COMMANDS_DATA_CMD_STREAM_H
#define KV_COMMANDS_DATA_CMD_STREAM_H

#include "node/types/stream_groups.h"

/* A name within an error, as '%.*s' wants it. */
#define STREAM_NAME(name) ((name).size < 256 ? (int)(name).size : 256), (const char *)(name).data

/* Redis keeps so many entries together, and trims with ~ by whole blocks. Here a block is only that unit. */
uint64_t cmd_stream_block_count(const struct eval *eval);

/* ---- arguments ------------------------------------------------------------------------------------------ */

static inline bool cmd_stream_is(struct slice word, char sign)
{
    return word.size == 1 && word.data[0] == (uint8_t)sign;
}
/* @refusal: NULL for the usual one. */
int64_t cmd_stream_int(struct eval *eval, uint32_t at, const char *refusal);
struct stream_id cmd_stream_id(struct eval *eval, uint32_t at);
/* Those from @at to the end. */
struct stream_id *cmd_stream_ids(struct eval *eval, uint32_t at);
/* The same as one, but it may be - or +. */
struct stream_id cmd_stream_any_id(struct eval *eval, uint32_t at, uint64_t sequence);
/* An end of a range, which may be left out of it with "(". */
struct stream_id cmd_stream_bound(struct eval *eval, uint32_t at, bool is_high);
/* For XGROUP and XINFO: options that make no sense; the group args[3] of args[2]. */
_Noreturn void cmd_stream_misuse(struct eval *eval, const char *container);
struct group cmd_stream_named_group(const struct entries *stream);

/* ---- consumers ------------------------------------------------------------------------------------------ */

/* Ends the task if the disk or the index is too full for a new group or consumer. */
void cmd_stream_need_room(struct eval *eval);
/* @consumer, which was not found, is made, and seen at @now_ms. */
void cmd_stream_add_consumer(struct consumer *consumer, int64_t now_ms);
/* It has asked at @now_ms, and got entries that are pending now if it @is_active. */
void cmd_stream_see(struct consumer *consumer, int64_t now_ms, bool is_active);
/* The time from @then_ms to @now_ms; never below 0. */
int64_t cmd_stream_idle(int64_t now_ms, int64_t then_ms);

/* ---- replies -------------------------------------------------------------------------------------------- */

void cmd_stream_put_id(struct eval *eval, struct stream_id id);
void cmd_stream_put_entry(const struct entries *stream, const struct stream_entries_entry *entry);
/* An array of those that stream_entries_walk() gives. */
void cmd_stream_put_range(const struct entries *stream, struct stream_id low, struct stream_id high,
                          uint64_t limit, uint32_t flags);
/* The array or map that begins at @begin of the output has @count items, which is not more than it said. */
void cmd_stream_recount(struct eval *eval, uint64_t begin, uint64_t count);

#endif
