#include "node/monitoring/stalls.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/config/config_shards.h"
#include "node/engine/shard.h"
#include "node/monitoring/events.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "storage/base/mem.h"

#define PENDING_MS 200u /* a wait this long may become a symptom, so the log line is deferred */
#define TIME_SIZE 32u

/* A follower does not know whether its leader considers the shard idle. */
static uint64_t heartbeat_ms_max(const struct core *core)
{
    return core->shard->id == 0 ? core->config->heartbeat_ms
                                : config_shard_idle_heartbeat_ms(core->config);
}

struct stalls *stalls_create(void)
{
    return mem_zero(sizeof(struct stalls));
}

void stalls_destroy(struct stalls *stalls)
{
    mem_free(stalls);
}

const char *stalls_name(enum stall_cause cause)
{
    static const char *const names[STALL_CAUSES] = {"processor", "command",  "work",
                                                    "disk",      "majority", "no_leader"};
    return names[cause];
}

/* ---- symptoms -------------------------------------------------------------------------------------------- */

/* Records a symptom. Returns true if it is the longest of its kind in this stall. */
static bool add_symptom(struct core *core, enum stall_cause cause, uint64_t ms)
{
    struct stalls *stalls = core->stalls;
    const uint64_t threshold_ms = core->config->stall_threshold_ms;
    if (threshold_ms == 0 || ms < threshold_ms) return false;
    stalls->is_open = true;
    stalls->symptom_counts[cause]++;
    stalls->last_ms = 0; /* Set by the next tick: this iteration's clock may be stale. */
    if (ms <= stalls->symptoms_ms[cause]) return false;
    stalls->symptoms_ms[cause] = ms;
    return true;
}

static void add_cpu_wait(struct stalls *stalls, uint64_t now_ms, uint64_t ms)
{
    if (now_ms - stalls->cpu_second_ms >= 1000) {
        stalls->cpu_second_ms = now_ms;
        stalls->cpu_wait_ms = 0;
    }
    stalls->cpu_wait_ms += ms;
    if (stalls->cpu_wait_ms >= STALLS_CPU_WAIT_MS)
        stalls->starved_until_ms = now_ms + STALLS_STARVED_MS;
}

bool stalls_is_cpu_starved(const struct core *core)
{
    return core->now_ms < core->stalls->starved_until_ms;
}

void stalls_record(struct core *core, enum stall_cause cause, uint64_t ms)
{
    if (cause == STALL_CPU) add_cpu_wait(core->stalls, core->now_ms, ms);
    if (add_symptom(core, cause, ms) && cause == STALL_DISK) core->stalls->is_fsync = false;
}

void stalls_fsync(struct core *core, uint64_t ms)
{
    if (add_symptom(core, STALL_DISK, ms)) core->stalls->is_fsync = true;
}

void stalls_command(struct core *core, uint64_t ms, const struct stalls_command *command)
{
    struct stalls *stalls = core->stalls;
    if (!add_symptom(core, STALL_COMMAND, ms)) return;
    (void)snprintf(stalls->command, sizeof stalls->command, "%s", command->name);
    (void)snprintf(stalls->client, sizeof stalls->client, "%s", command->client);
    (void)snprintf(stalls->client_name, sizeof stalls->client_name, "%s", command->client_name);
    (void)snprintf(stalls->trace, sizeof stalls->trace, "%s", command->trace);
}

static uint32_t late_peers(const struct core *core)
{
    const struct stalls *stalls = core->stalls;
    uint32_t slots = 0;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        const bool is_late = stalls->wait_index != 0
                                 ? replica_match(core->shard->replica, peer->identity.node_id) <
                                       stalls->wait_index
                                 : peer->heard_ms <= stalls->wait_ms;
        if (peer_exists(peer) && peer->votes != 0 && is_late) slots |= 1u << i;
    }
    return slots;
}

static void end_wait(struct core *core)
{
    struct stalls *stalls = core->stalls;
    struct buf names = {0};
    /* The quorum may have responded right after the previous tick. */
    const uint64_t ms = stalls->pending_ms - stalls->wait_ms;
    stalls->wait_ms = 0;
    if (stalls->wait_peers == 0 || !add_symptom(core, STALL_QUORUM, ms)) return;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if ((stalls->wait_peers >> i & 1) == 0) continue;
        buf_printf(&names, "%s%s", names.size > 0 ? ", " : "", core->peers->list[i].identity.name);
    }
    buf_u8(&names, 0);
    (void)snprintf(stalls->late, sizeof stalls->late, "%s", (const char *)names.data);
    buf_close(&names);
}

