#include "node/metadata/bootstrap/rescue.h"

#include <stdio.h>

#include "node/metadata/bootstrap/restore.h"
#include "node/metadata/bootstrap/roster.h"
#include "raft/guard.h"
#include "storage/base/hash.h"
#include "storage/quarantine.h"

#define FOLDER "shard-0000"

static uint32_t count_voters(const struct guard_configuration *configuration)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < configuration->count; i++) {
        count += configuration->members[i].role == GUARD_VOTER;
    }
    return count;
}

/* The newest configuration, and in it our address. */
static enum err look_at_members(struct rescue *rescue, struct identity_member *self, char *message)
{
    struct guard_configuration configuration;
    struct slice payload;
    uint64_t index = 0;
    const uint64_t id = rescue->identity.node_id;
    if (!store_change_at(rescue->store, rescue->last_index, &index, &payload) ||
        guard_decode_configuration(payload, &configuration) != OK) {
        return err_say(ERR_CORRUPT, message,
                       "the members of the cluster cannot be read from the log");
    }
    rescue->members = configuration.count;
    self->id = id;
    (void)snprintf(self->name, sizeof self->name, "%s", rescue->identity.name);
    rescue->voters = count_voters(&configuration);
    for (uint32_t i = 0; i < configuration.count; i++) {
        const struct guard_member *member = &configuration.members[i];
        if (member->id != id) continue;
        (void)snprintf(self->address, sizeof self->address, "%s", member->address);
    }
    if (self->address[0] != 0) return OK;
    return err_say(ERR_INVALID, message,
                   "this node was removed from its cluster: its data cannot be recovered");
}

/* What people must know of the members before they decide. */
static enum err look_at_votes(struct rescue *rescue, char *message)
{
    struct roster roster;
    struct replica_change newest = {0};
    struct replica_change committed = {0};
    struct guard_configuration members;
    struct guard_configuration before;
    const struct store_base base = store_base(rescue->store);
    const enum err err = roster_read(rescue->disk, &rescue->identity, &roster, message);
    if (err == OK) {
        (void)store_change_at(rescue->store, rescue->last_index, &newest.index, &newest.payload);
        (void)store_change_at(rescue->store, base.index, &committed.index, &committed.payload);
        (void)roster_follow(&roster, &newest, &committed, base.index, false);
        roster_members(&roster, &members, &before);
        rescue->is_learner = guard_role(&members, rescue->identity.node_id) != GUARD_VOTER;
        rescue->is_changing = roster.committed.index != roster.newest.index;
        rescue->voters_before = count_voters(&before);
    }
    roster_close(&roster);
    return err;
}

/* A node in quarantine holds what it received since, which may be next to nothing. */
static enum err look_at_quarantine(const struct rescue *rescue, char *message)
{
    const struct identity *identity = &rescue->identity;
    struct quarantine quarantine = {0};
    const enum err err = quarantine_load(&quarantine, rescue->disk, FOLDER, identity->storage_id,
                                         identity->node_id, identity->incarnation, message);
    if (err != OK || quarantine.stage == QUARANTINE_NONE) return err;
    return err_say(ERR_INVALID, message,
                   "this node is in quarantine: %s was corrupt (%s), its old files are in " FOLDER
                   "/aside-%u; recover another node, or restore a backup",
                   quarantine.fault.file, quarantine.fault.what, quarantine.aside);
}

enum err rescue_open(struct rescue *rescue, struct disk *disk, uint64_t random, char *message)
{
    *rescue = (struct rescue){.disk = disk};
    enum err err = identity_read(disk, &rescue->identity, message);
    if (err == ERR_NOT_FOUND) (void)err_say(err, message, "there is no node in this directory");
    if (err != OK) return err;
    const struct identity *identity = &rescue->identity;
    err = look_at_quarantine(rescue, message);
    if (err != OK) return err;
    const struct store_config config = {
        .disk = disk,
        .folder = FOLDER,
        .cluster_id = identity->storage_id,
        .node_id = identity->node_id,
        .hash_seed = identity->storage_id,
        .random_seed = random,
        .segment_size = SEGMENT_SIZE_DEFAULT,
        .retention_size = SEGMENT_SIZE_DEFAULT,
        .tail_size = MIB,
    };
    err = store_open(&config, &rescue->store, message, ERR_MESSAGE_SIZE);
    if (err != OK) return err;
    (void)snprintf(rescue->notice, sizeof rescue->notice, "%s", message);
    message[0] = 0;
    rescue->last_index = store_last_index(rescue->store);
    rescue->last_term = store_term_at(rescue->store, rescue->last_index);
    rescue->base_index = store_base(rescue->store).index;
    const uint64_t stamp_ms = store_last_stamp(rescue->store);
    const int64_t offset_ms = store_offset(rescue->store, UINT64_MAX);
    rescue->written_ms = stamp_ms > 0 ? moment_of(stamp_ms, offset_ms).wall_ms : 0;
    rescue->is_repeated = identity->is_unfinished;
    if (store_blank(rescue->store) || rescue->last_index == 0) {
        return err_say(ERR_NOT_FOUND, message,
                       "this node never held anything: there is nothing to recover");
    }
    err = look_at_members(rescue, &rescue->self, message);
    return err == OK ? look_at_votes(rescue, message) : err;
}

static enum err describe_write(enum err err, char *message)
{
    if (err == OK) return OK;
    return err_say(err, message, "the directory cannot be written: %s; run it again",
                   err_name(err));
}

enum err rescue_mark(struct rescue *rescue, uint64_t random, char *message)
{
    struct identity *identity = &rescue->identity;
    if (!identity->is_unfinished) {
        const uint64_t id = hash64_seeded("recovered", 9, random ^ identity->cluster_id) &
                            INT64_MAX;
        identity->cluster_id = id != 0 ? id : 1;
    }
    identity->is_unfinished = true;
    identity->is_begun = true;
    identity->is_outdated = false; /* There is nobody any more to whom it promised anything. */
    identity->members[0] = rescue->self;
    memcpy(identity->name, rescue->self.name, sizeof identity->name);
    identity->member_count = 1;
    return describe_write(identity_save(rescue->disk, identity), message);
}

/* A membership that is alone in its term marks a restore that resumes TTLs (node/engine/run/downtime.c). */
static enum err append_barrier(struct store *store)
{
    struct buf bytes = {0};
    record_encode(&(struct record){.index = store_last_index(store) + 1,
                                   .term = store_term(store),
                                   .stamp_ms = store_last_stamp(store),
                                   .type = RECORD_BARRIER},
                  &bytes);
    store_append(store, buf_slice(&bytes));
    buf_close(&bytes);
    return store_flush_wait(store);
}

enum err rescue_run(struct rescue *rescue, uint64_t random, char *message)
{
    struct identity *identity = &rescue->identity;
    enum err err = rescue_mark(rescue, random, message);
    if (err == OK) err = restore_members(rescue->store, identity->members, 1);
    if (err == OK) err = append_barrier(rescue->store);
    if (err == OK) {
        store_close(rescue->store);
        rescue->store = NULL;
        identity->is_unfinished = false;
        err = identity_save(rescue->disk, identity);
    }
    return describe_write(err, message);
}

void rescue_close(struct rescue *rescue)
{
    if (rescue->store != NULL) store_close(rescue->store);
    rescue->store = NULL;
}
