#include "node/replication/repair/loss.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/replication/peering.h"
#include "node/replication/ping.h"
#include "node/replication/repair/integrity.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "raft/replica.h"
#include "storage/ballot.h"
#include "storage/base/check.h"

#define FOLDER "shard-0000"
#define PRESENT_RETRY_MS 5000u
#define LOST_TURN_MS 10000u /* in which a node that gives its state up has said so to everybody */
#define LOST_ASK_MS 2000u
#define FILLER_PAUSE_MS_MIN 1000u
#define FILLER_PAUSE_MS_MAX 600000u
#define TIDY_MS 10u /* between two files that are removed */

bool loss_quarantined(const struct shard *shard)
{
    const struct loss *loss = &shard->integrity->loss;
    return loss->quarantine.stage != QUARANTINE_NONE && !loss->is_lifted;
}

static void announce(struct shard *shard)
{
    shard->peers->self_quarantined = loss_quarantined(shard);
}

enum err loss_load(struct shard *shard, char *message)
{
    struct loss *loss = &shard->integrity->loss;
    const enum err err = quarantine_load(&loss->quarantine, shard->disk, FOLDER, shard->storage_id,
                                         shard->peers->self.node_id, shard->peers->self.incarnation,
                                         message);
    announce(shard);
    if (err == OK && loss_quarantined(shard)) {
        const struct damage_fault *fault = &loss->quarantine.fault;
        logger_write(shard->core, CONFIG_WARN, "quarantine",
                     "QUARANTINE continues: %s: offset %" PRIu64
                     ": %s; this node does not vote until it has resynced from other members",
                     fault->file, fault->offset, fault->what);
    }
    return err;
}

/* The argument of the calls that block (reopen.h). They work on a copy, since the event loop reads the original. */
struct files {
    struct disk *disk;
    uint64_t storage_id, node_id;
    struct quarantine quarantine;
};

static enum err call(struct shard *shard, enum err (*function)(void *argument))
{
    struct quarantine *quarantine = &shard->integrity->loss.quarantine;
    struct files files = {shard->disk, shard->storage_id, shard->peers->self.node_id, *quarantine};
    const enum err err = reopen_call(shard, function, &files);
    *quarantine = files.quarantine;
    return err;
}

/* Without its vote a node could vote twice in one term, whatever else is restored. */
static enum err check_vote(void *argument)
{
    const struct files *files = argument;
    struct ballot_file ballot;
    struct buf unheard = {0};
    const enum err err = ballot_open(&ballot, files->disk, FOLDER, files->storage_id,
                                     files->node_id, &unheard);
    const bool is_sound = err == OK && ballot.ballot.term > 0;
    if (err == OK) ballot_close(&ballot);
    buf_close(&unheard);
    return is_sound ? OK : ERR_CORRUPT;
}

static enum err save(void *argument)
{
    struct files *files = argument;
    struct quarantine *quarantine = &files->quarantine;
    const enum err err = quarantine->aside == 0 ? quarantine_choose(quarantine, files->disk, FOLDER)
                                                : OK;
    if (err != OK) return err;
    return quarantine_save(quarantine, files->disk, FOLDER, files->storage_id, files->node_id);
}

/* Sets everything but the vote aside; goes on where a crash interrupted it. */
static enum err make_empty(void *argument)
{
    struct files *files = argument;
    const enum err err = quarantine_empty(&files->quarantine, files->disk, FOLDER);
    if (err != OK) return err;
    files->quarantine.stage = QUARANTINE_REFILLING;
    return save(files);
}

/* Peers may hear of the quarantine before persist() has run. No file has changed by then, so a crash leaves the node
 * with all that it had, and it finds the loss again. */
static void note(struct shard *shard, const struct damage_fault *fault)
{
    struct loss *loss = &shard->integrity->loss;
    struct quarantine *quarantine = &loss->quarantine;
    /* A loss in the middle of a quarantine: one folder, or nobody would remove that of the earlier one. */
    const bool is_shared = quarantine->stage != QUARANTINE_NONE && !shard->config->keep_damaged;
    *quarantine = (struct quarantine){.stage = QUARANTINE_EMPTYING,
                                      .incarnation = shard->peers->self.incarnation,
                                      .since_ms = shard->core->wall_ms,
                                      .aside = is_shared ? quarantine->aside : 0,
                                      .fault = *fault};
    loss->is_lifted = loss->is_removing = false;
    loss->is_unsaved = true;
    announce(shard);
}