/* Tracks one entry or read round at a time until a quorum has acknowledged it. */
static void watch_quorum(struct core *core)
{
    struct stalls *stalls = core->stalls;
    const struct replica *replica = core->shard->replica;
    const bool is_leader = replica_role(replica) == REPLICA_LEADER;
    if (stalls->wait_ms != 0) {
        const bool is_over = !is_leader || replica_term(replica) != stalls->wait_term ||
                             (replica_committed(replica) >= stalls->wait_index &&
                              replica_read_confirmed(replica) >= stalls->wait_read);
        if (is_over) end_wait(core);
    }
    if (stalls->wait_ms == 0 && is_leader) {
        const uint64_t last = store_last_index(core->shard->store);
        const struct session_wait *wait = list_empty(&core->sessions->waiting)
                                              ? NULL
                                              : session_last_wait(
                                                    LIST_ITEM(core->sessions->waiting.next,
                                                              struct session, waiting));
        stalls->wait_term = replica_term(replica);
        stalls->wait_index = last > replica_committed(replica) ? last : 0;
        /* The reply of a large transaction waits for a round that is never requested. */
        const bool is_read = wait != NULL && wait->read > replica_read_confirmed(replica) &&
                             wait->read <= core->shard->read_awaited;
        stalls->wait_read = is_read ? wait->read : 0;
        if (stalls->wait_index + stalls->wait_read != 0) stalls->wait_ms = core->now_ms;
    }
    if (stalls->wait_ms == 0) return;
    stalls->wait_peers = late_peers(core);
    stalls->pending_ms = core->now_ms;
}

/* peer.heard_ms is the time of the iteration before the frame arrived. In an idle shard, that can be a whole heartbeat
 * interval earlier. */
static uint64_t last_contact_ms(struct core *core, const struct peer *leader)
{
    struct stalls *stalls = core->stalls;
    const bool is_new = leader->received_count != stalls->contact_frames;
    stalls->contact_frames = leader->received_count;
    return core->shard->id != 0 && is_new ? core->now_ms : leader->heard_ms;
}

/* A hung leader stays the leader until an election, so measure the time since its last message. */
static void watch_leader(struct core *core)
{
    struct stalls *stalls = core->stalls;
    const struct peer *leader = leader_peer(core);
    const bool was_leading = stalls->is_leading;
    stalls->is_leading = shard_ready(core->shard);
    const uint64_t contact_ms = stalls->is_leading ? core->now_ms
                                : leader != NULL   ? last_contact_ms(core, leader)
                                                   : 0;
    if (contact_ms <= stalls->contact_ms) return;
    const uint64_t gap_ms = contact_ms - stalls->contact_ms;
    const bool is_gap = stalls->contact_ms != 0 && !(was_leading && stalls->is_leading);
    if (is_gap && gap_ms >= core->config->stall_threshold_ms + heartbeat_ms_max(core))
        stalls_record(core, STALL_NO_LEADER, gap_ms);
    stalls->contact_ms = contact_ms;
}

/* ---- logging --------------------------------------------------------------------------------------------- */

static const char *time_text(uint64_t ms, char text[TIME_SIZE])
{
    if (ms < 1000) {
        (void)snprintf(text, TIME_SIZE, "%" PRIu64 " ms", ms);
    } else if (ms % 1000 < 100) {
        (void)snprintf(text, TIME_SIZE, "%" PRIu64 " s", ms / 1000);
    } else {
        (void)snprintf(text, TIME_SIZE, "%" PRIu64 ".%u s", ms / 1000, (unsigned)(ms % 1000 / 100));
    }
    return text;
}

static void put_cause(const struct stalls *stalls, enum stall_cause cause, struct buf *text)
{
    char scratch[TIME_SIZE];
    const char *duration = time_text(stalls->symptoms_ms[cause], scratch);
    switch (cause) {
    case STALL_CPU:
        buf_printf(text, "the process got no CPU time or was stopped for %s", duration);
        break;
    case STALL_COMMAND:
        buf_printf(text, "the command %s of client %s", stalls->command, stalls->client);
        if (stalls->client_name[0] != 0) buf_printf(text, " (%s)", stalls->client_name);
        if (stalls->trace[0] != 0) buf_printf(text, " in trace %.32s", stalls->trace + 3);
        buf_printf(text, " ran for %s", duration);
        break;
    case STALL_WORK: buf_printf(text, "one event loop iteration ran for %s", duration); break;
    case STALL_DISK:
        buf_printf(text, "the disk took %s for %s", duration,
                   stalls->is_fsync ? "an fsync" : "blocking calls");
        break;
    case STALL_QUORUM:
        buf_printf(text, "no quorum responded for %s (late: %s)", duration, stalls->late);
        break;
    default: buf_printf(text, "no contact with a leader for %s", duration);
    }
}

