/* core_reply.c - what depends on the kind of client: whether it is sent to the leader instead of being served, and the
 * words of some errors. */
#include <inttypes.h>
#include <stdio.h>

#include "node/commands/audited.h"
#include "node/commands/getkeys.h"
#include "node/commands/manual.h"
#include "node/replication/discovery/advertise.h"
#include "node/resp/slot.h"
#include "node/server/core_inner.h"
#include "node/sharding/router/router.h"
#include "storage/base/check.h"

void core_reply_error(struct session *session, const char *text)
{
    resp_put_error(&session->out, text);
    session_add_wait(session, (struct session_wait){0});
}

void core_unknown_command(struct session *session, const struct slice *args, uint32_t count)
{
    struct buf text = {0};
    const struct slice name = args[0];
    const int name_size = name.size < 128 ? (int)name.size : 128;
    /* After ERR, a Redis replica tries SYNC and reconnects at once. After NOMASTERLINK, it waits for a second. */
    const char *code = slice_equal_fold(name, "psync") ? "NOMASTERLINK" : "ERR";
    buf_printf(&text, "%s unknown command '%.*s', with args beginning with: ", code, name_size,
               (const char *)name.data);
    const uint32_t tail = audited_secret_tail(args, count); /* Clients log their errors. */
    for (uint32_t i = 1; i < count && text.size < 256; i++) {
        const struct slice arg = i < tail ? args[i] : slice_text(AUDITED_REDACTED);
        buf_printf(&text, "'%.*s' ", arg.size < 128 ? (int)arg.size : 128, (const char *)arg.data);
    }
    /* Clients look at how it begins. */
    if (manual_missing(name) != NULL) buf_printf(&text, "(%s)", manual_missing(name));
    buf_u8(&text, 0);
    core_reply_error(session, (const char *)text.data);
    buf_close(&text);
}

/* ---- elsewhere ------------------------------------------------------------------------------------------ */

/* Where clients like this one find the leader. False: it has no such listener. */
static bool address_for(const struct core *core, const struct session *session,
                        const struct peer *leader, struct config_address *address)
{
    return advertise_find(core, advertise_of(session, session->mode == CLIENT_MODE_CLUSTER),
                          &leader->identity, address);
}

bool core_sends_away(const struct core *core, const struct session *session,
                     const struct peer *leader)
{
    struct config_address address;
    if (session_is_proxy(session) || session_is_upstream(session)) return false;
    if (session->mode != CLIENT_MODE_CLUSTER && !session->redirects) return false;
    if (!router_may_redirect(core, session, 0, leader->identity.node_id)) return false;
    return router_is_home(core, session->database) && address_for(core, session, leader, &address);
}

/* The slot that a MOVED names is that of the command's first key, 0 without keys. */
void core_reply_elsewhere(const struct core *core, struct session *session,
                          const struct command *command, const struct slice *args, uint32_t count,
                          const struct peer *leader)
{
    char text[ADDRESS_SIZE_MAX + 64];
    struct config_address address;
    const struct slice key = command->kind == COMMAND_TRANSACTION
                                 ? args[1]
                                 : getkeys_first(command, args, count);
    const uint32_t slot = key.size > 0 ? slot_of_key(key) : 0;
    /* As Redis writes it: what stands before the last colon is the host, IPv6 without brackets. */
    CHECK(address_for(core, session, leader, &address)); /* core_sends_away() */
    if (session->mode == CLIENT_MODE_CLUSTER) {
        (void)snprintf(text, sizeof text, "MOVED %u %s:%u", slot, address.host, address.port);
    } else {
        (void)snprintf(text, sizeof text, "REDIRECT %s:%u", address.host, address.port);
    }
    core_reply_error(session, text);
}
