#include "node/engine/memory/ceiling.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/config/config_shards.h"
#include "node/config/config_share.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/runtime/net.h"
#include "storage/store_snapshot.h"

#define BEHIND_MS 1000u /* A replica that applies older entries is catching up. */
#define IDLE_MS 2000u   /* Plus two election timeouts: one that has applied nothing is not. */
/* Lags are measured from this fixed time, so those of different moments can be compared. */
#define FUTURE_MS (UINT64_C(1) << 62)

enum role { ROLE_JOINER, ROLE_FOLLOWER, ROLE_LEADER };

static uint64_t minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* NULL: the host sets no limit. */
static struct ceiling *ceiling_of(const struct core *core)
{
    return core->config->heap_size_max != UINT64_MAX ? core->net->ceiling : NULL;
}

/* The most that all indexes may take while a replica in @role grows. A voter loads with the ceiling of a leader, so it
 * can always load what it has applied. */
static uint64_t size_max(const struct config *config, enum role role)
{
    const uint64_t fixed = config->other_shard_count * config_idle_replica_memory(config);
    const uint64_t heap = config_heap_limit(config->memory_size -
                                            smaller(fixed, config->memory_size / 2));
    /* Startup reads two hint files at a time. */
    const uint64_t buffers = smaller(
        3 * config_buffer_limit(config, SEGMENT_SIZE_DEFAULT) + 16 * MIB, heap / 2);
    const uint64_t follower = heap - buffers / 4 * 3;
    if (role != ROLE_JOINER) return role == ROLE_LEADER ? heap - buffers / 2 : follower;
    return smaller(follower, (follower + config_index_limit(config_usable_memory(config))) / 2);
}

static bool is_voter(const struct shard *shard)
{
    return shard->id == 0 || shard->peers->self_votes != 0;
}

uint64_t ceiling_total_size(const struct ceiling *ceiling)
{
    uint64_t size = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) size += ceiling->sizes[id];
    return size;
}

static uint64_t needed_mib(const struct config *config, uint64_t index_size)
{
    const uint64_t size = config_memory_needed(index_size) + config_shards_memory(config);
    return larger(size, config->memory_size + MIB) / MIB;
}

static enum err explain(const struct config *config, uint64_t index_size, char *message)
{
    return err_say(ERR_TOO_BIG, message,
                   "the data does not fit in memory: its index takes about %" PRIu64
                   " MiB, so this node needs at least %" PRIu64 " MiB, but has %" PRIu64
                   " MiB; %s and restart the node. No data was lost",
                   index_size / MIB, needed_mib(config, index_size), config->memory_size / MIB,
                   config_share_is_size(config->memory_limit) ? "raise memory-limit"
                   : config->memory_limit != 0
                       ? "raise memory-limit, or the memory of its container or machine,"
                       : "raise the memory limit of its container or machine,");
}

/* ---- applying -------------------------------------------------------------------------------- */

/* An idle shard has an old state too, so only the age of entries that are being applied counts. */
static uint64_t measure_lag(const struct shard *shard, struct ceiling_replica *own)
{
    const uint64_t now_ms = shard->core->now_ms;
    const struct moment applied = store_moment(shard->store);
    const uint64_t age_ms = minus(larger(shard->now.wall_ms, 1), applied.wall_ms);
    uint64_t received = 0;
    uint64_t all = 0;
    if (replica_installing(shard->replica)) store_install_progress(shard->store, &received, &all);
    const uint64_t progress = store_applied_index(shard->store) + received;
    if (progress != own->progress || own->pause == CEILING_WAITING || own->progress_ms == 0) {
        own->progress = progress;
        own->progress_ms = now_ms;
        own->is_behind = applied.log_ms != 0 && age_ms > BEHIND_MS;
    }
    if (now_ms > own->progress_ms + IDLE_MS + 2 * shard->config->election_timeout_ms)
        own->is_behind = false;
    if (!own->is_behind || shard->was_ready) return 0;
    return FUTURE_MS - shard->core->wall_ms + age_ms;
}

static uint64_t largest_other_lag(const struct ceiling *ceiling, uint32_t own_id)
{
    uint64_t lag_ms = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const struct ceiling_replica *other = &ceiling->replicas[id];
        if (id != own_id && other->is_voter) lag_ms = larger(lag_ms, other->lag_ms);
    }
    return lag_ms;
}

