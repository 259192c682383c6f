/* cmd_txn.h - transactions: MULTI, WATCH and KV.TXN. See txn.h for what happens before EXEC. */
#ifndef KV_COMMANDS_CMD_TXN_H
#define KV_COMMANDS_CMD_TXN_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

struct command;
struct core;
struct eval;
struct monitors_lines;
struct resp_parser;

/* False: it changes nothing (a KV.TXN: whatever its conditions say), so it may be repeated like any read. */
bool cmd_kv_txn_may_write(const struct command *command, const struct slice *args, uint32_t count);

/* ---- several commands among the arguments of one: each is the count of its arguments, then these ----------- */

struct cmd_part {
    const struct slice *args;
    uint32_t count;   /* 0: args[0] is a reply that is known already */
    bool selects;     /* It is that of a SELECT */
    uint8_t database; /* of this one. */
};
/* Those from argument @first to before @end, @count of them. */
struct cmd_parts {
    uint32_t first, end, count;
    struct slice
        staged; /* If it has data, they are here instead (txn.h), and only a job reads them. */
};
/* Finds those of what EXEC becomes, without their count. Packed ones become the arguments of @eval, which then lie in
 * @bytes and @parser. False: nonsense. */
bool cmd_parts_of_exec(struct eval *eval, struct buf *bytes, struct resp_parser *parser,
                       struct cmd_parts *parts);
/* True if the arguments of an internal EXEC stand for a large transaction. */
bool cmd_parts_are_staged(const struct slice *args, uint32_t count);
/* The part at *@at, which goes on to the next one. False: nonsense. */
bool cmd_parts_next(const struct eval *eval, const struct cmd_parts *parts, uint32_t *at,
                    struct cmd_part *part);
/* False if @count parts are too many to try inline: the command returns, and is restarted as a job. */
bool cmd_parts_fit(struct eval *eval, uint64_t count);
/* Gives monitors the @lines of a job's parts along with the current command. */
void cmd_parts_show(struct core *core, struct monitors_lines *lines);
/* Why a part would be refused now for want of room, hence the whole is; NULL: none. */
const char *cmd_parts_refusal(struct eval *eval, const struct cmd_parts *parts);
/* Carries them out, at one moment or not at all, and appends the array of their replies. When that cannot be, an
 * error stands in out from @begin on, or nothing: the whole is evaluated anew. */
void cmd_parts_run(struct eval *eval, const struct cmd_parts *parts, uint64_t begin);

#endif
