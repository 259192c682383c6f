/* cmd_push.h - the commands about change feeds (cmd_feed.c) and subscriptions (cmd_pubsub.c). */
#ifndef KV_COMMANDS_SERVER_CMD_PUSH_H
#define KV_COMMANDS_SERVER_CMD_PUSH_H

#include <stdbool.h>

#include "node/clients/pubsub.h"

struct eval;

/* Reads the arguments of PUBLISH or SPUBLISH into @message. False after an error reply. */
bool cmd_publish_parse(struct eval *eval, struct pubsub_message *message);

#endif
