#include "tests/sim/check_space.h"

#include "storage/store_inner.h"
#include "tests/sim/sim.h"

#define FILES_MAX 64u       /* small files that are left alone, */
#define FILE_OVERHEAD 8192u /* each with its header and a last block of hardly anything */

struct figures {
    uint64_t used;
    uint64_t largest; /* of a file */
    uint64_t files;
    uint64_t live;
    uint64_t hints; /* of what lives */
};

static void add(void *context, const struct store_file *file)
{
    struct figures *figures = context;
    figures->used += file->size + file->hint_size;
    figures->files++;
    if (file->size > figures->largest) figures->largest = file->size;
}

static struct figures figures_of(const struct sim_node *node)
{
    struct figures figures = {0};
    struct store *store = core_store(node->core);
    struct keydir_cursor cursor;
    store_files(store, add, &figures);
    SPACES_EACH(space, store_spaces(store)->made) {
        const struct keydir *keys = store_keydir(store, space);
        const struct keydir_entry *entry = keydir_seek(keys, (struct slice){0}, &cursor);
        for (; entry != NULL; entry = keydir_next(&cursor)) {
            const struct keydir_info info = keydir_info(entry);
            figures.live += keydir_size_on_disk(&info);
            figures.hints += EFFECT_HEADER_SIZE + info.key.size +
                             (info.is_inline ? info.value_size : 0);
        }
    }
    return figures;
}

static uint64_t bound_of(const struct sim_node *node, const struct figures *figures)
{
    uint64_t segment = node->config.segment_size;
    if (figures->largest > segment) segment = figures->largest;
    /* Values that are larger than a segment make single files larger, and those of the others no fewer. */
    const uint64_t files = FILES_MAX + 8 * figures->live / node->config.segment_size;
    const bool keeps_padding = core_store(node->core)->config.padded_size > 0;
    const uint64_t window = node->config.retention_size * (keeps_padding ? 8 : 1);
    const uint64_t history_max = 2 * (node->config.retention_size + node->config.segment_size);
    uint64_t history = store_history_size(core_store(node->core));
    if (history > history_max) history = history_max;
    /* What is needed is values and overhead, and compaction sets in at one and a half times that. */
    return 2 * (figures->live + history) + figures->hints + window + 4 * segment +
           files * FILE_OVERHEAD * 3 / 2;
}

uint64_t check_space_excess(struct sim *sim)
{
    uint64_t excess = 0;
    for (uint32_t i = 0; i < sim->core_count; i++) {
        if (!sim_member_is(sim, i)) continue;
        const struct figures figures = figures_of(&sim->nodes[i]);
        const uint64_t bound = bound_of(&sim->nodes[i], &figures);
        if (figures.used > bound) excess += figures.used - bound;
    }
    return excess;
}

bool check_space_bounded(struct sim *sim)
{
    return check_space_excess(sim) == 0;
}

static void note_file(void *context, const struct store_file *file)
{
    sim_note(context, "  %08u %s state %u: size %llu used %llu hint %llu live %llu%s%s",
             file->number, file->is_table ? "table" : "log", (unsigned)file->state,
             (unsigned long long)file->size, (unsigned long long)file->used,
             (unsigned long long)file->hint_size, (unsigned long long)file->live,
             file->is_in_window ? " in window" : "", file->is_damaged ? " damaged" : "");
}

static void note_all(struct sim *sim, const struct sim_node *node)
{
    const struct store_compaction jobs = store_compaction(core_store(node->core));
    sim_note(sim, "  compaction: %s, %llu jobs, %llu given up, garbage %llu",
             jobs.is_running ? "running" : "idle", (unsigned long long)jobs.jobs,
             (unsigned long long)jobs.given_up, (unsigned long long)jobs.garbage);
    store_files(core_store(node->core), note_file, sim);
}

void check_space_fail(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->core_count; i++) {
        if (!sim_member_is(sim, i)) continue;
        const struct figures figures = figures_of(&sim->nodes[i]);
        const uint64_t bound = bound_of(&sim->nodes[i], &figures);
        sim_note(sim, "n%u: %llu bytes in %llu files, %llu live, bound %llu", i + 1,
                 (unsigned long long)figures.used, (unsigned long long)figures.files,
                 (unsigned long long)figures.live, (unsigned long long)bound);
        if (figures.used <= bound) continue;
        note_all(sim, &sim->nodes[i]);
        sim_fail(sim, "n%u takes %llu bytes in %llu files for %llu that live: at most %llu", i + 1,
                 (unsigned long long)figures.used, (unsigned long long)figures.files,
                 (unsigned long long)figures.live, (unsigned long long)bound);
    }
}
