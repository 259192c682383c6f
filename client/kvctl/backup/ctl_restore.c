/* kvctl backup verify and restore: work on files alone. */
#include "client/kvctl/ctl.h"

#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/backup/archive_verify.h"
#include "client/kvctl/backup/dataset.h"
#include "client/kvctl/backup/object_store.h"
#include "client/kvctl/backup/replay.h"
#include "client/kvctl/backup/restore_node.h"
#include "client/kvctl/ctl_encryption.h"
#include "client/kvctl/timestamp.h"
#include "node/metadata/bootstrap/encryption.h"
#include "storage/base/mem.h"
#include "storage/intent.h"

static enum ctl_exit source_failed(const struct ctl *ctl, enum err err, const char *message)
{
    if (err == ERR_INVALID) return ctl_complain(ctl, CTL_USAGE, "usage", "%s", message);
    const char *code = err == ERR_CORRUPT ? "damaged" : "file";
    return ctl_complain(ctl, CTL_REFUSED, err == ERR_NEWER ? "newer" : code, "%s", message);
}

/* ---- verify ---------------------------------------------------------------------------------- */

static void tell(const struct ctl *ctl, const char *path, const struct source_set *set,
                 const struct backup_facts *facts)
{
    const struct backup *backup = &set->input->backup;
    char size[CTL_SIZE_TEXT];
    char made[TIMESTAMP_SIZE];
    char id[20];
    (void)timestamp_format(backup->header.made_ms, made);
    if (!ctl->json && set->is_sharded) {
        (void)printf(
            "%s: sound; cluster %016" PRIx64 ", made %s, %u shard%s, %" PRIu64 " key%s, %s\n", path,
            backup->header.cluster_id, made, set->cut.count, set->cut.count == 1 ? "" : "s",
            facts->keys, facts->keys == 1 ? "" : "s", ctl_size_text(backup->size, size));
        return;
    }
    if (!ctl->json) {
        (void)printf("%s: sound; cluster %016" PRIx64 ", made %s, up to index %" PRIu64
                     " (revision %" PRIu64 "), %" PRIu64 " key%s, %u file%s, %s\n",
                     path, backup->header.cluster_id, made, facts->index, facts->revision,
                     facts->keys, facts->keys == 1 ? "" : "s", facts->files,
                     facts->files == 1 ? "" : "s", ctl_size_text(backup->size, size));
        return;
    }
    ctl_json_begin();
    ctl_json_text("file", path);
    (void)snprintf(id, sizeof id, "%016" PRIx64, backup->header.cluster_id);
    ctl_json_text("cluster", id);
    (void)snprintf(id, sizeof id, "%016" PRIx64, backup->header.backup_id);
    ctl_json_text("backup", id);
    ctl_json_uint("made_ms", backup->header.made_ms);
    ctl_json_uint("index", facts->index);
    ctl_json_uint("revision", facts->revision);
    ctl_json_uint("stamp_ms", facts->stamp_ms);
    ctl_json_uint("keys", facts->keys);
    ctl_json_uint("files", facts->files);
    ctl_json_uint("bytes", backup->size);
    if (set->is_sharded) ctl_json_uint("shards", set->cut.count);
    ctl_json_end_line();
}

struct census {
    struct slot_owners *owners;
    struct keydir *decisions;
    uint64_t key_counts[SHARDS_MAX];
    struct buf undecided[SHARDS_MAX]; /* The ids of the intents that were counted as aborted. */
};

