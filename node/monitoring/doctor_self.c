/* doctor_self.c - a node looks at its disk, its data, its certificates and its listeners. */
#include <inttypes.h>
#include <stdio.h>

#include "node/core_inner.h"
#include "node/monitoring/doctor_inner.h"
#include "node/setup/exposure.h"
#include "storage/store_disk.h"

#define FREE_SEGMENTS 8u /* less free space than so many is little, */
#define FREE_SHARE 5u    /* and so is less than this part of the data */
#define NO_ROOM_MS 120000u
#define SLOW_US 100000u
#define SLOW_LOOKS 5 /* of the last eight that saw a write */
#define SLOW_KEPT_MS 60000u
#define STALLS 3u
#define DAMAGE_KEPT_MS 86400000u
#define INDEX_PERCENT 90u
#define INDEX_HELD_PERCENT 85u
#define CERTIFICATE_CRITICAL_S 86400u

static void look_at_space(struct core *core)
{
    static const char advice[] =
        "Free space on its file system, or make that larger. Remove no file of the data directory. "
        "`kvctl disk` shows garbage. Lower `retention` (`CONFIG SET`), then run `kvctl compact`.";
    struct store *store = core->shard.store;
    char free_text[FINDING_SIZE_TEXT];
    char data_text[FINDING_SIZE_TEXT];
    uint64_t free_size = 0;
    const uint64_t data_size = store_stats(store).disk_size;
    (void)finding_size_text(data_size, data_text);
    if (store_nospace(store)) {
        doctor_see(core,
                   (struct doctor_sight){DOCTOR_DISK_FULL, FINDING_CRITICAL,
                                         .advice = finding_advice_disk_full},
                   "Its disk has no space left; its data takes %s. %s", data_text,
                   shard_ready(&core->shard) && replica_nospace(core->shard.replica)
                       ? "It leads, and refuses writes other than deletes with NOSPACE."
                       : "It falls behind. When that is so for a majority, writes are refused.");
        return;
    }
    /* A disk that hangs would keep the whole node waiting for the answer. */
    if (core->shard.stalled_ms > 0) return;
    if (core->disk->space(core->disk->context, &free_size) != OK) return;
    uint64_t little = FREE_SEGMENTS * core->config->segment_size;
    if (data_size / FREE_SHARE > little) little = data_size / FREE_SHARE;
    if (doctor_held_ms(core, DOCTOR_DISK_NEARLY_FULL, NULL) > 0) little += little / 4;
    const bool has_refused = core->shard.no_room_ms != 0 &&
                             core->now_ms < core->shard.no_room_ms + NO_ROOM_MS &&
                             replica_stats(core->shard.replica).install_refusal == ERR_NOSPACE;
    if (free_size >= little && !has_refused) return;
    doctor_see(core,
               (struct doctor_sight){DOCTOR_DISK_NEARLY_FULL, FINDING_WARNING, .advice = advice},
               "Its disk has only %s free; its data takes %s.%s",
               finding_size_text(free_size, free_text), data_text,
               has_refused ? " It needs the leader's whole state, and has no room for that." : "");
}

static void note_writes(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const struct latency *writes = store_write_latency(core->shard.store);
    /* A store that is opened again counts anew. */
    if (writes->count > doctor->write_count && writes->sum_us >= doctor->write_us) {
        const uint64_t mean_us = (writes->sum_us - doctor->write_us) /
                                 (writes->count - doctor->write_count);
        doctor->slow_looks = (uint8_t)(doctor->slow_looks << 1 | (mean_us >= SLOW_US));
        if (mean_us >= SLOW_US) doctor->slow_us = mean_us;
        doctor->written_ms = core->now_ms;
    }
    if (core->now_ms >= doctor->written_ms + SLOW_KEPT_MS) doctor->slow_looks = 0;
    if (core->shard.stall_count != doctor->stall_count)
        doctor_note_time(&doctor->stalls, core->now_ms);
    doctor->stall_count = core->shard.stall_count;
    doctor->write_count = writes->count;
    doctor->write_us = writes->sum_us;
}