/* Each replica gets an equal part of the free memory until the next tick, so they cannot take the same bytes. Without
 * any, it may still apply entries that replace or delete keys. */
static void grant(const struct shard *shard, struct ceiling *ceiling, enum role role)
{
    struct ceiling_replica *own = &ceiling->replicas[shard->id];
    const uint64_t limit = size_max(shard->config, role);
    ceiling->sizes[shard->id] = memory_own_size(shard);
    own->is_voter = is_voter(shard);
    const uint64_t free_size = minus(limit, ceiling_total_size(ceiling));
    const uint64_t size = store_memory(shard->store)->used_size +
                          (free_size + limit / 128) / (shard->config->other_shard_count + 1);
    own->granted_size = free_size > 0 ? size : smaller(size, own->granted_size);
    own->apply_size = own->granted_size;
}

/* The indexes did fit at any one moment of the past. So the replicas may run ahead of the one that lags most only by
 * what the ceiling leaves above the leaders' limit. Returns true if this one is ahead. */
static bool keep_in_step(struct shard *shard, struct ceiling *ceiling, uint64_t lag_ms)
{
    const struct config *config = shard->config;
    struct ceiling_replica *own = &ceiling->replicas[shard->id];
    const uint64_t other_ms = largest_other_lag(ceiling, shard->id);
    const uint64_t margin = minus(size_max(config, ROLE_FOLLOWER),
                                  config_index_limit(config_usable_memory(config)));
    if (other_ms <= lag_ms) own->in_step_size = store_memory(shard->store)->used_size;
    const uint64_t size = own->in_step_size + margin / 2 / (config->other_shard_count + 1);
    if (other_ms != 0) own->apply_size = smaller(own->apply_size, size);
    /* Nor may clients take the memory of a replica that has yet to load. */
    shard->memory.own_size_max = other_ms == CEILING_STARTING ? size : UINT64_MAX;
    if (other_ms == CEILING_STARTING) shard->memory.watch_size = 0;
    return other_ms > lag_ms;
}

/* A paused replica is elected if no other one has all entries. It passes them on, but cannot serve. */
static void hand_over(struct shard *shard, struct ceiling_replica *own)
{
    struct replica_member members[PEERS_MAX + 1];
    const uint64_t now_ms = shard->core->now_ms;
    if (now_ms < own->transfer_ms) return;
    own->transfer_ms = now_ms + 2 * shard->config->election_timeout_ms;
    const uint32_t count = replica_members(shard->replica, members, PEERS_MAX + 1);
    /* The others take turns, since some may be paused as well. */
    for (uint32_t i = 0; i < count; i++) {
        if (replica_transfer(shard->replica, members[own->transfer_count++ % count].id, now_ms) ==
            OK)
            return;
    }
}

/* A start, a snapshot and a backup begin with the sealed files. Those should not hold keys whose memory another shard
 * has taken since. */
static void seal_after_shrinking(struct shard *shard, struct ceiling_replica *own)
{
    const struct config *config = shard->config;
    const uint64_t size = store_memory(shard->store)->used_size;
    const uint64_t step = larger(config->segment_size,
                                 config_shard_buffer_limit(config, UINT64_MAX));
    if (size > own->peak_size) own->peak_size = size;
    if (size + step > own->peak_size || !shard->is_sharded) return;
    if (store_seal_early(shard->store)) own->peak_size = size;
    shard->core->more |= own->peak_size == size;
}

/* A replica that was loaded above its ceiling may have nothing to apply, but makes the other shards reject writes. */
static bool is_excess(const struct shard *shard, const struct ceiling *ceiling, enum role role)
{
    const uint64_t limit = size_max(shard->config, role);
    return shard->id != 0 && role != ROLE_LEADER &&
           ceiling_total_size(ceiling) > limit + limit / 64 &&
           ceiling_choose_victim(ceiling, UINT64_MAX) == shard->id && !ceiling_is_settling(ceiling);
}

static void set_pause(struct shard *shard, struct ceiling_replica *own, enum ceiling_pause pause)
{
    char text[ERR_MESSAGE_SIZE];
    shard->memory.is_paused = pause != CEILING_APPLYING;
    if (pause == own->pause) return;
    own->pause = (uint8_t)pause;
    shard->core->more = true;
    if (pause == CEILING_STUCK && ceiling_describe(shard->core, shard->id, text, sizeof text))
        logger_write(shard->core, CONFIG_WARN, "replica_paused", "%s", text);
}

