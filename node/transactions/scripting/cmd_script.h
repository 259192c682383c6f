/* cmd_script.h - helpers shared by the script and function commands. */
#ifndef KV_TRANSACTIONS_SCRIPTING_CMD_SCRIPT_H
#define KV_TRANSACTIONS_SCRIPTING_CMD_SCRIPT_H

#include "node/engine/eval.h"
#include "node/lua/script.h"

#define CMD_SCRIPT_DEBUGGER_TEXT                                                                   \
    "ERR there is no debugger for scripts: this connection cannot run scripts until SCRIPT DEBUG " \
    "NO; use Redis to debug the script"

/* Fills in @key_count keys and the arguments. This and the next two return false after replying with an error. */
bool cmd_script_arguments(struct eval *eval, int64_t key_count, struct script_call *call);
/* Checks that only SYNC or ASYNC follows FLUSH; otherwise replies with @error. */
bool cmd_script_flush_fits(struct eval *eval, const char *error);
bool cmd_script_text_fits(struct eval *eval, uint64_t size);
/* True if the target of EVAL, EVALSHA or FCALL has the no-writes flag. False also if checking would need a disk
 * read. */
bool cmd_script_has_no_writes(struct eval *eval);

#endif
