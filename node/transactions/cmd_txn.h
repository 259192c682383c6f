/* cmd_txn.h - transactions: MULTI, WATCH and KV.TXN. See txn.h for what happens before EXEC. */
#ifndef KV_TRANSACTIONS_CMD_TXN_H
#define KV_TRANSACTIONS_CMD_TXN_H

#include <stdbool.h>
#include <stdint.h>

#include "node/commands/cmd_parts.h"

struct command;
struct core;
struct eval;
struct monitors_lines;
struct resp_parser;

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
