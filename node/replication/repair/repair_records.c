#include "node/replication/repair/repair_records.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/replication/repair/integrity.h"
#include "node/replication/repair/loss.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "storage/base/check.h"
#include "storage/disk_blocking.h"

#define RETRY_MS 1000u    /* before the same node is asked for the same again */
#define ROUND_MS 5000u    /* before everybody is asked for everything again */
#define GIVE_UP_MS 10000u /* without progress, while somebody leads */
#define TRIES_MAX 2u      /* in one process */
#define GIVE_SIZE (192u * KIB)
#define GIVE_QUEUE_MAX (4u * MIB) /* in a peer's queue, before more is given to it */
#define GIVE_HEAD_SIZE 32u
#define INDEX_END (UINT64_C(1) << 48)

bool repair_records_active(const struct shard *shard)
{
    return repair_records_under_way(&shard->integrity->records);
}

static struct log_repair_config repair_config_of(const struct shard *shard)
{
    return (struct log_repair_config){.disk = shard->disk,
                                      .folder = "shard-0000",
                                      .cluster_id = shard->storage_id,
                                      .node_id = shard->peers->self.node_id,
                                      .shard = 0};
}

bool repair_records_begin(struct shard *shard, const struct damage_fault *fault, uint64_t now_ms)
{
    struct repair_records *repair = &shard->integrity->records;
    const struct log_repair_config config = repair_config_of(shard);
    struct log_repair_spot spot;
    if (repair->tries == TRIES_MAX || peers_others(shard->peers) == 0) return false;
    repair->tries++;
    if (log_repair_open(&repair->log, &config) != OK) return false;
    repair->is_active = true;
    repair->fault = *fault;
    repair->rounds = 0;
    repair->unwritten = 0;
    repair->write_ms = 0;
    repair->since_ms = now_ms;
    repair->round_ms = now_ms;
    repair->progress_ms = now_ms;
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        repair->peers[i] = (struct repair_peer){.state = REPAIR_PEER_UNKNOWN};
    }
    CHECK(log_repair_spot(repair->log, &spot));
    logger_write(shard->core, CONFIG_ERROR, "repairing",
                 "REPAIRING: %s: offset %" PRIu64
                 ": %s; groups to rebuild: %u; requesting the records from other members, nothing "
                 "is served until then",
                 fault->file, fault->offset, fault->what, spot.groups_left);
    return true;
}

void repair_records_close(struct repair_records *repair)
{
    log_repair_close(repair->log);
    repair->log = NULL;
    for (uint32_t i = 0; i < PEERS_MAX; i++) store_stream_close(&repair->requests[i].stream);
}

/* ---- giving ------------------------------------------------------------------------------------------ */

static enum repair_peer_state state_of(const struct shard *shard)
{
    if (repair_records_active(shard)) return REPAIR_PEER_REPAIRING;
    if (loss_quarantined(shard)) return REPAIR_PEER_QUARANTINED;
    if (shard->replica == NULL || replica_leader(shard->replica) == 0) return REPAIR_PEER_ALONE;
    return REPAIR_PEER_LED;
}

/* Appends what is here between @first and @last; returns where to go on, or 0 while it is being read. */
static uint64_t collect(struct shard *shard, struct store_stream *stream, uint64_t first,
                        uint64_t last, struct buf *out)
{
    uint32_t count = 0;
    if (repair_records_active(shard)) {
        return log_repair_read(shard->integrity->records.log, first, last, GIVE_SIZE, out);
    }
    if (shard->store == NULL) return last + 1;
    const uint64_t oldest = store_first_index(shard->store);
    if (first < oldest) return oldest <= last ? oldest : last + 1;
    if (first > store_last_index(shard->store)) return last + 1;
    const enum err err = store_stream_read(shard->store, stream, first, last, GIVE_SIZE, out,
                                           &count);
    if (count > 0) return first + count;
    return err == ERR_AGAIN ? 0 : first + 1; /* The record is corrupt here, too. */
}

