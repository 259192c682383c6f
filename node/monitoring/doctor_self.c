/* doctor_self.c - health checks of this node's disk, data, certificates and listeners. */
#include <inttypes.h>

#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/config/exposure.h"
#include "node/engine/databases.h"
#include "node/engine/eviction/eviction.h"
#include "node/engine/memory/memory.h"
#include "node/engine/shard.h"
#include "node/monitoring/doctor_inner.h"
#include "node/monitoring/shard_view.h"
#include "node/replication/peering.h"
#include "node/replication/rejoin.h"
#include "node/replication/repair/integrity.h"
#include "node/runtime/context.h"
#include "node/search/indexer.h"
#include "storage/keyring.h"
#include "storage/store_disk.h"

#define FREE_SEGMENTS 8u /* free space is low below this many segments */
#define FREE_SHARE 5u    /* free space is also low below the data size divided by this */
#define NO_SPACE_MS 120000u
#define USER_NAMES_SIZE 400u /* of the names in one finding */
#define SLOW_US 100000u
#define SLOW_CHECKS 5 /* slow checks needed among the last eight that saw a write */
#define SLOW_KEPT_MS 60000u
#define STALLS 3u
#define DAMAGE_KEPT_MS 86400000u
#define DROP_KEPT_MS 3600000u
#define INDEX_PERCENT 80u
#define INDEX_OPEN_PERCENT 75u
#define CERTIFICATE_CRITICAL_S 86400u

static void check_disk_space(struct core *core)
{
    static const char advice[] =
        "Free up space on the file system or enlarge it. Do not delete files in the data "
        "directory. `kvctl disk` shows reclaimable space. Lower `retention` (`CONFIG SET`), then "
        "run `kvctl compact`.";
    struct store *store = core->shard->store;
    char free_text[FINDING_SIZE_TEXT];
    char data_text[FINDING_SIZE_TEXT];
    uint64_t free_size = 0;
    const uint64_t data_size = shard_view_node_disk_size(core);
    (void)finding_size_text(data_size, data_text);
    if (store_nospace(store)) {
        doctor_observe(
            core, DOCTOR_DISK_FULL, FINDING_CRITICAL, NULL, 0, finding_advice_disk_full,
            "The disk is full; the data takes %s. %s", data_text,
            shard_ready(core->shard) && replica_nospace(core->shard->replica)
                ? "This member is the leader and rejects writes other than deletes with NOSPACE."
                : "This member may fall behind. If the disks of a quorum are full, writes are "
                  "rejected.");
        return;
    }
    /* Querying a hung disk for free space would block the main thread. */
    if (core->shard->stalled_ms > 0) return;
    if (core->disk->space(core->disk->context, &free_size) != OK) return;
    uint64_t low_size = FREE_SEGMENTS * core->config->segment_size;
    if (data_size / FREE_SHARE > low_size) low_size = data_size / FREE_SHARE;
    if (doctor_open_ms(core, DOCTOR_DISK_NEARLY_FULL, NULL) > 0) low_size += low_size / 4;
    const bool has_refused = core->shard->no_room_ms != 0 &&
                             core->now_ms < core->shard->no_room_ms + NO_SPACE_MS &&
                             replica_stats(core->shard->replica).install_refusal == ERR_NOSPACE;
    if (free_size >= low_size && !has_refused) return;
    doctor_observe(
        core, DOCTOR_DISK_NEARLY_FULL, FINDING_WARNING, NULL, 0, advice,
        "The disk has only %s free; the data takes %s.%s", finding_size_text(free_size, free_text),
        data_text,
        has_refused ? " The member needs a snapshot from the leader and has no space for it." : "");
}

static void sample_writes(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const struct latency *writes = store_write_latency(core->shard->store);
    /* The counters restart when the store is reopened. */
    if (writes->count > doctor->write_count && writes->sum_us >= doctor->write_us) {
        const uint64_t mean_us = (writes->sum_us - doctor->write_us) /
                                 (writes->count - doctor->write_count);
        doctor->slow_checks = (uint8_t)(doctor->slow_checks << 1 | (mean_us >= SLOW_US));
        if (mean_us >= SLOW_US) doctor->slow_us = mean_us;
        doctor->written_ms = core->now_ms;
    }
    if (core->now_ms >= doctor->written_ms + SLOW_KEPT_MS) doctor->slow_checks = 0;
    if (core->shard->stall_count != doctor->stall_count)
        doctor_record_time(&doctor->stalls, core->now_ms);
    doctor->stall_count = core->shard->stall_count;
    doctor->write_count = writes->count;
    doctor->write_us = writes->sum_us;
}