enum err ceiling_tick(struct shard *shard, char *message)
{
    struct ceiling *ceiling = ceiling_of(shard->core);
    if (ceiling == NULL) return OK;
    struct ceiling_replica *own = &ceiling->replicas[shard->id];
    const uint64_t size = store_memory(shard->store)->used_size;
    const bool is_leader = replica_role(shard->replica) == REPLICA_LEADER;
    const uint64_t lag_ms = measure_lag(shard, own);
    const enum role role = is_leader ? ROLE_LEADER : is_voter(shard) ? ROLE_FOLLOWER : ROLE_JOINER;
    grant(shard, ceiling, role);
    const bool is_ahead = shard->is_sharded && keep_in_step(shard, ceiling, lag_ms);
    if (is_leader) own->apply_size = own->granted_size; /* Its clients are waiting. */
    const bool is_paused = replica_is_paused(shard->replica);
    const bool is_stuck = (is_paused && size > own->granted_size) ||
                          is_excess(shard, ceiling, role);
    own->lag_ms = is_stuck ? 0 : lag_ms;
    set_pause(shard, own,
              is_stuck                ? CEILING_STUCK
              : is_paused && is_ahead ? CEILING_WAITING
                                      : CEILING_APPLYING);
    if (is_stuck && is_leader) hand_over(shard, own);
    seal_after_shrinking(shard, own);
    const bool is_alone = is_stuck && is_leader && peers_other_voters(shard->peers) == 0 &&
                          ceiling_total_size(ceiling) == ceiling->sizes[0];
    if (shard->id == 0 && (is_alone || size > config_heap_limit(shard->config->memory_size)))
        return explain(shard->config, size, message);
    return OK;
}

const uint64_t *ceiling_apply_size(const struct shard *shard)
{
    const struct ceiling *ceiling = ceiling_of(shard->core);
    return ceiling != NULL ? &ceiling->replicas[shard->id].apply_size : NULL;
}

uint64_t ceiling_note_uncounted(const struct shard *shard, uint64_t size)
{
    struct ceiling *ceiling = ceiling_of(shard->core);
    if (ceiling == NULL) return size;
    ceiling->replicas[shard->id].uncounted_size = size;
    if (!shard->is_sharded) return size;

    uint64_t sum = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) sum += ceiling->replicas[id].uncounted_size;
    return sum;
}

void ceiling_note_reclaimable(const struct shard *shard, uint64_t size)
{
    struct ceiling *ceiling = ceiling_of(shard->core);
    if (ceiling != NULL) ceiling->replicas[shard->id].reclaimable_size = size;
}

uint64_t ceiling_other_reclaimable(const struct shard *shard)
{
    const struct ceiling *ceiling = ceiling_of(shard->core);
    uint64_t sum = 0;
    for (uint32_t id = 0; ceiling != NULL && shard->is_sharded && id < SHARDS_MAX; id++) {
        if (id != shard->id) sum += ceiling->replicas[id].reclaimable_size;
    }
    return sum;
}

void ceiling_note_packable(const struct shard *shard, enum packable_scope scope, uint64_t size)
{
    struct ceiling *ceiling = ceiling_of(shard->core);
    if (ceiling != NULL) ceiling->replicas[shard->id].packable_sizes[scope] = size;
}

uint64_t ceiling_other_packable(const struct shard *shard, enum packable_scope scope)
{
    const struct ceiling *ceiling = ceiling_of(shard->core);
    uint64_t sum = 0;
    for (uint32_t id = 0; ceiling != NULL && shard->is_sharded && id < SHARDS_MAX; id++) {
        if (id != shard->id) sum += ceiling->replicas[id].packable_sizes[scope];
    }
    return sum;
}

bool ceiling_holds_back(const struct shard *shard)
{
    const struct ceiling *ceiling = ceiling_of(shard->core);
    return ceiling != NULL && (ceiling->replicas[shard->id].pause != CEILING_APPLYING ||
                               (shard->id != 0 && ceiling->victim == shard->id));
}

bool ceiling_is_stopped(const struct shard *shard)
{
    const struct ceiling *ceiling = ceiling_of(shard->core);
    return ceiling != NULL && ceiling->replicas[shard->id].stop >= CEILING_TOO_BIG;
}