static void look_at_speed(struct core *core)
{
    const struct doctor *doctor = core->doctor;
    const bool leads = replica_role(core->shard.replica) == REPLICA_LEADER;
    struct doctor_sight sight = {
        DOCTOR_DISK_SLOW, FINDING_WARNING,
        .advice = leads && peers_other_voters(&core->peers) > 0
                      ? "Let another member lead: `kvctl leader transfer NAME`. Then look at the "
                        "disk and at what else uses it: `iostat -x 1`, `dmesg`."
                      : "Look at the disk and at what else uses it: `iostat -x 1`, `dmesg`."};
    note_writes(core);
    if (core->shard.stalled_ms > 0) {
        doctor_see(core,
                   (struct doctor_sight){DOCTOR_DISK_HANGS, FINDING_CRITICAL,
                                         .age_ms = core->shard.stalled_ms,
                                         .advice = "Look at the disk (`dmesg`), and for a snapshot "
                                                   "that freezes its volume."},
                   "Its disk has been at one write for %" PRIu64 " s. Meanwhile it neither leads "
                   "nor votes, and after %u s it ends.",
                   core->shard.stalled_ms / 1000, REPLICA_STALL_FATAL_MS / 1000);
    }
    const bool is_held = doctor_held_ms(core, DOCTOR_DISK_SLOW, NULL) > 0;
    const int slow_count = __builtin_popcount(doctor->slow_looks);
    const uint64_t stalls_ms = doctor_repeats_ms(&doctor->stalls, STALLS, is_held, core->now_ms);
    if (slow_count >= (is_held ? 2 : SLOW_LOOKS)) {
        sight.age_ms = (uint64_t)slow_count * 1000;
        doctor_see(core, sight, "Its disk is slow: a write with its sync takes %" PRIu64 " ms. %s",
                   doctor->slow_us / 1000,
                   leads ? "It leads, so each write of a client waits that long."
                         : "Clients feel that when it leads, or when another member fails.");
    } else if (stalls_ms > 0) {
        sight.age_ms = stalls_ms;
        doctor_see(core, sight, "Its disk stands still for more than a second again and again.");
    }
}

static void look_at_damage(struct core *core)
{
    const struct quarantine *quarantine = &core->integrity.loss.quarantine;
    const struct damage *damage = store_damage(core->shard.store);
    if (loss_quarantined(&core->shard)) {
        const uint64_t since_ms = quarantine->since_ms;
        doctor_see(core,
                   (struct doctor_sight){
                       DOCTOR_QUARANTINED, FINDING_WARNING,
                       .age_ms = core->wall_ms > since_ms ? core->wall_ms - since_ms : 0,
                       .advice = "Keep the other members running: it ends by itself. Then look at "
                                 "its disk (`dmesg`, `smartctl`)."},
                   "It has lost data (%s: %s) and takes its state from the others; it has come to "
                   "index %" PRIu64 ". Meanwhile it does not vote.",
                   quarantine->fault.file, quarantine->fault.what,
                   store_applied_index(core->shard.store));
    } else if (damage->count > 0 && peers_others(&core->peers) == 0) {
        doctor_see(
            core,
            (struct doctor_sight){DOCTOR_DAMAGED, FINDING_CRITICAL, .advice = finding_advice_lost},
            "It cannot read parts of its files (ranges: %u, the first in file %08u). No "
            "other member has a copy: the values that lie there are lost.",
            damage->count, damage->spots[0].file);
    } else if (damage->count > 0) {
        doctor_see(core,
                   (struct doctor_sight){
                       DOCTOR_DAMAGED, FINDING_WARNING,
                       .advice = "It repairs them with what the other members have; `kvctl "
                                 "compact` hurries that. Look at its disk (`dmesg`, `smartctl`)."},
                   "It cannot read parts of its files (ranges: %u, the first in file %08u).",
                   damage->count, damage->spots[0].file);
    }
}

/* Most damage is mended between two looks, and the disk is no better for that. */
static void look_at_past_damage(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const struct damage *damage = store_damage(core->shard.store);
    const bool is_damaged = damage->count > 0 || loss_quarantined(&core->shard);
    /* A store that is opened again counts anew. */
    if (is_damaged || damage->found_count > doctor->damage_count) doctor->damaged_ms = core->now_ms;
    doctor->damage_count = damage->found_count;
    if (is_damaged || doctor->damaged_ms == 0) return;
    if (core->now_ms - doctor->damaged_ms >= DAMAGE_KEPT_MS) return;
    doctor_see(
        core,
        (struct doctor_sight){DOCTOR_WAS_DAMAGED, FINDING_NOTE,
                              .advice = "Its log names the files. Look at its disk (`dmesg`, "
                                        "`smartctl`), and change it if that comes again."},
        "It has found damage in its files within the last day, and has none now. A disk "
        "that has changed data once may do so again.");
}

static void see_repair(struct core *core)
{
    const struct repair_records *repair = &core->integrity.records;
    doctor_see(core,
               (struct doctor_sight){DOCTOR_REPAIRING, FINDING_CRITICAL,
                                     .age_ms = core->now_ms - repair->since_ms,
                                     .advice = "Start the members that are down: one of them may "
                                               "have what it lacks. Then look at its disk."},
               "Its log is damaged (%s: %s), and it asks the others for the records. Meanwhile it "
               "serves nobody and does not vote.",
               repair->fault.file, repair->fault.what);
}