static void answer(struct shard *shard, struct peer *peer, struct repair_request *request)
{
    const uint64_t first = request->first;
    const uint64_t last = request->last;
    if (peer_queued(peer) > GIVE_QUEUE_MAX || peer_is_sending_big(peer, WIRE_RECORDS_GIVE) ||
        reopen_is_active(&shard->integrity->reopen)) {
        request->first = request->last = 0; /* The peer repeats it. */
        return;
    }
    struct buf body = {0};
    (void)buf_extend(&body, GIVE_HEAD_SIZE);
    const uint64_t next = collect(shard, &request->stream, first, last, &body);
    if (next == 0) {
        buf_close(&body);
        return;
    }

    request->first = request->last = 0;
    memset(body.data, 0, GIVE_HEAD_SIZE);
    put_u64(body.data, first);
    put_u64(body.data + 8, last);
    put_u64(body.data + 16, next);
    body.data[24] = (uint8_t)state_of(shard);
    if (body.size > GIVE_HEAD_SIZE) shard->integrity->records.given_total++;
    (void)peer_send(shard->peers, peer, WIRE_RECORDS_GIVE, buf_slice(&body));
    buf_close(&body);
}

static enum err give(struct shard *shard, const struct wire_frame *frame, uint64_t now_ms)
{
    struct reader reader = reader_of(frame->body);
    const uint64_t first = reader_u64(&reader);
    const uint64_t last = reader_u64(&reader);
    if (reader.bad || reader.at != reader.end) return ERR_CORRUPT;
    if (first == 0 || last < first || last >= INDEX_END) return ERR_CORRUPT;
    struct peer *peer = peers_find(shard->peers, frame->from);
    if (peer == NULL) return OK;

    struct repair_request *request = &shard->integrity->records.requests[peer - shard->peers->list];
    request->first = first;
    request->last = last;
    request->received_ms = now_ms;
    answer(shard, peer, request);
    return OK;
}

void repair_records_tick(struct shard *shard, uint64_t now_ms)
{
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        struct repair_request *request = &shard->integrity->records.requests[i];
        if (request->first != 0 && i < shard->peers->count) {
            answer(shard, &shard->peers->list[i], request);
        } else if (request->received_ms != 0 && now_ms >= request->received_ms + RETRY_MS) {
            store_stream_close(&request->stream);
            *request = (struct repair_request){0};
        }
    }
}

/* ---- taking ------------------------------------------------------------------------------------------ */

static enum err take(struct shard *shard, const struct wire_frame *frame, uint64_t now_ms)
{
    DISK_MAY_BLOCK(shard->disk, DISK_BLOCKING_STARTUP);
    struct repair_records *repair = &shard->integrity->records;
    struct reader reader = reader_of(frame->body);
    const uint64_t first = reader_u64(&reader);
    const uint64_t last = reader_u64(&reader);
    const uint64_t next = reader_u64(&reader);
    const uint64_t state = reader_u64(&reader);
    if (reader.bad || state > REPAIR_PEER_QUARANTINED) return ERR_CORRUPT;
    const struct slice records = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    const struct peer *peer = peers_find(shard->peers, frame->from);
    if (peer == NULL || repair->log == NULL) return OK;
    const uint32_t place = (uint32_t)(peer - shard->peers->list);
    struct repair_peer *one = &repair->peers[place];
    one->state = (enum repair_peer_state)state;
    one->state_ms = now_ms;
    uint64_t wanted_first = 0;
    uint64_t wanted_last = 0;
    if (!log_repair_wants(repair->log, place, &wanted_first, &wanted_last)) return OK;
    if (first != wanted_first || last != wanted_last) return OK; /* It is for an older question. */
    one->is_waiting = false;
    if (records.size > 0 && repair->rounds == 0) repair->progress_ms = now_ms;
    return log_repair_give(repair->log, place, next, records);
}

void repair_records_note_piece(struct shard *shard, uint64_t from, uint64_t now_ms)
{
    struct repair_records *repair = &shard->integrity->records;
    const struct peer *peer = peers_find(shard->peers, from);
    if (peer == NULL || !repair_records_active(shard)) return;
    struct repair_peer *one = &repair->peers[peer - shard->peers->list];
    if (!one->is_waiting) return;
    one->asked_ms = now_ms;
    if (repair->rounds == 0) repair->progress_ms = now_ms;
}

