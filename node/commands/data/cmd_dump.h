/* cmd_dump.h - helpers shared by DUMP and RESTORE. Any of them may abort the task. */
#ifndef KV_COMMANDS_DATA_CMD_DUMP_H
#define KV_COMMANDS_DATA_CMD_DUMP_H

#include "node/engine/jobs/task.h"
#include "node/types/rdb.h"

#define DUMP_BAD_FORMAT "ERR Bad data format"

/* True if the payload travels between shards, and no client sees it. */
bool cmd_dump_is_copy(const struct eval *eval);
/* Checks that a payload may grow to @size bytes. */
void cmd_dump_check_size(struct eval *eval, uint64_t size);
/* Aborts the task if @reader stopped because of an error. */
void cmd_dump_check_end(struct eval *eval, const struct rdb_reader *reader);

/* Writes the stream args[1], which must exist, as a complete payload (cmd_dump_stream.c). */
void cmd_dump_stream(struct eval *eval, const struct rdb_writer *to);
/* Restores a stream. If @expiry_ms has passed, the payload is only validated. */
void cmd_dump_restore_stream(struct eval *eval, struct rdb_reader *reader, uint64_t expiry_ms,
                             bool has_passed);
/* The same two for a Bloom filter (cmd_dump_bloom.c). */
void cmd_dump_bloom(struct eval *eval, const struct rdb_writer *writer);
void cmd_dump_restore_bloom(struct eval *eval, struct rdb_reader *reader, uint64_t expiry_ms,
                            bool is_expired);

#endif