/* From here on no crash can make this node forget the loss. */
static enum err persist(struct shard *shard)
{
    struct loss *loss = &shard->integrity->loss;
    const struct damage_fault *fault = &loss->quarantine.fault;
    loss->is_unsaved = false;
    disk_call_wait(
        &loss->removal); /* Like the sweep, it is complete unless the core has stopped. */
    file_sweep_close(&loss->sweep);
    const enum err err = call(shard, save);
    if (err != OK) return err;
    logger_write(shard->core, CONFIG_ERROR, "quarantine",
                 "QUARANTINE: %s: offset %" PRIu64
                 ": %s; this node does not vote until it has resynced from other "
                 "members; its files are set aside in " FOLDER "/aside-%u",
                 fault->file, fault->offset, fault->what, loss->quarantine.aside);
    return OK;
}

static void check_written(enum err err)
{
    if (err != OK) fatal(EXIT_DISK, FOLDER "/QUARANTINE: cannot be written: %s", err_name(err));
}

void loss_close(struct shard *shard)
{
    if (shard->integrity->loss.is_unsaved) check_written(persist(shard));
    disk_call_wait(&shard->integrity->loss.removal);
    file_sweep_close(&shard->integrity->loss.sweep);
}

COLD void loss_enter(struct shard *shard, const struct damage_fault *fault, uint64_t now_ms)
{
    if (!loss_quarantined(shard)) loss_start_over(shard, fault, now_ms);
}

COLD void loss_start_over(struct shard *shard, const struct damage_fault *fault, uint64_t now_ms)
{
    CHECK(!reopen_is_active(&shard->integrity->reopen));
    if (peers_other_voters(shard->peers) == 0) {
        fatal(EXIT_BAD_DATA, "%s: %s; there is no other member to resync from", fault->file,
              fault->what);
    }
    peering_reincarnate(shard->core);
    note(shard, fault);
    shard->integrity->loss.transfer_ms = now_ms;
    replica_restart(shard->replica);
}

enum err loss_open_store(struct shard *shard, bool may_quarantine, char *message)
{
    struct loss *loss = &shard->integrity->loss;
    struct damage_fault fault = {0};
    enum err err = OK;
    if (loss->is_unsaved) check_written(persist(shard));
    if (loss->quarantine.stage == QUARANTINE_EMPTYING) err = call(shard, make_empty);
    if (err == OK) err = reopen_load_store(shard, &fault, message);
    const bool is_loss = (err == ERR_CORRUPT || err == ERR_IO) &&
                         (fault.kind == DAMAGE_STATE || fault.kind == DAMAGE_LOG);
    if (!is_loss || !may_quarantine || peers_others(shard->peers) == 0) return err;
    if (call(shard, check_vote) != OK || shard->integrity->reopen.is_canceled) return err;
    const bool is_start = !loss->is_running && loss->quarantine.stage == QUARANTINE_NONE;
    if (is_start && fault.kind == DAMAGE_LOG &&
        repair_records_begin(shard, &fault, shard->core->now_ms)) {
        message[0] = 0;
        return ERR_AGAIN;
    }
    /* Learners may give records back, but a state that only this node's vote stands for is never set aside. */
    if (peers_other_voters(shard->peers) == 0) return err;
    /* A PRESENT that was meant for an earlier quarantine of this incarnation must not end this one. */
    if (loss->is_running) peering_reincarnate(shard->core);
    note(shard, &fault);
    err = persist(shard);
    if (err == OK) err = call(shard, make_empty);
    if (err == ERR_NOSPACE) {
        return err_say(err, message, "%s: %s; a quarantine cannot begin: %s", fault.file,
                       fault.what, err_name(err));
    }
    if (err == OK) err = reopen_load_store(shard, &fault, message);
    return err;
}

/* ---- the end of a quarantine ------------------------------------------------------------------------- */

static COLD void lift(struct shard *shard)
{
    struct loss *loss = &shard->integrity->loss;
    loss->is_lifted = true;
    announce(shard);
    replica_end_quarantine(shard->replica);
    logger_write(shard->core, CONFIG_INFO, "quarantine_over",
                 "the quarantine is over: resynced from other members up to index %" PRIu64,
                 store_applied_index(shard->store));
}

static enum err remove_note(void *disk)
{
    return quarantine_lift(disk, FOLDER);
}