enum err repair_records_receive(struct shard *shard, const struct wire_frame *frame,
                                uint64_t now_ms)
{
    if (frame->type == WIRE_RECORDS_WANT) return give(shard, frame, now_ms);
    return take(shard, frame, now_ms);
}

/* ---- asking ------------------------------------------------------------------------------------------ */

static bool is_fresh(const struct shard *shard, uint32_t place, uint64_t now_ms)
{
    return shard->peers->list[place].is_connected &&
           shard->integrity->records.peers[place].state != REPAIR_PEER_UNKNOWN &&
           now_ms - shard->integrity->records.peers[place].state_ms <= 2 * ROUND_MS;
}

static void ask(struct shard *shard, uint32_t place, uint64_t now_ms)
{
    struct repair_peer *one = &shard->integrity->records.peers[place];
    struct peer *peer = &shard->peers->list[place];
    uint64_t first = 0;
    uint64_t last = 0;
    if (!peer->is_connected) {
        one->is_waiting = false;
        return;
    }
    if (one->is_waiting && now_ms - one->asked_ms < RETRY_MS) return;
    if (!log_repair_wants(shard->integrity->records.log, place, &first, &last)) {
        /* There may be nothing to ask for from the start. That somebody leads says only an answer. */
        if (is_fresh(shard, place, now_ms)) return;
        first = 1;
        last = 1;
    }
    struct buf body = {0};
    buf_u64(&body, first);
    buf_u64(&body, last);
    one->is_waiting = peer_send(shard->peers, peer, WIRE_RECORDS_WANT, buf_slice(&body));
    one->asked_ms = now_ms;
    buf_close(&body);
}

/* ---- the turn ---------------------------------------------------------------------------------------- */

/* Everybody is there and has been asked for everything. */
static bool is_exhausted(const struct shard *shard)
{
    uint64_t first = 0;
    uint64_t last = 0;
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        if (!peer_exists(&shard->peers->list[i])) continue;
        if (!shard->peers->list[i].is_connected) return false;
        if (log_repair_wants(shard->integrity->records.log, i, &first, &last)) return false;
    }
    return true;
}

/* Somebody would take us back in: a quarantine has an end. Of two nodes the sound one leads once it is elected,
 * which takes our vote (raft/guard.h). */
static bool is_led(const struct shard *shard, uint64_t now_ms)
{
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const enum repair_peer_state state = shard->integrity->records.peers[i].state;
        const uint64_t pair = peers_pair(shard->peers);
        const bool would_lead = state == REPAIR_PEER_ALONE && pair != 0 &&
                                shard->peers->list[i].identity.node_id == pair;
        if (is_fresh(shard, i, now_ms) && (state == REPAIR_PEER_LED || would_lead)) return true;
    }
    return false;
}

static void say_hopeless(struct shard *shard, uint64_t now_ms)
{
    struct repair_records *repair = &shard->integrity->records;
    const uint32_t voters = peers_voters(shard->peers);
    uint32_t damaged = (shard->peers->self_votes & PEER_VOTES_NEWEST) != 0 ? 1 : 0;
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const enum repair_peer_state state = repair->peers[i].state;
        if ((shard->peers->list[i].votes & PEER_VOTES_NEWEST) == 0) continue;
        damaged += is_fresh(shard, i, now_ms) &&
                   (state == REPAIR_PEER_REPAIRING || state == REPAIR_PEER_QUARANTINED);
    }
    if (repair->is_hopeless_logged || 2 * damaged <= voters) return;
    repair->is_hopeless_logged = true;
    logger_write(shard->core, CONFIG_ERROR, "repair_stuck",
                 "REPAIRING: %u of %u members have corrupt logs, and none has the records that are "
                 "missing here: nothing is served until a member comes back that has them",
                 damaged, voters);
}

