/* cmd_push.h - the commands about change feeds (cmd_feed.c) and subscriptions (cmd_pubsub.c). */
#ifndef KV_COMMANDS_SERVER_CMD_PUSH_H
#define KV_COMMANDS_SERVER_CMD_PUSH_H

#include <stdbool.h>

struct eval;

/* The arguments of PUBLISH are not too long; else an error is replied. */
bool cmd_publish_fits(struct eval *eval);

#endif