static void check_disk_latency(struct core *core)
{
    const struct doctor *doctor = core->doctor;
    const bool is_leader = replica_role(core->shard->replica) == REPLICA_LEADER;
    const char *advice =
        is_leader && peers_other_voters(core->peers) > 0
            ? "Transfer leadership: `kvctl leader transfer NAME`. Then check the disk "
              "and other processes that use it: `iostat -x 1`, `dmesg`."
            : "Check the disk and other processes that use it: `iostat -x 1`, `dmesg`.";
    sample_writes(core);
    if (core->shard->stalled_ms > 0) {
        doctor_observe(
            core, DOCTOR_DISK_HANGS, FINDING_CRITICAL, NULL, core->shard->stalled_ms,
            "Check the disk (`dmesg`), and whether a volume snapshot has frozen it.",
            "A disk write has been pending for %" PRIu64
            " s. Until it completes, the member neither leads nor votes. After %u s the process "
            "exits.",
            core->shard->stalled_ms / 1000, REPLICA_STALL_FATAL_MS / 1000);
    }
    const bool is_open = doctor_open_ms(core, DOCTOR_DISK_SLOW, NULL) > 0;
    const int slow_count = __builtin_popcount(doctor->slow_checks);
    const uint64_t stalls_ms = doctor_recurring_ms(&doctor->stalls, STALLS, is_open, core->now_ms);
    if (slow_count >= (is_open ? 2 : SLOW_CHECKS)) {
        doctor_observe(
            core, DOCTOR_DISK_SLOW, FINDING_WARNING, NULL, (uint64_t)slow_count * 1000, advice,
            "The disk is slow: a write with fsync takes %" PRIu64 " ms. %s", doctor->slow_us / 1000,
            is_leader ? "This member is the leader, so every client write waits that long."
                      : "Clients are affected if this member becomes the leader or another "
                        "member fails.");
    } else if (stalls_ms > 0) {
        doctor_observe(core, DOCTOR_DISK_SLOW, FINDING_WARNING, NULL, stalls_ms, advice,
                       "The disk repeatedly stalls for more than a second.");
    }
}

static void check_corruption(struct core *core)
{
    const struct quarantine *quarantine = &core->integrity->loss.quarantine;
    const struct damage *damage = store_damage(core->shard->store);
    if (loss_quarantined(core->shard)) {
        const uint64_t since_ms = quarantine->since_ms;
        doctor_observe(core, DOCTOR_QUARANTINED, FINDING_WARNING, NULL,
                       core->wall_ms > since_ms ? core->wall_ms - since_ms : 0,
                       rejoin_is_cause(&quarantine->fault)
                           ? "Stop the copy, and keep the other members running; the quarantine "
                             "ends automatically."
                           : "Keep the other members running, with free disk space; the quarantine "
                             "ends automatically. Then check the disk (`dmesg`, `smartctl`).",
                       "The member has lost data (%s: %s) and is resyncing from the others; it has "
                       "reached index %" PRIu64 ". It does not vote until it has caught up.",
                       quarantine->fault.file, quarantine->fault.what,
                       store_applied_index(core->shard->store));
    } else if (damage->count > 0) {
        const bool is_lost = peers_others(core->peers) == 0;
        doctor_observe(
            core, DOCTOR_DAMAGED, is_lost ? FINDING_CRITICAL : FINDING_WARNING, NULL, 0,
            is_lost ? finding_advice_lost
                    : "The member repairs them from the other members; `kvctl compact` "
                      "speeds this up. Check the disk (`dmesg`, `smartctl`).",
            "Data files are corrupt or unreadable (ranges: %u, the first in file %08u).%s",
            damage->count, damage->spots[0].file,
            is_lost ? " No other member has a copy, so the values in these ranges are lost." : "");
    }
}