/* Only the leader's limit refuses anything, and all members have the same keys: it is the cluster's finding. */
static void look_at_index(struct core *core)
{
    const uint64_t max = core->config->max_index_memory;
    struct doctor_sight sight = {
        DOCTOR_INDEX_FULL, FINDING_CRITICAL, "",
        .advice = "Delete keys, or raise the limit on each member if its machine has the memory: "
                  "`CONFIG SET max-index-memory SIZE`, and the same in its options."};
    char text[FINDING_SIZE_TEXT];
    if (max == 0 || replica_role(core->shard.replica) != REPLICA_LEADER) return;
    (void)finding_size_text(max, text);
    if (shard_keys_full(&core->shard)) {
        doctor_see(core, sight,
                   "The index of keys takes all of max-index-memory (%s). Writes that may add keys "
                   "are refused with OOM.",
                   text);
        return;
    }
    sight.kind = DOCTOR_INDEX_NEARLY_FULL;
    sight.severity = FINDING_WARNING;
    const uint64_t percent = doctor_held_ms(core, sight.kind, "") > 0 ? INDEX_HELD_PERCENT
                                                                      : INDEX_PERCENT;
    if (!store_keys_full(core->shard.store, max - max / 100 * (100 - percent))) return;
    doctor_see(core, sight,
               "The index of keys takes more than %" PRIu64 " %% of max-index-memory (%s). At the "
               "limit, writes that may add keys are refused.",
               percent, text);
}

static void look_at_refusal(struct core *core)
{
    char text[400];
    char advice[FINDING_TEXT_SIZE];
    (void)peering_refusal(core, text, sizeof text);
    if (text[0] == 0) return;
    doctor_see(
        core,
        (struct doctor_sight){DOCTOR_REFUSED, FINDING_CRITICAL,
                              .advice = finding_refusal_advice(core->identity.name, text, advice)},
        "It is %s.", text);
}

static void look_at_tls(struct core *core)
{
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) {
        const bool is_imminent = core->tls.sides[i].end_s <
                                 core->wall_ms / 1000 + CERTIFICATE_CRITICAL_S;
        if (core->tls.sides[i].ending[0] != 0) {
            doctor_see(core,
                       (struct doctor_sight){
                           DOCTOR_CERTIFICATE, is_imminent ? FINDING_CRITICAL : FINDING_WARNING,
                           .advice = "Put new files in the place of the old ones: the node takes "
                                     "them without a restart (docs/operating/security.md)."},
                       "%s. From its end on, %s cannot connect.", core->tls.sides[i].ending,
                       i == CORE_SIDE_PEERS ? "members" : "clients");
        }
        if (core->tls.sides[i].stale[0] != 0) {
            doctor_see(core,
                       (struct doctor_sight){
                           DOCTOR_TLS_FILES, FINDING_WARNING,
                           .advice = "Put the files right before this node is restarted: it would "
                                     "not start with them."},
                       "Its files for TLS cannot be used: %s.", core->tls.sides[i].stale);
        }
    }
}

static void look_at_listeners(struct core *core)
{
    static const char label[] = "insecure: ";
    const struct config *config = core->config;
    struct doctor_sight sight = {
        DOCTOR_INSECURE, FINDING_WARNING,
        .advice = "docs/operating/security.md has the steps to TLS and users."};
    char text[ERR_MESSAGE_SIZE];
    if (login_warning(core, text)) doctor_see(core, sight, "%s.", text);
    if (exposure_warning(config, users_are_open(&core->users), text)) {
        const size_t skipped = strncmp(text, label, sizeof label - 1) == 0 ? sizeof label - 1 : 0;
        if (config->insecure && !config->is_excepted) sight.severity = FINDING_NOTE; /* Meant. */
        doctor_see(core, sight, "It is not protected: %s.", text + skipped);
    }
    sight.severity = FINDING_NOTE;
    if (config->allow_plain_peers && config->peer_cert_file[0] != 0) {
        sight.advice = "Turn allow-plain-peers off when all members speak TLS.";
        doctor_see(core, sight, "It has a certificate, and still takes members without TLS.");
    }
    if (config->allow_plain_clients && config->tls_cert_file[0] != 0) {
        sight.advice = "Turn allow-plain-clients off when all clients speak TLS.";
        doctor_see(core, sight, "It has a certificate, and still takes clients without TLS.");
    }
}

void doctor_look_self(struct core *core)
{
    look_at_refusal(core);
    look_at_tls(core);
    if (repair_records_active(&core->shard)) {
        core->doctor->damaged_ms = core->now_ms;
        see_repair(core);
        return;
    }
    look_at_space(core);
    look_at_speed(core);
    look_at_damage(core);
    look_at_past_damage(core);
    look_at_index(core);
    look_at_listeners(core);
}