/* A full disk is no reason to give up what is already here. */
static enum err wait_for_space(struct shard *shard, uint64_t now_ms)
{
    struct repair_records *repair = &shard->integrity->records;
    if (repair->write_ms == 0) {
        logger_write(shard->core, CONFIG_ERROR, "repair_stuck",
                     "REPAIRING: the disk has no space for the repaired log: free some; retrying "
                     "every second");
    }
    repair->write_ms = now_ms + RETRY_MS;
    return ERR_AGAIN;
}

static enum err finish(struct shard *shard, uint64_t now_ms)
{
    struct repair_records *repair = &shard->integrity->records;
    if (now_ms < repair->write_ms) return ERR_AGAIN;
    const enum err err = log_repair_write(repair->log);
    if (err == ERR_NOSPACE) return wait_for_space(shard, now_ms);
    if (err == OK) {
        repair->repaired_total += repair->unwritten;
        logger_write(shard->core, CONFIG_WARN, "repaired",
                     "the corrupt groups of the log are rebuilt from the records of other members: "
                     "nothing is lost, restarting");
    } else {
        logger_write(shard->core, CONFIG_ERROR, "repair_failed",
                     "the repaired log cannot be written: %s", err_name(err));
        repair->tries = TRIES_MAX;
    }
    if (err == ERR_IO || err == ERR_READ_ONLY) {
        fatal(EXIT_DISK, "%s: cannot be written: %s", repair->fault.file, err_name(err));
    }
    repair_records_close(repair);
    return OK;
}

static enum err give_up(struct shard *shard)
{
    logger_write(shard->core, CONFIG_WARN, "repair_failed",
                 "the corrupt groups of the log cannot be rebuilt: resyncing from a snapshot");
    shard->integrity->records.tries = TRIES_MAX;
    repair_records_close(&shard->integrity->records);
    return OK;
}

enum err repair_records_turn(struct shard *shard, uint64_t now_ms)
{
    struct repair_records *repair = &shard->integrity->records;
    struct log_repair_spot before = {0};
    struct log_repair_spot after = {0};
    (void)log_repair_spot(repair->log, &before);
    if (log_repair_try(repair->log) == OK) {
        repair->unwritten += before.groups_left;
        return finish(shard, now_ms);
    }
    (void)log_repair_spot(repair->log, &after);
    if (after.groups_left < before.groups_left) {
        repair->repaired_total += before.groups_left - after.groups_left;
        repair->progress_ms = now_ms;
        repair->round_ms = now_ms;
        repair->rounds = 0;
    }
    const bool is_late = now_ms - repair->progress_ms >= GIVE_UP_MS;
    const bool is_over = is_exhausted(shard);
    if ((is_late || is_over) && is_led(shard, now_ms)) return give_up(shard);
    if (is_late || is_over) say_hopeless(shard, now_ms);
    if (now_ms - repair->round_ms >= ROUND_MS) {
        repair->round_ms = now_ms;
        if (now_ms - repair->progress_ms >= ROUND_MS) {
            repair->rounds++;
            log_repair_again(repair->log);
        }
    }
    for (uint32_t i = 0; i < shard->peers->count; i++) ask(shard, i, now_ms);
    return ERR_AGAIN;
}

void repair_records_clean(struct shard *shard)
{
    const struct log_repair_config config = repair_config_of(shard);
    if (!shard->config->keep_damaged) log_repair_clean(&config);
}

void repair_records_describe(const struct shard *shard, char *text, uint64_t size)
{
    const struct repair_records *repair = &shard->integrity->records;
    struct log_repair_spot spot = {0};
    text[0] = 0;
    if (repair->is_active && repair->log == NULL)
        (void)snprintf(text, size, "repairing: loading the data");
    if (repair->log == NULL || !log_repair_spot(repair->log, &spot)) return;
    (void)snprintf(text, size,
                   "repairing: %s: offset %" PRIu64 ": %s; for %" PRIu64
                   " s; groups left: %u; the records %" PRIu64 " to %" PRIu64 " are requested%s",
                   repair->fault.file, repair->fault.offset, repair->fault.what,
                   (shard->core->now_ms - repair->since_ms) / 1000, spot.groups_left,
                   spot.first_index, spot.last_index,
                   repair->is_hopeless_logged
                       ? "; no member has them, and a quorum of the members has corrupt logs"
                       : "");
}
