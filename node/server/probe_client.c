#include "node/server/probe_client.h"

#include "node/acl/login.h"
#include "node/commands/command.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/monitoring/health_command.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_discovery.h"
#include "node/session/probe.h"
#include "node/session/sessions.h"
#include "node/sharding/router/router_pin.h"

#define PROBE_COMMAND "\r\nhealth"
#define REPLY_SIZE (sizeof "+OK\r\n" - 1) /* Every error is longer. */

void probe_client_command(struct eval *eval)
{
    eval->promises_nothing = true; /* Each replica probes the quorum itself. */
    eval->shard->read_count--;     /* The caller counts a read, but a probe is no load. */
    eval_ok(eval);
}

static uint64_t begin(struct core *core, uint32_t shard)
{
    struct session *session = session_create(SESSION_CLIENT, core->sessions->next_id++, NULL,
                                             core->now_ms);
    memcpy(session->address, PROBE_ADDRESS, sizeof PROBE_ADDRESS);
    hashtable_insert(&core->sessions->table, &session->link, session->id);
    departure_detach(session);
    login_init(core, session);
    login_set(core, session, NULL, LOGIN_SYSTEM);
    if (shard != 0 && !router_pin_set(core, session, (uint8_t)shard)) return session->id;

    struct buf request = {0};
    const struct slice name = slice_text(PROBE_COMMAND);
    resp_put_command(&request, &name, 1);
    session_unread(session, &request);
    sessions_mark_ready(core, session);
    core->more = true;
    return session->id;
}

static void end(struct core *core, struct health_command *probe)
{
    struct session *session = sessions_find(core, probe->session_id);
    if (session != NULL) cmd_client_gone(core, session);
    probe->session_id = 0;
}

/* The router closes the session if it loses the replica. */
static void poll_reply(struct core *core, struct health_command *probe)
{
    const struct session *session = sessions_find(core, probe->session_id);
    const uint64_t size = session != NULL ? session->sent - SESSION_OUT_START : 0;
    if (session != NULL && size == 0 && probe->age < HEALTH_COMMAND_TIMEOUT_ROUNDS) return;
    probe->has_failed = size != REPLY_SIZE;
    end(core, probe);
}

void probe_client_tick(struct core *core)
{
    struct health_commands *commands = health_command_state(core);
    const bool is_running = core->stage == CORE_RUNNING;
    for (uint64_t left = commands->running | commands->due; left != 0; left &= left - 1) {
        const uint32_t shard = (uint32_t)__builtin_ctzll(left);
        const uint64_t bit = UINT64_C(1) << shard;
        struct health_command *probe = &commands->probes[shard];
        if (!is_running || (commands->enabled & bit) == 0) {
            end(core, probe);
        } else if (probe->session_id != 0) {
            poll_reply(core, probe);
        } else {
            probe->session_id = begin(core, shard);
            probe->age = 0;
        }
        commands->running = (commands->running & ~bit) | (probe->session_id != 0 ? bit : 0);
    }
    commands->due = 0;
}

void probe_client_close(struct core *core)
{
    struct health_commands *commands = health_command_state(core);
    for (; commands->running != 0; commands->running &= commands->running - 1)
        end(core, &commands->probes[__builtin_ctzll(commands->running)]);
}

struct probe_client_usage probe_client_usage(const struct core *core)
{
    const struct health_commands *commands = health_command_state(core);
    struct probe_client_usage usage = {0};
    for (uint64_t left = commands->running; left != 0; left &= left - 1) {
        const uint64_t id = commands->probes[__builtin_ctzll(left)].session_id;
        HASHTABLE_EACH(struct session, session, &core->sessions->table, id, link) {
            usage.request_size += session->request_counted;
            usage.output_size += session->unread.counted;
        }
    }
    return usage;
}