/* Most corruption is repaired between two checks, but it still indicates a failing disk. */
static void check_past_corruption(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const struct damage *damage = store_damage(core->shard->store);
    const bool is_damaged = damage->count > 0 ||
                            (loss_quarantined(core->shard) &&
                             !rejoin_is_cause(&core->integrity->loss.quarantine.fault));
    /* The counters restart when the store is reopened. */
    if (is_damaged || damage->found_count > doctor->damage_count) doctor->damaged_ms = core->now_ms;
    doctor->damage_count = damage->found_count;
    if (is_damaged || doctor->damaged_ms == 0) return;
    if (core->now_ms - doctor->damaged_ms >= DAMAGE_KEPT_MS) return;
    doctor_observe(
        core, DOCTOR_WAS_DAMAGED, FINDING_NOTE, NULL, 0,
        "The member's log names the files. Check the disk (`dmesg`, "
        "`smartctl`), and replace it if corruption recurs.",
        "The member found corruption in its files within the last day; none remains. A disk "
        "that has corrupted data once may do so again.");
}

static void report_repair(struct core *core)
{
    const struct repair_records *repair = &core->integrity->records;
    doctor_observe(
        core, DOCTOR_REPAIRING, FINDING_CRITICAL, NULL, core->now_ms - repair->since_ms,
        "Start the members that are down: one of them may have the missing "
        "records. Then check this member's disk.",
        "The Raft log is corrupt (%s: %s), and the member is fetching the records from the "
        "others. Until then it does not serve clients or vote.",
        repair->fault.file, repair->fault.what);
}

static void check_memory_limit(struct core *core, uint64_t percent)
{
    const struct memory *memory = &core->shard->memory;
    const uint64_t size = memory_index_size(core->shard);
    const bool is_full = memory_is_full(core->shard);
    char index[FINDING_SIZE_TEXT];
    if (size < memory->index_size_max / 100 * percent) return;
    doctor_observe(
        core, is_full ? DOCTOR_INDEX_FULL : DOCTOR_INDEX_NEARLY_FULL,
        is_full ? FINDING_CRITICAL : FINDING_WARNING, "", 0,
        "Delete keys, or give the members more memory: raise the limit of their containers, and "
        "the "
        "option memory-limit if it is set. Or add nodes and run `kvctl grow` before it is full.",
        "%s %" PRIu64
        " %% of the %s that the memory limit of %s allows. %s that add data are rejected with OOM.",
        memory->estimate_search != NULL ? "The key index and the search indexes (see FT.INFO) use"
                                        : "The key index uses",
        is_full ? 100 : size * 100 / memory->index_size_max,
        finding_size_text(memory->index_size_max, index),
        memory->least_id == core->identity->node_id ? core->identity->name
                                                    : peers_name(core->peers, memory->least_id),
        is_full ? "Writes" : "At 100 %, writes");
}

/* Reported for the cluster: only the leader's limit rejects writes, and all members hold the same keys. */
static void check_index(struct core *core)
{
    const uint64_t max = core->config->max_index_memory;
    const char *advice =
        "Delete keys, or raise the limit on each member if its host has enough memory: "
        "run `CONFIG SET max-index-memory SIZE` and update its configuration.";
    char text[FINDING_SIZE_TEXT];
    if (replica_role(core->shard->replica) != REPLICA_LEADER) return;
    const uint64_t percent = doctor_open_ms(core, DOCTOR_INDEX_NEARLY_FULL, "") > 0
                                 ? INDEX_OPEN_PERCENT
                                 : INDEX_PERCENT;
    if (eviction_frees_index(&core->shard->eviction) &&
        eviction_unevictable_size(core->shard) < memory_index_limit(core->shard) / 100 * percent)
        return;
    if (memory_index_limit(core->shard) != max || memory_is_full(core->shard)) {
        check_memory_limit(core, percent);
        return;
    }
    (void)finding_size_text(max, text);
    if (shard_keys_full(core->shard)) {
        doctor_observe(
            core, DOCTOR_INDEX_FULL, FINDING_CRITICAL, "", 0, advice,
            "The key index has reached max-index-memory (%s). Writes that may add keys are "
            "rejected with OOM.",
            text);
        return;
    }
    if (!store_keys_full(core->shard->store, max - max / 100 * (100 - percent))) return;
    doctor_observe(
        core, DOCTOR_INDEX_NEARLY_FULL, FINDING_WARNING, "", 0, advice,
        "The key index uses more than %" PRIu64
        " %% of max-index-memory (%s). At the limit, writes that may add keys are rejected.",
        percent, text);
}