/* During a migration, a shard also has keys that it does not own. */
static enum err count_owned_keys(struct census *census, struct store *store, uint8_t shard,
                                 char *message)
{
    struct dataset dataset;
    uint64_t count = 0;
    dataset_list_decisions(store, census->decisions);
    dataset_init(&dataset, store, 0);
    dataset_resolve(&dataset, census->decisions);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        struct dataset_cursor cursor = dataset_keys(&dataset, store_databases(store)[database],
                                                    slice_text(""));
        for (struct dataset_item item; dataset_next(&cursor, &item);)
            count += slot_owners_find(census->owners, database, item.key) == shard;
        struct intent_walk walk = intent_walk(store, database, ELEMENT_INTENT);
        for (struct intent_id id; intent_next_id(&walk, &id);) {
            if (keydir_find(census->decisions, walk.name) == NULL)
                buf_append(&census->undecided[shard], &id, sizeof id);
        }
    }
    census->key_counts[shard] = count;
    const char *error = dataset.error;
    dataset_close(&dataset);
    return error == NULL ? OK : err_say(ERR_CORRUPT, message, "shard %u: %s", shard, error);
}

static enum err verify_shard(struct source_set *set, uint32_t at, struct census *census,
                             char *message)
{
    const uint8_t id = set->cut.shards[at].id;
    struct replay *replay = NULL;
    source_set_release(set, at);
    enum err err = source_set_acquire(set, at, message);
    if (err == OK)
        err = replay_open(set->ctl, set->sources[at], source_set_point(set, at), &replay, message);
    if (err == OK && (census->owners->added >> id & 1) == 0)
        err = slot_owners_add(census->owners, id, replay_store(replay), message);
    if (err == OK) err = count_owned_keys(census, replay_store(replay), id, message);
    replay_close(replay);
    return err;
}

/* True if a later shard has the decision for an intent of @shard. */
static bool is_miscounted(const struct census *census, uint8_t shard)
{
    const struct buf *ids = &census->undecided[shard];
    for (uint64_t at = 0; at < ids->size; at += INTENT_ID_SIZE) {
        if (keydir_find(census->decisions, slice_of(ids->data + at, INTENT_ID_SIZE)) != NULL)
            return true;
    }
    return false;
}

/* Restores one shard at a time into a temporary store. */
static enum err verify_shards(struct source_set *set, struct backup_facts *facts, char *message)
{
    struct census census = {.owners = slot_owners_create(), .decisions = keydir_create(0)};
    enum err err = OK;
    *facts = (struct backup_facts){.index = set->cut.shards[0].index,
                                   .revision = source_set_point(set, 0).revision,
                                   .stamp_ms = facts->stamp_ms};
    for (uint32_t at = 0; at < set->cut.count && err == OK; at++)
        err = verify_shard(set, at, &census, message);
    for (uint32_t at = 0; at < set->cut.count && err == OK; at++) {
        const uint8_t id = set->cut.shards[at].id;
        facts->files += set->sources[at]->manifest.file_count;
        if (is_miscounted(&census, id)) err = verify_shard(set, at, &census, message);
        facts->keys += census.key_counts[id];
    }
    if (err == OK && slot_owners_check(census.owners, UINT32_MAX, message) != OK) err = ERR_CORRUPT;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) buf_close(&census.undecided[id]);
    keydir_destroy(census.decisions);
    mem_free(census.owners);
    return err;
}

enum ctl_exit ctl_backup_verify(struct ctl *ctl, const struct ctl_args *args)
{
    const char *path = args->words[0].data;
    const char *wrong = NULL;
    char message[ERR_MESSAGE_SIZE];
    struct source_options options;
    struct source_set *set = NULL;
    struct backup_facts facts;
    uint64_t file = 0;
    uint64_t offset = 0;
    if (object_store_is_url(path)) return archive_verify(ctl, args);
    const enum ctl_exit exit = source_parse_options(ctl, args, path, &options);
    if (exit != CTL_DONE) return exit;
    enum err err = source_set_open(ctl, &options, &set, message);
    if (err != OK) return source_failed(ctl, err, message);
    err = backup_verify(&set->input->backup, &facts, &wrong, &file, &offset);
    if (err != OK) err = backup_input_corrupt(set->input, err, file, offset, wrong, message);
    if (err == OK && set->is_sharded) err = verify_shards(set, &facts, message);
    if (err == OK) tell(ctl, path, set, &facts);
    source_set_close(set);
    return err == OK ? CTL_DONE : source_failed(ctl, err, message);
}

