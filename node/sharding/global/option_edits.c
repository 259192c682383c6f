#include "node/sharding/global/option_edits.h"

#include "node/config/config_memory.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/sealed.h"
#include "node/monitoring/readiness.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "storage/base/mem.h"

#define MAGIC 0x736e6f6974704f6bull /* "kOptions" */
#define VERSION 1u
#define RETRY_MS 10000u
#define SKEW_MS 2000u

void option_edits_read(const struct config *config, struct cluster_configured *configured)
{
    struct config *defaults = mem_alloc(sizeof *defaults);
    config_defaults(defaults, "");
    config_fit_memory(defaults, config->memory_size);
    configured->defaults = 0;
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        const struct cluster_value usual = cluster_options_read(defaults, at);
        configured->values[at] = cluster_options_read(config, at);
        const char *name = cluster_options_row(at)->node_option;
        if (name != NULL && config->is_given[config_find(slice_text(name))]) continue;
        if (strcmp(configured->values[at].text, usual.text) == 0) configured->defaults |= 1u << at;
    }
    mem_free(defaults);
}

static void put(struct cluster_configured *configured, uint32_t at,
                const struct cluster_value *value, bool is_default)
{
    configured->values[at] = *value;
    configured->defaults = (configured->defaults & ~(1u << at)) | (uint32_t)is_default << at;
}

enum err option_edits_decode(struct slice bytes, struct cluster_configured *configured)
{
    struct cluster_configured result = *configured;
    struct slice body;
    uint32_t version = 0;
    const enum err err = sealed_open(bytes, MAGIC, VERSION, &version, &body);
    if (err != OK) return err;

    for (struct reader reader = reader_of(body); reader.at != reader.end;) {
        struct cluster_value value = {0};
        const struct slice name = reader_sized(&reader);
        if (reader.bad || !sealed_text(&reader, value.text, sizeof value.text)) return ERR_CORRUPT;
        const bool is_default = reader_u8(&reader) != 0;
        if (reader.bad) return ERR_CORRUPT;
        const uint32_t at = cluster_options_find(name);
        if (at < CLUSTER_OPTIONS_COUNT && cluster_options_row(at)->node_option != NULL)
            put(&result, at, &value, is_default);
    }
    *configured = result;
    return OK;
}

/* A full disk must not keep a node from starting. */
static void collect_save(struct core *core)
{
    struct cluster_edits *edits = &core->options->edits;
    const enum err err = file_saver_take_error(&edits->saver);
    if (err == OK) {
        if (!edits->is_unsaved) edits->save_ms = 0;
        return;
    }

    if (edits->save_ms == 0)
        logger_write(
            core, CONFIG_WARN, "options_refused",
            "cannot write the file " SEALED_OPTIONS_FILE
            ": %s; until a retry succeeds, check the overrides in `kvctl doctor` after a restart",
            err_name(err));
    edits->is_unsaved = true;
    edits->save_ms = core->now_ms + RETRY_MS;
}

static void save(struct core *core)
{
    struct cluster_edits *edits = &core->options->edits;
    struct buf bytes = {0};
    if (!edits->saver.is_busy) collect_save(core);
    if (!edits->is_unsaved || core->now_ms < edits->save_ms) return;
    sealed_begin(&bytes, MAGIC, VERSION);
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        if (cluster_options_row(at)->node_option == NULL) continue;
        buf_sized(&bytes, slice_text(cluster_options_row(at)->name));
        buf_sized(&bytes, slice_text(edits->recorded.values[at].text));
        buf_u8(&bytes, edits->recorded.defaults >> at & 1);
    }
    sealed_end(&bytes);
    file_saver_save(&edits->saver, core->disk, SEALED_OPTIONS_FILE, buf_slice(&bytes));
    buf_close(&bytes);
    edits->is_unsaved = false;
}

void option_edits_open(struct core *core)
{
    struct cluster_edits *edits = &core->options->edits;
    struct buf bytes = {0};
    edits->recorded = core->options->configured;
    if (core->shard->id != 0 || core->config->is_redis_server) return;

    enum err err = disk_read_whole(core->disk, SEALED_OPTIONS_FILE, SEALED_SIZE_MAX, &bytes);
    if (err == OK) err = option_edits_decode(buf_slice(&bytes), &edits->recorded);
    buf_close(&bytes);
    if (err != OK && err != ERR_NOT_FOUND)
        logger_write(core, CONFIG_WARN, "options_refused",
                     "cannot read the file " SEALED_OPTIONS_FILE
                     ": %s; an older CONFIG SET may override an edited option, so check the "
                     "overrides in `kvctl doctor`",
                     err_name(err));
    edits->is_unsaved = err != OK;
    option_edits_note(core, &edits->recorded);
    save(core);
    file_saver_wait(&edits->saver);
    collect_save(core);
}

void option_edits_note(struct core *core, const struct cluster_configured *before)
{
    struct cluster_options *options = core->options;
    for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++) {
        const bool was_default = (before->defaults >> at & 1) != 0;
        const bool is_default = (options->configured.defaults >> at & 1) != 0;
        if (was_default == is_default &&
            (is_default ||
             strcmp(before->values[at].text, options->configured.values[at].text) == 0))
            continue;
        const uint64_t known = options->values[at].version;
        options->edits.pending |= 1u << at;
        options->edits.versions[at] = known > core->wall_ms ? known : core->wall_ms;
    }
}

bool option_edits_is_outdated(const struct core *core, uint32_t at)
{
    const struct cluster_options *options = core->options;
    const struct cluster_value *value = &options->values[at];
    if ((options->edits.pending >> at & 1) == 0 || !cluster_options_is_set(value)) return false;
    /* The operator is making this value permanent, and the nodes that have not restarted yet still need it. */
    if (strcmp(value->text, options->configured.values[at].text) == 0) return false;
    /* A version in the future dates from before a clock was set back. */
    return value->version <= options->edits.versions[at] ||
           value->version > core->wall_ms + SKEW_MS;
}

void option_edits_finish(struct core *core, uint32_t at)
{
    const struct cluster_configured *configured = &core->options->configured;
    struct cluster_edits *edits = &core->options->edits;
    if ((edits->pending >> at & 1) == 0) return;
    edits->pending &= ~(1u << at);
    put(&edits->recorded, at, &configured->values[at], (configured->defaults >> at & 1) != 0);
    edits->is_unsaved = !core->config->is_redis_server;
}

void option_edits_tick(struct core *core)
{
    const uint32_t stored = core->options->edits.pending & ~core->options->unstored;
    if (stored != 0 && readiness_is_current(core)) {
        for (uint32_t at = 0; at < CLUSTER_OPTIONS_COUNT; at++)
            if ((stored >> at & 1) != 0) option_edits_finish(core, at);
    }
    save(core);
}