static enum stall_cause cause_of(const struct stalls *stalls)
{
    uint64_t longest_ms = 0;
    uint32_t cause = 0;
    for (uint32_t i = 0; i < STALL_CAUSES; i++) {
        if (stalls->symptoms_ms[i] > longest_ms) longest_ms = stalls->symptoms_ms[i];
    }
    while (2 * stalls->symptoms_ms[cause] < longest_ms) cause++;
    return (enum stall_cause)cause;
}

static void log_stall(struct core *core)
{
    struct stalls *stalls = core->stalls;
    const enum stall_cause cause = cause_of(stalls);
    /* Without a leader, commands fail after the park timeout. Any other stall may trigger an election. */
    const bool is_parked = cause == STALL_NO_LEADER;
    const uint64_t limit_ms = is_parked ? core->config->park_ms : core->config->election_timeout_ms;
    struct net_field fields[9] = {
        {.name = "cause", .text = stalls_name(cause)},
        {.name = "duration_ms", .number = stalls->symptoms_ms[cause]},
        {.name = "limit", .text = is_parked ? "park" : "election-timeout"},
        {.name = "limit_ms", .number = limit_ms}};
    char scratch[TIME_SIZE];
    struct buf text = {0};
    if (cause == STALL_QUORUM) fields[4] = (struct net_field){.name = "late", .text = stalls->late};
    if (cause == STALL_COMMAND) {
        fields[4] = (struct net_field){.name = "command", .text = stalls->command};
        fields[5] = (struct net_field){.name = "client", .text = stalls->client};
        fields[6] = (struct net_field){.name = "client_name", .text = stalls->client_name};
        fields[7] = (struct net_field){.name = "traceparent", .text = stalls->trace};
    }
    put_cause(stalls, cause, &text);
    if (!is_parked) {
        stalls->past.count += stalls->symptom_counts[cause];
        stalls->past.cause = cause;
        (void)snprintf(stalls->past.text, sizeof stalls->past.text, "%.*s", (int)text.size,
                       (const char *)text.data);
    }
    buf_printf(&text,
               is_parked ? ", commands wait up to %s for a leader (park)"
                         : ", the election timeout is %s",
               time_text(limit_ms, scratch));
    buf_u8(&text, 0);
    logger_metrics(core, CONFIG_WARN, "stall", fields, "stall: %s", (const char *)text.data);
    /* Omit the client: a user who may read events is not necessarily allowed to list clients. */
    if (cause == STALL_COMMAND) {
        events_add(core, EVENT_STALL, "stalled: the command %s ran for %s", stalls->command,
                   time_text(stalls->symptoms_ms[cause], scratch));
    } else {
        events_add(core, EVENT_STALL, "stalled: %s", (const char *)text.data);
    }
    buf_close(&text);
    stalls->counts[cause]++;
    stalls->is_open = false;
    stalls->first_ms = 0;
    memset(stalls->symptoms_ms, 0, sizeof stalls->symptoms_ms);
    memset(stalls->symptom_counts, 0, sizeof stalls->symptom_counts);
}

static bool is_wait_pending(const struct core *core)
{
    const struct stalls *stalls = core->stalls;
    const uint64_t now_ms = core->now_ms;
    return replica_stalled_ms(core->shard->replica) >= PENDING_MS ||
           (stalls->wait_ms != 0 && now_ms >= stalls->wait_ms + PENDING_MS) ||
           (stalls->contact_ms != 0 &&
            now_ms >= stalls->contact_ms + heartbeat_ms_max(core) + PENDING_MS);
}

void stalls_tick(struct core *core)
{
    struct stalls *stalls = core->stalls;
    if (core->shard->replica == NULL) return;
    watch_quorum(core);
    watch_leader(core);
    if (!stalls->is_open) return;
    if (stalls->first_ms == 0) stalls->first_ms = core->now_ms;
    if (stalls->last_ms == 0 || is_wait_pending(core)) stalls->last_ms = core->now_ms;
    if (core->now_ms >= stalls->last_ms + STALLS_QUIET_MS ||
        core->now_ms >= stalls->first_ms + STALLS_AGE_MS)
        log_stall(core);
}
