#include "tests/sim/sim_keys.h"

#include "storage/encrypted_disk.h"
#include "storage/key_usage.h"
#include "storage/store_inner.h"
#include "tests/sim/sim.h"

#define SCAN_INTERVAL (SIM_SECOND / 5)
#define GRACE_MAX (SIM_SECOND / 5) /* Often too short for a new segment. */
#define ROTATION_INTERVAL_MAX (8 * SIM_SECOND)

static void check_log(struct sim *sim, struct sim_node *node)
{
    const struct sim_disk *disk = &node->disk;
    const struct log *log = &core_store(node->core)->log;
    if (disk->rotation.key != disk->keyring.newest || log->active == NULL) return;
    if (log->active->slots_count > 0 && log->active->file.last_index > disk->rotation.last_index &&
        encrypted_disk_is_retired(&disk->disk, log->active->handle))
        sim_fail(sim, "n%u has written a later entry with a retired key", node->number + 1);
}

static void scan_files(struct sim_disk *disk, struct key_usage *usage)
{
    struct disk *inner = encrypted_disk_inner(&disk->disk);
    struct buf names = {0};
    sim_disk_names(disk, &names);
    for (uint64_t at = 0; at < names.size;) {
        const char *name = (const char *)names.data + at;
        disk_file file = -1;
        at += strlen(name) + 1;
        CHECK(inner->open(inner->context, name, false, &file) == OK);
        (void)key_usage_add(usage, inner, file, sim_disk_file(disk, name).size);
        inner->close(inner->context, file);
    }
    buf_close(&names);
}

static void drop_keys(struct sim *sim, struct sim_node *node)
{
    struct sim_disk *disk = &node->disk;
    struct keyring *keyring = &disk->keyring;
    struct key_usage usage = key_usage_begin(keyring);
    scan_files(disk, &usage);
    for (const struct data_key *key = keyring->newest; key != NULL; key = key->older) {
        if (key->is_used && key->is_dropped)
            sim_fail(sim, "n%u has a file whose key was dropped", node->number + 1);
    }
    if (!key_usage_end(&usage)) return;

    for (struct sim_file *file = disk->image.files; file != NULL; file = file->next)
        file->is_removing = false; /* The fsync of all directories. */
    key_usage_drop(&usage);
    keyring->count = 0;
    for (const struct data_key *key = keyring->newest; key != NULL; key = key->older)
        keyring->count += !key->is_dropped;
    sim_note(sim, "n%u drops data keys, and keeps %u", node->number + 1, keyring_count(keyring));
}

void sim_keys_turn(struct sim *sim, struct sim_node *node)
{
    struct sim_disk *disk = &node->disk;
    if (disk->disk.keyring == NULL || sim_disk_stopped(disk)) return;
    check_log(sim, node);

    if (sim->now >= disk->rotation.scan_at && keyring_count(&disk->keyring) > 1) {
        disk->rotation.scan_at = sim->now + SCAN_INTERVAL;
        drop_keys(sim, node);
    }
    if (sim->now < disk->rotation.rotate_at) return;
    if (disk->keyring.outgoing == NULL) {
        disk->rotation.rotate_at = sim->now + prng_below(&disk->key_prng, GRACE_MAX);
        disk->keyring.outgoing = disk->keyring.newest;
        keyring_add_ephemeral(&disk->keyring);
        return;
    }
    disk->rotation.rotate_at = sim->now + prng_below(&disk->key_prng, ROTATION_INTERVAL_MAX);
    disk->keyring.outgoing = NULL;
    disk->rotation.key = disk->keyring.newest;
    disk->rotation.last_index = store_last_index(core_store(node->core));
    sim_note(sim, "n%u rotates its key", node->number + 1);
}