/* What was set aside is removed file by file, and the note about the loss last: a crash before repeats the end. */
static COLD void tidy(struct shard *shard, uint64_t now_ms)
{
    struct loss *loss = &shard->integrity->loss;
    if (now_ms < loss->tidy_ms) return;
    loss->tidy_ms = now_ms + TIDY_MS;
    if (!loss->is_removing) {
        loss->is_removing = shard->config->keep_damaged ||
                            quarantine_discard(&loss->quarantine, shard->disk, FOLDER,
                                               &loss->sweep);
        if (loss->is_removing)
            disk_call_begin(&loss->removal, shard->disk, FOLDER "/QUARANTINE", remove_note,
                            shard->disk);
        return;
    }
    if (loss->removal.is_pending) return;

    const enum err err = loss->removal.op.result;
    if (err != OK) fatal(EXIT_DISK, FOLDER "/QUARANTINE: cannot be removed: %s", err_name(err));
    loss->quarantine = (struct quarantine){0};
    loss->is_lifted = loss->is_removing = false;
}

static void advance_own(struct shard *shard, uint64_t now_ms)
{
    struct loss *loss = &shard->integrity->loss;
    if (loss->is_lifted) {
        tidy(shard, now_ms);
        return;
    }
    if (!loss_quarantined(shard) || replica_installing(shard->replica)) return;
    const uint64_t known = store_present(shard->store, shard->peers->self.node_id);
    if (known >= loss->quarantine.incarnation && !shard->core->peering->is_rejoining) lift(shard);
}

/* ---- a loss that a running node finds ---------------------------------------------------------------- */

/* Would the others do without this node? One of them leads, and a majority of the voters is sound. */
static bool is_dispensable(const struct shard *shard)
{
    const uint64_t leader = replica_leader(shard->replica);
    uint32_t sound = 0; /* places */
    if (leader == 0 || leader == shard->peers->self.node_id) return false;
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const struct peer *peer = &shard->peers->list[i];
        if (!peer_is_sound(peer)) continue;
        if (peer->identity.node_id == peers_pair(shard->peers)) return true;
        sound |= 1u << i;
    }
    return peers_suffice(shard->peers, sound);
}

/* Nodes that may think the same at this moment, and go first. */
static uint64_t damaged_before(const struct shard *shard)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const struct peer *peer = &shard->peers->list[i];
        count += peer->damaged && peer->identity.node_id < shard->peers->self.node_id;
    }
    return count;
}

/* Every frame says whether its sender is sound, but two followers have little to say to each other: the question for a
 * record is answered by everybody. */
static void ask_how_they_are(struct shard *shard, uint64_t now_ms)
{
    struct buf body = {0};
    if (now_ms < shard->integrity->loss.lost_ask_ms) return;
    shard->integrity->loss.lost_ask_ms = now_ms + LOST_ASK_MS;
    buf_u64(&body, 1);
    buf_u64(&body, 1);
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        struct peer *peer = &shard->peers->list[i];
        if (!peer->is_connected) continue;
        (void)peer_send(shard->peers, peer, WIRE_RECORDS_WANT, buf_slice(&body));
    }
    buf_close(&body);
}

/* What a start would begin a quarantine for. While the node runs it still serves what it can, so it waits until that
 * costs the cluster nothing. */
static COLD void give_up_lost(struct shard *shard, uint64_t now_ms)
{
    struct loss *loss = &shard->integrity->loss;
    struct damage_fault fault = {0};
    const bool is_away = loss_quarantined(shard) || replica_installing(shard->replica);
    const enum store_loss found = !is_away && peers_other_voters(shard->peers) > 0
                                      ? store_loss(shard->store, &fault)
                                      : STORE_LOSS_NONE;
    if (found != STORE_LOSS_NONE) ask_how_they_are(shard, now_ms);
    if (found == STORE_LOSS_NONE || !is_dispensable(shard)) {
        loss->lost_ms = 0;
        return;
    }
    if (loss->lost_ms == 0) loss->lost_ms = now_ms;
    if (now_ms - loss->lost_ms < (1 + damaged_before(shard)) * LOST_TURN_MS) return;
    if (found != STORE_LOSS_CERTAIN) return; /* The wait overlaps the one for the second read. */
    loss->lost_ms = 0;
    loss_enter(shard, &fault, now_ms);
}

/* ---- what a leader does for others ------------------------------------------------------------------- */