/* ---- loading --------------------------------------------------------------------------------- */

static enum role load_role(const struct shard *shard)
{
    return is_voter(shard) ? ROLE_LEADER : ROLE_JOINER;
}

struct store_startup ceiling_begin_load(struct shard *shard)
{
    struct ceiling *ceiling = shard->core->net->ceiling;
    if (ceiling != NULL) ceiling->replicas[shard->id].is_voter = is_voter(shard);
    if (ceiling_of(shard->core) == NULL) return (struct store_startup){.size_max = UINT64_MAX};
    struct ceiling_replica *own = &ceiling->replicas[shard->id];
    const uint64_t limit = size_max(shard->config, load_role(shard));
    own->pause = CEILING_APPLYING;
    own->lag_ms = larger(own->lag_ms, CEILING_STARTING - 1);
    /* An empty replica always starts. */
    return (struct store_startup){.size_min = limit / (32 + 16 * shard->config->other_shard_count),
                                  .node_size_max = limit,
                                  .sizes = ceiling->sizes,
                                  .size_count = SHARDS_MAX,
                                  .own = shard->id};
}

/* The free memory at which replica @id is started again. It had @had_size bytes, and needs @needed_size. */
static void note_stop(const struct core *core, uint32_t id, enum ceiling_stop stop,
                      uint64_t had_size, uint64_t needed_size)
{
    const struct config *config = core->config;
    struct ceiling_replica *replica = &core->net->ceiling->replicas[id];
    const uint64_t step = size_max(config, ROLE_LEADER) / 32;
    replica->needed_size = needed_size;
    /* The ceiling rises by itself when a core ends. */
    replica->retry_size = larger(had_size + step, needed_size) +
                          smaller(config_idle_replica_memory(config), config->memory_size / 2);
    replica->stop = (uint8_t)stop;
}

static enum err refuse(struct shard *shard, struct ceiling *ceiling,
                       const struct store_startup *startup, char *message)
{
    /* Without an estimate, the index or a hint file is still known to exceed what was free. */
    const uint64_t size = larger(startup->index_size, startup->size_max);
    const uint8_t victim = ceiling_choose_victim(ceiling, UINT64_MAX);
    if (shard->id != 0) {
        note_stop(shard->core, shard->id, CEILING_TOO_BIG, startup->size_max, size);
    } else if (ceiling_is_stopping(shard->core)) {
        return ERR_AGAIN;
    } else if (victim != 0 && size <= startup->node_size_max) {
        ceiling_stop(shard->core, victim);
        return ERR_AGAIN;
    }
    return explain(shard->config, size + ceiling_total_size(ceiling), message);
}

enum err ceiling_end_load(struct shard *shard, const struct store_startup *startup, enum err err,
                          char *message)
{
    struct ceiling *ceiling = shard->core->net->ceiling;
    if (ceiling != NULL && (err != OK || ceiling_of(shard->core) == NULL))
        ceiling_release(ceiling, shard->id);
    if (ceiling_of(shard->core) == NULL) return err;
    struct ceiling_replica *own = &ceiling->replicas[shard->id];
    if (err == ERR_HANDLES && shard->id != 0) own->stop = CEILING_NO_RESOURCES;
    if (err == ERR_TOO_BIG && message[0] == 0) return refuse(shard, ceiling, startup, message);
    if (err != OK) return err;
    own->in_step_size = own->peak_size = store_memory(shard->store)->used_size;
    own->granted_size = UINT64_MAX;
    own->progress_ms = 0;
    own->lag_ms = CEILING_STARTING - 1; /* Until the first tick. */
    grant(shard, ceiling, is_voter(shard) ? ROLE_FOLLOWER : ROLE_JOINER);
    return OK;
}

/* ---- stopping -------------------------------------------------------------------------------- */

void ceiling_expect(struct ceiling *ceiling, uint32_t id)
{
    struct ceiling_replica *replica = &ceiling->replicas[id];
    replica->stop = CEILING_NOT_STOPPED;
    replica->stopped_ms = 0;
    replica->lag_ms = CEILING_STARTING;
}

void ceiling_release(struct ceiling *ceiling, uint32_t id)
{
    ceiling->sizes[id] = 0;
    ceiling->replicas[id].uncounted_size = 0;
    ceiling->replicas[id].reclaimable_size = 0;
    for (uint32_t i = 0; i < PACKABLE_SCOPES; i++) ceiling->replicas[id].packable_sizes[i] = 0;
    ceiling->replicas[id].lag_ms = 0;
    ceiling->replicas[id].pause = CEILING_APPLYING;
}

