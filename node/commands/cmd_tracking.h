/* cmd_tracking.h - decides which reads of a client are tracked (node/pubsub/tracking/tracking.h). */
#ifndef KV_COMMANDS_CMD_TRACKING_H
#define KV_COMMANDS_CMD_TRACKING_H

#include "node/engine/eval.h"

/* Call before every attempt to run the head command of @session, which has tracking on. For a script that
 * @is_forwarded, the declared keys count as read. False: the command must wait for the invalidations of earlier
 * writes. */
bool cmd_tracking_note(struct core *core, struct session *session, const struct command *command,
                       const struct slice *args, uint32_t count, bool is_forwarded);
/* Call before a script on this node calls @part, or before the script itself is executed natively, without Lua. */
void cmd_tracking_note_call(const struct eval *part);
/* The same for a call of a @script that another node may have forwarded. */
void cmd_tracking_note_script_call(const struct eval *script, const struct eval *part);

#endif