static void check_index_drop(struct core *core)
{
    const struct eviction_drop *drop = &core->shard->eviction.drop;
    const uint64_t limit = memory_index_limit(core->shard);
    const uint64_t age_ms = core->now_ms - drop->began_ms;
    char sizes[2][FINDING_SIZE_TEXT];
    if (drop->key_count == 0 || limit >= drop->index_size || age_ms >= DROP_KEPT_MS) return;
    doctor_observe(
        core, DOCTOR_INDEX_LIMIT_DROPPED, FINDING_WARNING, "", age_ms,
        "Unless that was intended, raise that member's memory-limit, max-index-memory or "
        "container limit. Evicted keys can be imported from a backup.",
        "%" PRIu64
        " keys were evicted so far, because the key index took %s and %s now allows only %s.",
        drop->key_count, finding_size_text(drop->index_size, sizes[0]),
        peers_name(core->peers, drop->node_id), finding_size_text(limit, sizes[1]));
}

static void check_search(struct core *core)
{
    const struct indexer_index *index = indexer_find_stalled(core);
    if (index == NULL) return;
    const struct slice name = schema_key_name(index->key);
    const bool is_full = index->stall == INDEXER_NO_MEMORY;
    doctor_observe(
        core, DOCTOR_SEARCH_STALLED,
        replica_role(core->shard->replica) == REPLICA_LEADER ? FINDING_CRITICAL : FINDING_WARNING,
        NULL, 0,
        is_full ? "Delete keys, drop an index with `FT.DROPINDEX`, or give the members more memory."
                : "Wait until the file is repaired, and check this member's disk.",
        "The search index '%.*s' of database %u %s. Its searches fail while this member leads.",
        ARGUMENTS_SHOW(name), schema_key_database(index->key),
        is_full ? "does not fit in memory" : "cannot read a value");
}

static void check_budgets(struct core *core)
{
    const struct shard *shard = core->shard;
    for (uint32_t name = 0; name < SPACE_DATABASES && shard->was_ready; name++) {
        if (!eviction_is_full(&shard->eviction, databases_stored(shard, name))) continue;
        doctor_observe(core, DOCTOR_BUDGET_FULL, FINDING_CRITICAL, "", 0,
                       "See `kvctl database list`. Delete keys, raise the budget or maxmemory, or "
                       "set an eviction policy.",
                       "Database %u has reached its budget or maxmemory, and has no key to evict. "
                       "Writes that add data are rejected with OOM.",
                       name);
        return;
    }
}

static void check_refusal(struct core *core)
{
    char text[400];
    char advice[FINDING_TEXT_SIZE];
    (void)peering_refusal(core, text, sizeof text);
    if (text[0] == 0) return;
    doctor_observe(core, DOCTOR_REFUSED, FINDING_CRITICAL, NULL, 0,
                   finding_refusal_advice(core->identity->name, text, advice), "The member is %s.",
                   text);
}

static void check_tls(struct core *core)
{
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) {
        const bool is_imminent = core->tls.sides[i].end_s <
                                 core->wall_ms / 1000 + CERTIFICATE_CRITICAL_S;
        if (core->tls.sides[i].ending[0] != 0) {
            doctor_observe(core, DOCTOR_CERTIFICATE,
                           is_imminent ? FINDING_CRITICAL : FINDING_WARNING, NULL, 0,
                           "Replace the files with renewed ones. The node reloads them "
                           "without a restart (docs/operating/security.md).",
                           "%s. After expiry, %s cannot connect.", core->tls.sides[i].ending,
                           i == CORE_SIDE_PEERS ? "members" : "clients");
        }
        if (core->tls.sides[i].stale[0] != 0) {
            doctor_observe(core, DOCTOR_TLS_FILES, FINDING_WARNING, NULL, 0,
                           "Fix the files before you restart this node: it cannot start with them.",
                           "The TLS files cannot be used: %s.", core->tls.sides[i].stale);
        }
    }
}

static void check_encryption(struct core *core)
{
    const struct keyring *keyring = core->disk->keyring;
    char id[MASTER_KEY_ID_SIZE];
    const enum keyring_problem problem = keyring != NULL ? keyring->problem : KEYRING_NO_PROBLEM;
    if (problem == KEYRING_NO_PROBLEM) return;

    const char *what = "cannot be read or applied";
    const char *advice =
        "Read the event key_update_failed in its log, and fix the cause before you restart it.";
    if (problem == KEYRING_KEY_MISSING) {
        what = "no longer lists the current key";
        advice = "Do not restart the node. Add that key to the file: as the first line to keep it, "
                 "or as the second to rotate. If it is lost, save a backup now: see "
                 "docs/operating/encryption.md.";
    } else if (problem == KEYRING_KEY_WEAK) {
        what = "begins with a key that is not random";
        advice = "Replace that line with the output of `openssl rand -hex 32`, or delete it.";
    }
    doctor_observe(core, DOCTOR_KEY_UPDATE, FINDING_WARNING, NULL, 0, advice,
                   "The encryption key file %s. The node needs the key %s to start.", what,
                   master_key_id_text(keyring->master_id, id));
}

