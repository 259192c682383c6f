/* cmd_dump.h - what the sources of DUMP and RESTORE share. All of it may end the task. */
#ifndef KV_COMMANDS_DATA_CMD_DUMP_H
#define KV_COMMANDS_DATA_CMD_DUMP_H

#include "node/shard/task.h"
#include "node/types/rdb.h"

#define DUMP_BAD_FORMAT "ERR Bad data format"

/* A payload is about to have @size bytes. */
void cmd_dump_check_size(struct eval *eval, uint64_t size);
/* @reader has given all that it has. */
void cmd_dump_check_end(struct eval *eval, const struct rdb_reader *reader);

/* cmd_dump_stream.c: the stream args[1], which exists, as a whole payload. */
void cmd_dump_stream(struct eval *eval, const struct rdb_writer *to);
/* With an @expiry_ms that has passed it is only verified. */
void cmd_dump_restore_stream(struct eval *eval, struct rdb_reader *reader, uint64_t expiry_ms,
                             bool has_passed);

#endif