/* ---- restore --------------------------------------------------------------------------------- */

static enum ctl_exit read_config(const struct ctl *ctl, const struct ctl_args *args,
                                 struct config *config)
{
    static const struct {
        enum ctl_option option;
        const char *name;
    } taken[] = {{CTL_DATA, "data"},
                 {CTL_NAME, "name"},
                 {CTL_CLUSTER, "cluster"},
                 {CTL_TOKEN, "cluster-token"},
                 {CTL_PEER, "peer"}};
    char message[CONFIG_MESSAGE_SIZE];
    if (args->options[CTL_DATA].data == NULL || args->options[CTL_NAME].data == NULL) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "backup restore needs --data and --name");
    }
    config_defaults(config, "");
    enum err err = OK;
    for (size_t i = 0; i < sizeof taken / sizeof taken[0] && err == OK; i++) {
        const char *value = args->options[taken[i].option].data;
        if (value != NULL) err = config_set(config, taken[i].name, value, message);
    }
    if (err == OK) err = config_finish(config, message);
    return err == OK ? CTL_DONE : ctl_complain(ctl, CTL_USAGE, "usage", "%s", message);
}

/* Prints the option that selects the same point, even if the archive grows. */
static void print_point(const struct restore_node *target, const struct source_set *set)
{
    const uint64_t wall_ms = set->is_consistent ? set->cut.wall_ms : set->options.point.wall_ms;
    char time[TIMESTAMP_SIZE];
    if (target->shards == 0) {
        (void)printf("--rev %" PRIu64, target->revision);
    } else if (wall_ms != 0) {
        (void)printf("--at %s", timestamp_format(wall_ms, time));
    } else {
        (void)printf("--rev 0:%" PRIu64, target->revision);
        for (uint32_t at = 1; at < set->cut.count; at++)
            (void)printf(",%u:%" PRIu64, set->cut.shards[at].id,
                         source_set_point(set, at).revision);
    }
}

static void print_shards(const struct restore_node *target, const struct source_set *set)
{
    (void)printf("shards: %d, %s; on this node:", __builtin_popcountll(target->shards),
                 set->is_consistent ? "at a consistent cut" : "each at its own point");
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if ((target->local_shards >> id & 1) != 0) (void)printf(" %u", id);
    }
    (void)putchar('\n');
}

static void print_text(const struct restore_node *target, const struct source_set *set)
{
    const struct identity *identity = target->identity;
    const char *data = target->config->data;
    char time[TIMESTAMP_SIZE];
    (void)printf("%s: %s of the new cluster %016" PRIx64
                 ", %u member%s; revisions continue after %" PRIu64 "\n"
                 "start it with: kvnode --name %s --data %s",
                 data, identity->name, identity->cluster_id, identity->member_count,
                 identity->member_count == 1 ? "" : "s", target->revision, identity->name, data);
    if (target->files->disk.keyring != NULL) (void)fputs(" --encryption-key-file FILE", stdout);
    for (uint32_t i = 0; i < identity->member_count; i++) {
        const struct identity_member *member = &identity->members[i];
        if (member->id == identity->node_id) (void)printf(" --peer %s ...\n", member->address);
    }
    if (target->shards != 0) print_shards(target, set);
    if (target->wall_ms != 0 && (target->shards == 0 || set->is_consistent))
        (void)printf("last restored log entry: %s\n", timestamp_format(target->wall_ms, time));
    if (identity->member_count > 1) {
        (void)fputs("restore the other members with: ", stdout);
        print_point(target, set);
        (void)puts(target->resumes_ttls ? " --resume-ttls" : "");
    }
    (void)puts(target->resumes_ttls
                   ? "TTLs resume from that time: keys that have expired since come back"
                   : "the time since then counts against TTLs, unless you pass --resume-ttls");
}