static void check_keys(struct core *core)
{
    const struct keyring *keyring = core->disk->keyring;
    if (keyring == NULL) return;

    const enum keyring_exposure exposure = keyring->exposure;
    if (exposure != KEYRING_NOT_EXPOSED)
        doctor_observe(
            core, DOCTOR_KEY_EXPOSED, FINDING_NOTE, NULL, 0,
            "Keep it on another device, with mode 600. If it may have leaked, rotate the key.",
            "The encryption key file %s.", keyring_exposure_text(exposure));
    if (keyring_count(keyring) > 1)
        doctor_observe(core, DOCTOR_RETIRED_KEY, FINDING_NOTE, NULL, 0,
                       "The node re-encrypts them. If encryption_retired_bytes does not fall, see "
                       "docs/operating/encryption.md.",
                       "Some files still have a data key from before the last rotation.");
}

static void check_listeners(struct core *core)
{
    static const char label[] = "insecure: ";
    const struct config *config = core->config;
    const char *advice = "See docs/operating/security.md to enable TLS and authentication.";
    char text[ERR_MESSAGE_SIZE];
    if (login_warning(core, text))
        doctor_observe(core, DOCTOR_INSECURE, FINDING_WARNING, NULL, 0, advice, "%s.", text);
    if (exposure_warning(config, users_are_open(core->users), text)) {
        const size_t skipped = strncmp(text, label, sizeof label - 1) == 0 ? sizeof label - 1 : 0;
        const bool is_intended = config->insecure && !config->is_excepted;
        doctor_observe(core, DOCTOR_INSECURE, is_intended ? FINDING_NOTE : FINDING_WARNING, NULL, 0,
                       advice, "The node is not protected: %s.", text + skipped);
    }
    if (config->allow_plain_peers && config->peer_cert_file[0] != 0) {
        doctor_observe(core, DOCTOR_INSECURE, FINDING_NOTE, NULL, 0,
                       "Turn allow-plain-peers off once all members use TLS.",
                       "The node has a certificate but still accepts members without TLS.");
    }
    if (config->allow_plain_clients && config->tls_cert_file[0] != 0) {
        doctor_observe(core, DOCTOR_INSECURE, FINDING_NOTE, NULL, 0,
                       "Turn allow-plain-clients off once all clients use TLS.",
                       "The node has a certificate but still accepts clients without TLS.");
    }
}

/* Whoever knows Redis takes aclfile for the complete list of users. */
static void check_users(struct core *core)
{
    const struct users *users = core->users;
    struct buf names = {0};
    uint32_t count = 0;
    if (core->config->acl_file[0] == 0 || users->is_partial || users->is_single) return;
    for (uint32_t i = 0; i < users->logged.count; i++) {
        const struct user *user = users->logged.list[i];
        if (users_find(users, slice_text(user->name)) != user) continue;
        if (names.size < USER_NAMES_SIZE)
            buf_printf(&names, "%s%.64s", count > 0 ? ", " : "", user->name);
        count++;
    }
    if (count == 0) return;
    doctor_observe(
        core, DOCTOR_UNLISTED_USERS, FINDING_NOTE, NULL, 0,
        "ACL LOAD does not remove them. Use ACL DELUSER for those that should not exist.",
        "aclfile lacks %u of the replicated users: %.*s%s", count, (int)names.size,
        (const char *)names.data, names.size < USER_NAMES_SIZE ? "." : " ...");
    buf_close(&names);
}

void doctor_check_self(struct core *core)
{
    check_refusal(core);
    check_tls(core);
    check_encryption(core);
    check_keys(core);
    if (repair_records_active(core->shard)) {
        core->doctor->damaged_ms = core->now_ms;
        report_repair(core);
        return;
    }
    check_disk_space(core);
    check_disk_latency(core);
    check_corruption(core);
    check_past_corruption(core);
    check_index(core);
    check_index_drop(core);
    check_search(core);
    check_budgets(core);
    check_listeners(core);
    check_users(core);
}
