/* aof.h - parses Redis' append-only files: the manifest of Redis 7, and the commands. No function does I/O. */
#ifndef KV_KVCTL_COPY_AOF_H
#define KV_KVCTL_COPY_AOF_H

#include "node/resp/resp.h"

enum aof_status {
    AOF_OK,
    AOF_END,
    AOF_TRUNCATED, /* The input ends within a command. */
    AOF_BAD,
};

struct aof_part {
    struct slice name; /* Without a slash or a zero byte. Borrowed until the next part. */
    char type;         /* 'b': the base; 'i': commands; 'h': replaced by a rewrite. */
};

/* Set `rest` after resp_parser_init(). The caller closes the parser. */
struct aof_reader {
    struct slice rest;
    struct resp_parser parser; /* Has the arguments of the last command. */
    struct slice command;      /* Its bytes. */
};

/* Reads a line of a manifest. */
enum aof_status aof_next_part(struct aof_reader *reader, struct aof_part *part);
/* Reads a command, and skips annotations. */
enum aof_status aof_next_command(struct aof_reader *reader);
/* Whether the last command is MULTI or EXEC. */
bool aof_is_delimiter(const struct aof_reader *reader);
/* Gives the size of the whole commands and transactions at the start of @bytes. Returns what follows them. */
enum aof_status aof_measure(struct slice bytes, uint64_t *size);
/* Rewrites a command that Redis accepts only from its own log into one for clients. Returns the new @count, or 0 if
 * the command had no effect. */
uint32_t aof_translate(struct slice *args, uint32_t count);

#endif
