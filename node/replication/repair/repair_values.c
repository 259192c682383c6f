#include "node/replication/repair/repair_values.h"

#include "node/engine/shard.h"
#include "node/replication/repair/integrity.h"
#include "node/runtime/context.h"
#include "raft/peer.h"
#include "storage/format/compress.h"

#define RETRY_MS 1000u
#define HELD_MS 20u /* before it is looked again whether what is on its way has left */
#define GIVE_QUEUE_MAX (4u * MIB) /* in a peer's queue, before more is given to it */

void repair_values_close(struct repair_values *repair)
{
    repair_values_void(repair);
    for (uint32_t i = 0; i < repair->ask_count; i++) buf_close(&repair->asks[i].key);
    repair->ask_count = 0;
}

void repair_values_void(struct repair_values *repair)
{
    /* Closing the store waited for the read. */
    if (repair->is_reading) store_read_close(&repair->read);
    repair->is_reading = false;
}

void repair_values_forget(struct shard *shard, uint32_t place)
{
    struct value_repair *values = store_value_repair(shard->store);
    for (uint32_t i = 0; i < values->count; i++) values->wants[i].none_mask &= ~(1u << place);
}

/* ---- asking ------------------------------------------------------------------------------------------ */

static bool ask(struct shard *shard, struct value_want *want, uint32_t place, uint64_t now_ms)
{
    struct buf body = {0};
    struct peer *peer = &shard->peers->list[place];
    buf_u64(&body, want->revision);
    buf_sized(&body, buf_slice(&want->key));
    const bool is_sent = peer_send(shard->peers, peer, WIRE_VALUE_WANT, buf_slice(&body));
    buf_close(&body);
    if (!is_sent) return false;
    want->asked_last = place;
    want->asked_ms = now_ms;
    return true;
}

/* Asks the next node that has not said no. */
static void ask_next(struct shard *shard, struct value_want *want, uint64_t now_ms)
{
    const uint32_t count = shard->peers->count;
    const bool is_alone = peers_others(shard->peers) == 0;
    bool is_open = is_alone;
    uint32_t connected = 0;
    for (uint32_t i = 1; i <= count; i++) {
        const uint32_t place = (want->asked_last + i) % count;
        if (!shard->peers->list[place].is_connected) continue;
        connected++;
        if ((want->none_mask >> place & 1u) != 0) continue;
        is_open = true;
        if (ask(shard, want, place, now_ms)) return;
    }
    /* All that are there were asked; the file is tried again later, perhaps with others. */
    if (is_alone || (connected > 0 && !is_open)) want->state = VALUE_REPAIR_NOWHERE;
}

static void ask_all(struct shard *shard, uint64_t now_ms)
{
    struct value_repair *values = store_value_repair(shard->store);
    for (uint32_t i = 0; i < values->count; i++) {
        struct value_want *want = &values->wants[i];
        if (want->state != VALUE_REPAIR_OPEN) continue;
        const bool is_asked = want->asked_ms > 0 && (want->none_mask >> want->asked_last & 1u) == 0;
        /* While pieces of a large value come, who is asked has much to send. */
        const uint64_t piece_ms = shard->integrity->values.piece_ms;
        const uint64_t heard_ms = piece_ms > want->asked_ms ? piece_ms : want->asked_ms;
        if (is_asked && now_ms - heard_ms < RETRY_MS) continue;
        ask_next(shard, want, now_ms);
    }
}

static enum err take(struct shard *shard, uint64_t from, struct slice body)
{
    struct reader reader = reader_of(body);
    const uint64_t revision = reader_u64(&reader);
    const uint8_t is_here = reader_u8(&reader);
    const uint8_t is_packed = reader_u8(&reader);
    const uint32_t zeros = reader_u32(&reader) | reader_u16(&reader);
    const struct slice key = reader_sized(&reader);
    const struct slice stored = reader_sized(&reader);
    if (reader.bad || reader.at != reader.end || zeros != 0) return ERR_CORRUPT;
    if (is_here > 1 || is_packed > 1) return ERR_CORRUPT;
    if (is_packed == 1 && !compress_valid(stored)) return ERR_CORRUPT;
    const struct peer *peer = peers_find(shard->peers, from);
    struct value_repair *values = store_value_repair(shard->store);
    struct value_want *want = value_repair_find(values, key, revision);
    if (peer == NULL || want == NULL || want->state != VALUE_REPAIR_OPEN) return OK;
    if (is_here == 0) {
        want->none_mask |= 1u << (peer - shard->peers->list);
        return OK;
    }
    value_repair_give(values, want, stored, is_packed == 1);
    return OK;
}

/* ---- giving ------------------------------------------------------------------------------------------ */

static enum err note(struct shard *shard, uint64_t from, struct slice body)
{
    struct repair_values *repair = &shard->integrity->values;
    struct reader reader = reader_of(body);
    const uint64_t revision = reader_u64(&reader);
    const struct slice key = reader_sized(&reader);
    if (reader.bad || reader.at != reader.end) return ERR_CORRUPT;
    if (key.size == 0 || key.size > KEY_SIZE_MAX) return ERR_CORRUPT;
    for (uint32_t i = 0; i < repair->ask_count; i++) {
        const struct repair_ask *other = &repair->asks[i];
        if (other->from != from || other->revision != revision) continue;
        if (slice_equal(buf_slice(&other->key), key)) return OK; /* It is asked again. */
    }
    if (repair->ask_count == REPAIR_ASKS_MAX) return OK;
    struct repair_ask *one = &repair->asks[repair->ask_count++];
    *one = (struct repair_ask){.from = from, .revision = revision};
    buf_append(&one->key, key.data, key.size);
    return OK;
}

