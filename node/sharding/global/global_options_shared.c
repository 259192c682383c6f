/* global_options_shared.c - replicates the shared options. See global_options.h. */
#include <stdio.h>

#include "node/commands/catalog.h"
#include "node/config/redis_conf.h"
#include "node/config/redis_parameters.h"
#include "node/engine/cluster_options.h"
#include "node/engine/cluster_version.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/shard.h"
#include "node/replication/fanout.h"
#include "node/replication/leader.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/sharding/global/global_options.h"
#include "node/sharding/global/option_edits.h"
#include "node/sharding/global/option_overrides.h"
#include "storage/base/mem.h"

#define RESEND_MS 500u
#define CATCH_UP_MS 5000u

void global_options_init(struct core *core)
{
    const struct redis_conf *conf = core->config->redis;
    option_edits_read(core->config, &core->options->configured);
    core->options->is_seeding =
        core->shard->id == 0 &&
        core->config->is_given[config_find(slice_text(CLUSTER_OPTIONS_DIALECT))];
    if (conf != NULL) buf_append(&core->options->reported, conf->values.data, conf->values.size);
}

void global_options_commit_parameter(struct core *core, const struct config *changed,
                                     struct slice name, struct slice value)
{
    if (changed->log_level != core->config->log_level)
        option_overrides_note(core, config_find(slice_text("log-level")));
    redis_parameters_commit(core->config, changed, name, value);
    core->catalog->words.grants_channels = core->config->grants_channels;
}

/* This node skips what does not fit it, such as the sender's port. */
static void receive_parameters(struct core *core, struct reader list)
{
    char message[CONFIG_MESSAGE_SIZE];
    for (struct slice name, value; cluster_options_next_parameter(&list, &name, &value);) {
        struct config *changed = mem_copy(core->config, sizeof *changed);
        if (redis_parameters_set(changed, &core->options->reported, name, value, message) == OK) {
            global_options_commit_parameter(core, changed, name, value);
            global_options_apply(core, changed);
        }
        mem_free(changed);
    }
}

static void mark_unstored(struct core *core, uint32_t mask)
{
    struct cluster_options *options = core->options;
    if (mask == 0 || options->is_volatile) return;
    if (options->unstored == 0) options->resend_ms = core->now_ms + RESEND_MS;
    options->unstored |= mask;
    core->more = true;
}

void global_options_set(struct core *core, uint32_t at, const char *text)
{
    struct cluster_value *value = &core->options->values[at];
    value->version = value->version < core->wall_ms ? core->wall_ms : value->version + 1;
    (void)snprintf(value->text, sizeof value->text, "%s", text);
    mark_unstored(core, 1u << at);
    option_edits_finish(core, at);
}

/* The version rises by as little as possible, so that a later CONFIG SET wins even if it has not arrived yet. */
static void remove_outdated(struct core *core, uint32_t at)
{
    struct cluster_value *value = &core->options->values[at];
    logger_write(core, CONFIG_INFO, "options_changed",
                 "%s was edited, which removes the cluster's value '%s'",
                 cluster_options_row(at)->node_option, value->text);
    *value = (struct cluster_value){.version = value->version + 1, .text = CLUSTER_OPTIONS_DEFAULT};
    mark_unstored(core, 1u << at);
    core->options->resend_ms = 0;
}

static void log_override(struct core *core, uint32_t at)
{
    const struct cluster_option *option = cluster_options_row(at);
    const struct cluster_value *value = &core->options->values[at];
    const char *configured = core->options->configured.values[at].text;
    if (option->node_option == NULL || !cluster_options_is_set(value) ||
        strcmp(value->text, configured) == 0)
        return;

    /* A node that has no record of its earlier configuration cannot tell whether this hides an edit. */
    const bool is_default = (core->options->configured.defaults >> at & 1) != 0;
    logger_write(core, is_default ? CONFIG_INFO : CONFIG_WARN, "options_changed",
                 "%s is '%s' for the whole cluster; `CONFIG SET %s default` restores the "
                 "configured '%s'",
                 option->node_option, value->text, option->name, configured);
}

/* Applies @base with the cluster's values of the options in @mask. */
static void apply_values(struct core *core, const struct config *base, uint32_t mask)
{
    struct config *config = mem_copy(base, sizeof *base);
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        if ((mask >> at & 1) == 0) continue;
        if (option_edits_is_outdated(core, at)) remove_outdated(core, at);
        cluster_options_override(core->options, at, config);
        log_override(core, at);
    }
    global_options_apply(core, config);
    mem_free(config);
}

void global_options_reload(struct core *core, const struct config *fresh)
{
    struct cluster_options *options = core->options;
    global_options_load(core);
    const struct cluster_configured before = options->configured;
    option_edits_read(fresh, &options->configured);
    option_edits_note(core, &before);
    buf_close(&options->originals);
    options->resend_ms = 0;
    apply_values(core, fresh, UINT32_MAX);
}

/* Followers would otherwise learn of the commit with the next heartbeat. */
static void announce_commit(struct core *core)
{
    if (core->shard->replica == NULL || !shard_ready(core->shard)) return;
    for (uint32_t i = 0; i < core->peers->count; i++)
        replica_tell_committed(core->shard->replica, core->peers->list[i].identity.node_id);
}