/* Returns the index of the entry, or 0 if the log did not accept it. */
static COLD uint64_t submit_present(struct shard *shard, uint64_t node_id, uint64_t incarnation,
                                    uint64_t now_ms)
{
    struct buf record = {0};
    uint64_t index = 0;
    (void)buf_extend(&record, RECORD_HEADER_SIZE);
    effect_encode_numbers(EFFECT_PRESENT, node_id, incarnation, &record);
    const enum err err = replica_submit(shard->replica, &record, false,
                                        jobs_stamp_ms(&shard->jobs, shard->now), now_ms, &index);
    buf_close(&record);
    return err == OK ? index : 0;
}

static COLD void propose_present(struct shard *shard, const struct peer *peer, uint64_t now_ms)
{
    const uint64_t index = submit_present(shard, peer->identity.node_id, peer->identity.incarnation,
                                          now_ms);
    if (index == 0) return; /* Again in a later turn. */
    shard->integrity->loss.present[peer - shard->peers->list] = (struct loss_present){
        .term = replica_term(shard->replica),
        .incarnation = peer->identity.incarnation,
        .ms = now_ms,
    };
    logger_write(shard->core, CONFIG_WARN, "member_recovers",
                 "%s has lost part of its state and is recovering: entry %" PRIu64
                 " will complete the recovery",
                 peer->identity.name, index);
}

/* A replica can repair its newest sealed file only after it has sealed a later entry, and clients may never write one.
 * A PRESENT that names no node has no effect in any release. The pauses grow, since some damage cannot be repaired. */
static COLD void log_filler(struct shard *shard, uint64_t now_ms)
{
    struct loss *loss = &shard->integrity->loss;
    if (now_ms < loss->filler_ms) return;
    if (loss->filler_ms == 0) {
        loss->filler_pause_ms = FILLER_PAUSE_MS_MIN;
    } else {
        if (!replica_nospace(shard->replica))
            (void)submit_present(shard, 0, 0, now_ms); /* Another follows. */
        if (2 * loss->filler_pause_ms <= FILLER_PAUSE_MS_MAX) loss->filler_pause_ms *= 2;
    }
    loss->filler_ms = now_ms + loss->filler_pause_ms;
}

static void advance_others(struct shard *shard, uint64_t now_ms)
{
    bool has_damage = shard->peers->self_damaged;
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const struct peer *peer = &shard->peers->list[i];
        if (!(peer->quarantined || peer->damaged) || !peer->is_connected) continue;
        has_damage |= peer->damaged;
        if (!peer->quarantined) continue;
        const struct loss_present *said = &shard->integrity->loss.present[i];
        const bool is_logged = said->term == replica_term(shard->replica) &&
                               said->incarnation == peer->identity.incarnation &&
                               now_ms - said->ms < PRESENT_RETRY_MS;
        if (!is_logged) propose_present(shard, peer, now_ms);
    }
    if (has_damage) {
        log_filler(shard, now_ms);
    } else {
        shard->integrity->loss.filler_ms = 0;
    }
}

/* Is there somebody to hand leadership to? @sound: who has nothing to repair. */
static COLD bool has_heir(const struct shard *shard, bool sound)
{
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const struct peer *peer = &shard->peers->list[i];
        if ((peer->votes & PEER_VOTES_NEWEST) == 0) continue;
        if (peer->is_connected && !peer->quarantined && !(sound && peer->damaged)) return true;
    }
    return false;
}

static bool any_quarantined(const struct shard *shard)
{
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        if (shard->peers->list[i].quarantined && shard->peers->list[i].is_connected) return true;
    }
    return false;
}

/* The only voter elects itself. Of two, the quarantined one votes for the other. */
static bool is_sure_of_election(const struct shard *shard)
{
    return peers_voters(shard->peers) == 1 ||
           (peers_pair(shard->peers) != 0 && any_quarantined(shard));
}

/* Returns a voter that has its search indexes and could take over at once, or 0. */
static COLD uint64_t searchable_voter(const struct shard *shard, uint64_t now_ms)
{
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const struct peer *peer = &shard->peers->list[i];
        if (peer->votes != PEER_VOTES_BOTH || peer->search != PEER_SEARCH_COMPLETE) continue;
        if (!peer->is_connected || peer->quarantined || peer->damaged || peer->nospace) continue;
        if (now_ms < peer->heard_ms + shard->config->election_timeout_ms &&
            replica_match(shard->replica, peer->identity.node_id) != 0 &&
            ping_lag_ms(shard->core, peer) == 0)
            return peer->identity.node_id;
    }
    return 0;
}

