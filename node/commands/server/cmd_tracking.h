/* cmd_tracking.h - which reads of a client are tracked (node/clients/tracking.h). */
#ifndef KV_COMMANDS_SERVER_CMD_TRACKING_H
#define KV_COMMANDS_SERVER_CMD_TRACKING_H

#include "node/shard/eval.h"

/* Each time before the head command of @session, which tracks, is tried. Of a script that @is_forwarded the keys that
 * it declares count as read. */
void cmd_tracking_note(struct core *core, struct session *session, const struct command *command,
                       const struct slice *args, uint32_t count, bool is_forwarded);
/* Before a script that runs on this node calls @part, or is itself carried out without Lua. */
void cmd_tracking_note_call(const struct eval *part);

#endif