NOINLINE void global_options_load(struct core *core)
{
    struct cluster_options *options = core->options;
    uint32_t changed = 0;
    uint32_t unstored = 0;
    if (core->shard->id != 0 || options->is_volatile) return;
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        const struct cluster_value stored = cluster_options_stored(core->shard, at);
        if (cluster_options_is_newer(&options->values[at], &stored)) unstored |= 1u << at;
        if (!cluster_options_is_newer(&stored, &options->values[at])) continue;
        options->values[at] = stored;
        changed |= 1u << at;
    }
    if ((options->unstored & ~unstored) != 0) {
        announce_commit(core);
        core->more = true; /* CONFIG SET waits for this. */
    }
    options->unstored = unstored;
    if (changed != 0) apply_values(core, core->config, changed);
}

void global_options_encode(const struct core *core, bool announces_commit, struct buf *body)
{
    buf_u8(body, announces_commit);
    cluster_options_encode(core->options, core->options->unstored, body);
}

void global_options_receive(struct core *core, struct reader *body)
{
    if (reader_u8(body) != 0) core->options->catch_up_until_ms = core->now_ms + CATCH_UP_MS;
    if (!body->bad) receive_parameters(core, *body);
    global_options_merge(core, body);
}

void global_options_encode_all(struct core *core, struct buf *list)
{
    global_options_load(core);
    cluster_options_encode(core->options, UINT32_MAX, list);
}

void global_options_merge(struct core *core, struct reader *list)
{
    global_options_load(core);
    const uint32_t changed = cluster_options_merge(core->options, list);
    mark_unstored(core, changed);
    if (changed != 0) apply_values(core, core->config, changed);
}

bool global_options_can_store(struct core *core)
{
    const struct peer *leader = leader_peer(core);
    return leader_in_reach(core) && !replica_nospace(core->shard->replica) &&
           (leader == NULL || leader->level >= WIRE_LEVEL_CHUNKS);
}

/* Only while nothing of this module is in flight does the applied log show what remains to be stored. */
static bool may_store(struct core *core)
{
    struct shard *shard = core->shard;
    if (!shard->was_ready) core->options->batch = 0;
    return shard_ready(shard) && shard->batches.retired_number >= core->options->batch &&
           !replica_nospace(shard->replica);
}

/* False if the cluster version is too low. */
static bool store_dialect(struct core *core)
{
    if (!cluster_version_use(core->shard, WIRE_LEVEL_FINALIZE)) return false;
    cluster_options_store_dialect(core->shard, core->config->search_dialect);
    core->options->batch = core->shard->batches.open->number;
    return true;
}

static bool has_configured_dialect(const struct core *core)
{
    return cluster_options_dialect(core->shard) == core->config->search_dialect;
}

NOINLINE bool global_options_seed(struct core *core)
{
    const bool is_stored = cluster_options_has_dialect(core->shard);
    const char *advice = "change it with CONFIG SET";
    if (!is_stored || peers_others(core->peers) == 0) {
        if (!may_store(core)) return false;
        if ((!is_stored || !has_configured_dialect(core)) && store_dialect(core)) return true;
        advice = CLUSTER_VERSION_ADVICE ", and change it with CONFIG SET";
    }
    core->options->is_seeding = false;
    if (!has_configured_dialect(core))
        logger_write(core, CONFIG_WARN, "options_refused",
                     CLUSTER_OPTIONS_DIALECT " stays %u for the whole cluster, unlike the "
                                             "configured value: %s",
                     cluster_options_dialect(core->shard), advice);
    return false;
}

static void reset_committed(struct core *core)
{
    struct cluster_options *options = core->options;
    struct shard *shard = core->shard;
    if (peers_others(core->peers) > 0 || replica_nospace(shard->replica)) {
        logger_write(
            core, CONFIG_WARN, "options_refused",
            "maxmemory, maxmemory-policy and search-default-dialect keep their stored "
            "values, because the disk is full or the node has peers: change them with CONFIG SET");
        options->is_resetting = false;
    }
    if (!options->is_resetting || !may_store(core)) return;
    if (!has_configured_dialect(core) && store_dialect(core)) return;

    options->is_resetting = !budget_equal(cluster_options_applied(shard).budget,
                                          options->initial_budget) &&
                            cluster_version_use(shard, budget_level(options->initial_budget));
    if (!options->is_resetting) return;
    budget_store_initial(shard, options->initial_budget);
    eviction_note_change(shard);
    options->batch = shard->batches.open->number;
}

NOINLINE void global_options_turn(struct core *core)
{
    struct cluster_options *options = core->options;
    if (options->is_resetting) reset_committed(core);
    global_options_load(core);
    if (options->unstored == 0) return;

    if (may_store(core)) {
        for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
            if ((options->unstored >> at & 1) != 0)
                cluster_options_store(core->shard, at, &options->values[at]);
        }
        options->batch = core->shard->batches.open->number;
    }
    if (core->now_ms < options->resend_ms) return;
    struct buf body = {0};
    options->resend_ms = core->now_ms + RESEND_MS;
    global_options_encode(core, false, &body);
    fanout_send(core, FANOUT_OPTIONS, buf_slice(&body));
    buf_close(&body);
}