bool ceiling_is_exceeded(const struct core *core)
{
    const struct ceiling *ceiling = ceiling_of(core);
    return ceiling != NULL &&
           ceiling_total_size(ceiling) > config_heap_limit(core->config->memory_size);
}

bool ceiling_is_settling(const struct ceiling *ceiling)
{
    return largest_other_lag(ceiling, SHARDS_MAX) != 0;
}

bool ceiling_is_settled(const struct core *core)
{
    return ceiling_of(core) == NULL || !ceiling_is_settling(ceiling_of(core));
}

uint64_t ceiling_other_size(const struct shard *shard)
{
    const struct ceiling *ceiling = ceiling_of(shard->core);
    const uint64_t with_promises = shard->config->other_index_size;
    if (ceiling == NULL || with_promises == 0) return with_promises;
    return smaller(with_promises, ceiling_total_size(ceiling) - ceiling->sizes[shard->id]);
}

uint8_t ceiling_choose_victim(const struct ceiling *ceiling, uint64_t candidates)
{
    uint8_t victim = 0;
    uint64_t best = 0;
    for (uint8_t id = 1; id < SHARDS_MAX; id++) {
        const struct ceiling_replica *replica = &ceiling->replicas[id];
        const uint64_t size = ceiling->sizes[id];
        const uint64_t rank = size | (uint64_t)!replica->is_voter << 63;
        if ((candidates >> id & 1) == 0 || size == 0 || replica->stop != CEILING_NOT_STOPPED ||
            rank <= best)
            continue;
        victim = id;
        best = rank;
    }
    return victim;
}

void ceiling_stop(struct core *core, uint8_t id)
{
    const struct net *net = core->net;
    const uint64_t size = net->ceiling->sizes[id];
    note_stop(core, id, CEILING_OUTGROWN, size, size);
    net->shard_stop(net->context, id);
}

bool ceiling_is_stopping(const struct core *core)
{
    const struct ceiling *ceiling = ceiling_of(core);
    for (uint32_t id = 1; ceiling != NULL && id < SHARDS_MAX; id++) {
        if (ceiling->replicas[id].stop != CEILING_NOT_STOPPED && ceiling->sizes[id] != 0)
            return true;
    }
    return false;
}

bool ceiling_may_retry(const struct core *core, uint32_t id)
{
    const struct ceiling *ceiling = core->net->ceiling;
    const struct ceiling_replica *replica = &ceiling->replicas[id];
    const enum role role = !replica->is_voter                 ? ROLE_JOINER
                           : replica->stop == CEILING_TOO_BIG ? ROLE_LEADER
                                                              : ROLE_FOLLOWER;
    return minus(size_max(core->config, role), ceiling_total_size(ceiling)) >= replica->retry_size;
}

bool ceiling_describe(const struct core *core, uint32_t id, char *text, uint64_t size)
{
    const struct ceiling *ceiling = ceiling_of(core);
    if (ceiling == NULL) return false;
    const struct ceiling_replica *replica = &ceiling->replicas[id];
    const bool is_stopped = replica->stop != CEILING_NOT_STOPPED;
    if (replica->stop == CEILING_NO_RESOURCES) {
        (void)snprintf(text, size,
                       "the replica is stopped because it cannot get its threads or file "
                       "descriptors: raise the limits on processes, open files and address space");
    } else if (is_stopped || replica->pause == CEILING_STUCK) {
        const uint64_t index_size = ceiling_total_size(ceiling) +
                                    (is_stopped ? minus(replica->needed_size, ceiling->sizes[id])
                                                : 0);
        (void)snprintf(text, size,
                       "the replica is %s because it does not fit in memory: this node needs at "
                       "least %" PRIu64 " MiB, but has %" PRIu64 " MiB; add memory%s",
                       is_stopped ? "stopped" : "paused", needed_mib(core->config, index_size),
                       core->config->memory_size / MIB,
                       core->shard->is_sharded ? ", or move replicas to other nodes" : "");
    } else if (replica->pause == CEILING_WAITING) {
        (void)snprintf(text, size, "the replica is paused until another one has caught up");
    } else {
        return false;
    }
    return true;
}