static void print_json(const struct restore_node *target, uint64_t saved_ms)
{
    const struct identity *identity = target->identity;
    char id[20];
    ctl_json_begin();
    ctl_json_text("data", target->config->data);
    (void)snprintf(id, sizeof id, "%016" PRIx64, identity->cluster_id);
    ctl_json_text("cluster", id);
    ctl_json_text("name", identity->name);
    (void)snprintf(id, sizeof id, "%016" PRIx64, identity->node_id);
    ctl_json_text("id", id);
    ctl_json_uint("members", identity->member_count);
    ctl_json_uint("index", revision_index(target->revision));
    ctl_json_uint("revision", target->revision);
    ctl_json_uint("time_ms", target->wall_ms);
    (void)snprintf(id, sizeof id, "%016" PRIx64, target->state_hash);
    ctl_json_text("state_hash", id);
    if (target->shards != 0)
        ctl_json_uint("shards", (uint64_t)__builtin_popcountll(target->shards));
    ctl_json_bool("resume_ttls", target->resumes_ttls);
    ctl_json_uint("ttls_resume_from_ms", saved_ms != 0 ? saved_ms : target->wall_ms);
    ctl_json_end_line();
}

static enum ctl_exit run_restore(struct ctl *ctl, struct source_set *set,
                                 struct restore_node *target, const struct master_keys *masters)
{
    const char *data = target->config->data;
    char message[ERR_MESSAGE_SIZE] = "";
    bool is_restoring = false;
    bool is_empty = false;
    enum err err = ctl_files_open(target->files, data, &is_restoring, &is_empty, message);
    if (err != OK) return ctl_complain(ctl, CTL_REFUSED, err_name(err), "%s", message);
    if (!is_empty && !is_restoring) {
        return ctl_complain(ctl, CTL_REFUSED, "exists",
                            "%s is not empty: nothing was changed, choose another directory", data);
    }
    err = encryption_open(&target->files->disk, &target->files->keyring, masters, message);
    if (err == OK) err = restore_node_run(target, set, message);
    if (err != OK) {
        return ctl_complain(ctl, err == ERR_INVALID ? CTL_USAGE : CTL_REFUSED, err_name(err), "%s",
                            message);
    }
    if (ctl->json) {
        print_json(target, set->sources[0]->saved_ms);
    } else {
        print_text(target, set);
    }
    return CTL_DONE;
}

enum ctl_exit ctl_backup_restore(struct ctl *ctl, const struct ctl_args *args)
{
    static struct config config; /* too big for the stack, as the next one */
    static struct identity identity;
    char message[ERR_MESSAGE_SIZE] = "";
    char directory[sizeof config.data];
    struct source_options options;
    struct source_set *set = NULL;
    struct master_keys masters;
    struct ctl_files files;
    struct restore_node target = {.files = &files,
                                  .config = &config,
                                  .resumes_ttls = args->options[CTL_RESUME_TTLS].data != NULL,
                                  .identity = &identity};
    enum ctl_exit exit = source_parse_options(ctl, args, args->words[0].data, &options);
    if (exit == CTL_DONE) exit = read_config(ctl, args, &config);
    if (exit == CTL_DONE) exit = ctl_encryption_read_keys(ctl, args, &masters);
    if (exit != CTL_DONE) return exit;
    memcpy(directory, config.data, sizeof directory);
    options.spool_directory = access(directory, F_OK) == 0 ? directory : dirname(directory);
    const enum err err = source_set_open(ctl, &options, &set, message);
    ctl_encryption_prepare_warning(ctl, args,
                                   "the directory is not encrypted, and holds plaintext: restore "
                                   "with --encryption-key-file to encrypt it");
    if (err == OK && options.identity != NULL && masters.count == 0) ctl_encryption_warn(ctl);
    if (err == OK) exit = run_restore(ctl, set, &target, &masters);
    master_key_wipe(&masters);
    if (err != OK) return source_failed(ctl, err, message);
    ctl_files_close(&files);
    source_set_close(set);
    return exit;
}