/* Answers the oldest question. */
static void give(struct shard *shard, bool is_here, bool is_packed, struct slice stored)
{
    struct repair_values *repair = &shard->integrity->values;
    struct repair_ask *one = &repair->asks[0];
    struct peer *peer = peers_find(shard->peers, one->from);
    struct buf body = {0};
    buf_u64(&body, one->revision);
    buf_u8(&body, is_here ? 1 : 0);
    buf_u8(&body, is_packed ? 1 : 0);
    buf_u16(&body, 0);
    buf_u32(&body, 0);
    buf_sized(&body, buf_slice(&one->key));
    buf_sized(&body, stored);
    bool is_sent = false;
    if (peer != NULL) {
        is_sent = peer_send(shard->peers, peer, WIRE_VALUE_GIVE, buf_slice(&body));
    }
    buf_close(&body);
    buf_close(&one->key);
    repair->ask_count--;
    memmove(one, one + 1, repair->ask_count * sizeof *one);
    repair->given_total += is_here && is_sent ? 1 : 0;
}

/* Has the node that asked so much on its way to it that another answer would be lost or wait for long? */
static bool is_busy(struct shard *shard, const struct repair_ask *one)
{
    struct peer *peer = peers_find(shard->peers, one->from);
    if (peer == NULL || !peer->is_connected) return false;
    return peer_queued(peer) > GIVE_QUEUE_MAX || peer_is_sending_big(peer, WIRE_VALUE_GIVE);
}

/* The oldest question that may be answered now becomes the first one. False: there is none. */
static bool choose(struct shard *shard)
{
    struct repair_values *repair = &shard->integrity->values;
    for (uint32_t i = 0; i < repair->ask_count; i++) {
        if (is_busy(shard, &repair->asks[i])) continue;
        const struct repair_ask one = repair->asks[i];
        memmove(&repair->asks[1], &repair->asks[0], i * sizeof one);
        repair->asks[0] = one;
        return true;
    }
    repair->is_held = true;
    return false;
}

/* The question names no space: a revision is of one effect, hence of one space. */
static const struct keydir_entry *find(const struct spaces *spaces, const struct repair_ask *one)
{
    SPACES_EACH(space, spaces->made) {
        const struct keydir_entry *entry = spaces_find(spaces, space, buf_slice(&one->key));
        if (entry != NULL && keydir_info(entry).revision == one->revision) return entry;
    }
    return NULL;
}

/* True: a question is answered. */
static bool answer(struct shard *shard)
{
    struct repair_values *repair = &shard->integrity->values;
    const struct repair_ask *one = &repair->asks[0];
    struct slice stored = {0};
    if (repair->is_reading) {
        if (!repair->read.is_done) return false;
        if (is_busy(shard, one)) {
            repair->is_held = true;
            return false;
        }
        const enum err err = store_read_value(&repair->read, &stored);
        give(shard, err == OK, repair->read.is_packed, stored);
        store_read_close(&repair->read);
        repair->is_reading = false;
        return true;
    }
    if (!choose(shard)) return false;
    const struct keydir_entry *entry = find(store_spaces(shard->store), one);
    if (entry == NULL) {
        give(shard, false, false, stored);
        return true;
    }
    const enum err err = store_value_now(shard->store, entry, &stored);
    if (err == ERR_AGAIN) {
        store_read_begin(shard->store, entry, (struct disk_flow){.id = repair}, &repair->read);
        repair->is_reading = true;
        return false;
    }
    give(shard, err == OK, keydir_info(entry).is_packed, stored);
    return true;
}

/* ---- all together ------------------------------------------------------------------------------------ */

enum err repair_values_receive(struct shard *shard, const struct wire_frame *frame)
{
    if (reopen_is_active(&shard->integrity->reopen)) return OK; /* Requests are repeated. */
    if (frame->type == WIRE_VALUE_WANT) return note(shard, frame->from, frame->body);
    return take(shard, frame->from, frame->body);
}

void repair_values_note_piece(struct repair_values *repair, uint64_t now_ms)
{
    repair->piece_ms = now_ms;
}

void repair_values_turn(struct shard *shard, uint64_t now_ms)
{
    uint64_t budget = 64;
    shard->integrity->values.is_held = false;
    ask_all(shard, now_ms);
    while (shard->integrity->values.ask_count > 0 && budget > 0 && answer(shard)) budget--;
}

uint64_t repair_values_deadline(const struct shard *shard)
{
    const struct repair_values *repair = &shard->integrity->values;
    if (repair->ask_count > 0 && (!repair->is_reading || repair->read.is_done)) {
        return shard->core->now_ms + (repair->is_held ? HELD_MS : 1);
    }
    return UINT64_MAX;
}