/* Searches run on the leader, and would wait for its rebuild. This covers every way of becoming the leader. */
static COLD void give_way_for_searches(struct shard *shard, uint64_t now_ms)
{
    struct loss *loss = &shard->integrity->loss;
    const uint64_t target = now_ms >= loss->transfer_ms ? searchable_voter(shard, now_ms) : 0;
    if (target == 0) return;
    loss->transfer_ms = now_ms + 5 * shard->config->election_timeout_ms;
    logger_write(shard->core, CONFIG_INFO, "transfer_for_search",
                 "transferring leadership to %s, which has the search indexes that this node is "
                 "still rebuilding",
                 peers_name(shard->peers, target));
    shard_want_transfer(shard, target, now_ms);
}

/* A leader that should not lead lets another one do it. One that has seen a follower regress rejects membership changes
 * for the rest of its term, so it gives way even if that follower has since recovered or died. */
static void give_way(struct shard *shard, uint64_t now_ms)
{
    struct loss *loss = &shard->integrity->loss;
    const bool is_deaf = replica_has_regressed(shard->replica);
    const bool is_damaged = shard->peers->self_damaged;
    if (now_ms < loss->transfer_ms || (!is_deaf && !is_damaged)) return;
    loss->transfer_ms = now_ms + 5 * shard->config->election_timeout_ms;
    if (is_deaf && has_heir(shard, false)) {
        logger_write(shard->core, CONFIG_INFO, "transfer_for_recovery",
                     "transferring leadership, so that a node that lost its state can resync");
        shard_want_transfer(shard, 0, now_ms);
    } else if (is_deaf && is_sure_of_election(shard)) {
        /* The restart begins a new term. */
        replica_restart(shard->replica);
    } else if (is_damaged && has_heir(shard, true)) {
        shard_want_transfer(shard, 0, now_ms);
    }
}

/* ---- the turn ---------------------------------------------------------------------------------------- */

void loss_turn(struct shard *shard, uint64_t now_ms)
{
    const struct damage *damage = store_damage(shard->store);
    if (shard->peers->self_damaged && damage->count == 0 && damage->repaired_count > 0) {
        logger_write(shard->core, CONFIG_INFO, "files_repaired", "all corrupt files are repaired");
    }
    if (!shard->peers->self_damaged && damage->count > 0) {
        logger_write(
            shard->core, CONFIG_WARN, "files_damaged",
            "data file %08u is corrupt at offset %" PRIu64 ": %s; check the disk",
            damage->spots[0].file, damage->spots[0].offset,
            peers_others(shard->peers) > 0
                ? "repairing it from the other nodes; another node is the leader until then"
                : "no other node has its values: restore from a backup");
    }
    shard->peers->self_damaged = damage->count > 0;
    advance_own(shard, now_ms);
    if (shard->peers->self_damaged) {
        give_up_lost(shard, now_ms);
    } else {
        shard->integrity->loss.lost_ms = 0;
    }
    if (!shard_ready(shard)) {
        shard->integrity->loss.filler_ms = 0;
        return;
    }
    advance_others(shard, now_ms);
    give_way(shard, now_ms);
    if (shard->peers->self_search == PEER_SEARCH_REBUILDING) give_way_for_searches(shard, now_ms);
}

uint64_t loss_deadline(const struct shard *shard)
{
    if (shard->integrity->loss.is_lifted) return shard->integrity->loss.tidy_ms;
    return shard->integrity->loss.lost_ms > 0 ? shard->integrity->loss.lost_ask_ms : UINT64_MAX;
}

void loss_describe(const struct shard *shard, char *text, uint64_t size)
{
    const struct quarantine *quarantine = &shard->integrity->loss.quarantine;
    const struct damage *damage = store_damage(shard->store);
    const uint64_t since_ms = quarantine->since_ms;
    const uint64_t wall_ms = shard->core->wall_ms;
    text[0] = 0;
    if (loss_quarantined(shard)) {
        (void)snprintf(text, size,
                       "quarantined: %s: offset %" PRIu64 ": %s; for %" PRIu64
                       " s; recovered up to index %" PRIu64 "; its files are in " FOLDER
                       "/aside-%u",
                       quarantine->fault.file, quarantine->fault.offset, quarantine->fault.what,
                       wall_ms > since_ms ? (wall_ms - since_ms) / 1000 : 0,
                       store_applied_index(shard->store), quarantine->aside);
    } else if (damage->count > 0) {
        const struct damage_spot *first = &damage->spots[0];
        (void)snprintf(text, size,
                       "damaged: file %08u: offset %" PRIu64 ": %" PRIu64 " bytes; ranges: %u",
                       first->file, first->offset, first->size, damage->count);
    }
}
