/* pubsub_sync.c - replicates subscriber counts to the peers (pubsub_peer.h).
 *
 * pubsub.changes lists the channels with local subscribers in the order of their last change, and each peer has a
 * cursor in it. A new connection starts at the front, so a full transfer needs no mechanism of its own. A channel that
 * loses its last subscriber stays in the list until its zero count is sent. */
#include "node/pubsub/pubsub_inner.h"

#include "node/runtime/context.h"

#define SLICE_COUNT 1024u /* channels per frame, and per iteration when cleaning up */
#define FRAME_SIZE (64u * KIB)

static struct channel *changed_at(struct list *at)
{
    return LIST_ITEM(at, struct channel, change);
}

/* ---- local counts ------------------------------------------------------------------------------------------ */

static void unlist(struct pubsub *pubsub, struct channel *channel)
{
    struct list *node = &channel->change;
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        struct pubsub_sender *sender = &pubsub->senders[place];
        if (sender->next_change == node) sender->next_change = node->next;
    }
    if (pubsub->next_removal == node) pubsub->next_removal = node->next;
    list_remove(node);
}

uint64_t pubsub_sync_next_sequence(struct pubsub *pubsub)
{
    /* A session_wait holds the low half, where 0 means none. */
    if ((uint32_t)++pubsub->sequence == 0) pubsub->sequence++;
    return pubsub->sequence;
}

void pubsub_request_acks(struct core *core)
{
    (void)pubsub_sync_next_sequence(core->pubsub);
    core->pubsub->is_due = core->more = true;
}

void pubsub_sync_note(struct pubsub *pubsub, struct channel *channel)
{
    bool has_peers = false;
    pubsub_mirror_note(pubsub, channel);
    unlist(pubsub, channel);
    channel->sequence = pubsub_sync_next_sequence(pubsub);
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        struct pubsub_sender *sender = &pubsub->senders[place];
        if (sender->next_change == &pubsub->changes) sender->next_change = &channel->change;
        has_peers |= sender->stream != 0;
    }
    if (has_peers) pubsub->is_due = true;
    if (!has_peers && !pubsub->is_due) pubsub->confirmed_sequence = pubsub->sequence;
    if (!has_peers && channel->count == 0) {
        pubsub_prune(pubsub, channel);
        return;
    }
    list_append(&pubsub->changes, &channel->change);
    if (pubsub->next_removal == &pubsub->changes) pubsub->next_removal = &channel->change;
}

static void send_changes(struct core *core, uint32_t place)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct pubsub_sender *sender = &pubsub->senders[place];
    uint64_t start = 0;
    struct buf *body = pubsub_frame_begin(core, place, WIRE_SUBSCRIPTIONS, &start);
    if (body == NULL) return;
    const uint64_t sequence_offset = body->size;
    buf_u64(body, 0);
    buf_u8(body, sender->needs_reset);
    if (sender->needs_reset) sender->next_change = pubsub->changes.next;
    sender->needs_reset = false;
    sender->sent_ms = core->now_ms;
    for (uint32_t i = 0; i < SLICE_COUNT && sender->next_change != &pubsub->changes; i++) {
        const struct channel *channel = changed_at(sender->next_change);
        buf_u8(body, (uint8_t)channel->kind);
        buf_u32(body, channel->count);
        buf_sized(body, channel->name);
        sender->sent_sequence = channel->sequence;
        sender->next_change = channel->change.next;
        if (body->size - start >= FRAME_SIZE) break;
    }
    if (sender->next_change == &pubsub->changes) {
        sender->sent_sequence = pubsub->sequence;
    } else {
        core->more = true;
    }
    put_u64(body->data + sequence_offset, sender->sent_sequence);
    (void)peer_frame_end(&core->peers->list[place], start); /* It is small. */
}

/* Returns false if the peer is stalled. */
static bool keeps_up(const struct pubsub *pubsub, struct pubsub_sender *sender, uint64_t now_ms)
{
    if (sender->acked_sequence >= sender->awaited_sequence) {
        sender->awaited_sequence = pubsub->sequence;
        sender->awaited_ms = now_ms;
    }
    return now_ms - sender->awaited_ms < PUBSUB_STALL_MS;
}

/* Removes the channels without local subscribers among the changes up to @sequence. */
static void remove_unused(struct core *core, uint64_t sequence)
{
    struct pubsub *pubsub = pubsub_of(core);
    for (uint32_t i = 0; i < 4 * SLICE_COUNT; i++) {
        if (pubsub->next_removal == &pubsub->changes) return;
        struct channel *channel = changed_at(pubsub->next_removal);
        if (channel->sequence > sequence) return;
        pubsub->next_removal = channel->change.next;
        if (channel->count > 0) continue;
        for (uint32_t place = 0; place < PEERS_MAX; place++) {
            struct pubsub_sender *sender = &pubsub->senders[place];
            if (sender->stream != 0 && sender->sent_sequence < channel->sequence)
                sender->needs_reset = true;
        }
        unlist(pubsub, channel);
        pubsub_prune(pubsub, channel);
    }
    core->more = true;
}

/* ---- remote counts ----------------------------------------------------------------------------------------- */

void pubsub_sync_forget(struct pubsub *pubsub, uint32_t place)
{
    pubsub->receivers[place].epoch = ++pubsub->epoch;
    pubsub->sweep_kind = 0;
    pubsub->next_sweep = pubsub->all[0].next;
    pubsub->is_due = true;
}

void pubsub_sync_clear_void(const struct pubsub *pubsub, struct channel *channel)
{
    if (channel->epoch == pubsub->epoch) return;
    for (uint32_t place = 0; place < PUBSUB_PLACE_COUNT; place++) {
        if (channel->epoch < pubsub->receivers[place].epoch) channel->remote[place] = 0;
    }
    channel->epoch = pubsub->epoch;
}

uint32_t pubsub_sync_count_at(const struct pubsub *pubsub, const struct channel *channel,
                              uint32_t place)
{
    const bool is_live = (pubsub->live_places >> place & 1) != 0;
    return is_live && channel->epoch >= pubsub->receivers[place].epoch ? channel->remote[place] : 0;
}

uint64_t pubsub_sync_count(const struct pubsub *pubsub, const struct channel *channel)
{
    uint64_t count = 0;
    for (uint32_t place = 0; pubsub->live_places >> place != 0; place++)
        count += pubsub_sync_count_at(pubsub, channel, place);
    return count;
}

/* Frees a slice of the channels that only void counts kept. */
static void sweep(struct core *core)
{
    struct pubsub *pubsub = pubsub_of(core);
    for (uint32_t i = 0; i < 4 * SLICE_COUNT && pubsub->next_sweep != NULL; i++) {
        struct list *at = pubsub->next_sweep;
        if (at != &pubsub->all[pubsub->sweep_kind]) {
            pubsub->next_sweep = at->next;
            pubsub_prune(pubsub, LIST_ITEM(at, struct channel, of_kind));
        } else if (++pubsub->sweep_kind < PUBSUB_KINDS) {
            pubsub->next_sweep = pubsub->all[pubsub->sweep_kind].next;
        } else {
            pubsub->next_sweep = NULL;
        }
    }
    if (pubsub->next_sweep != NULL) core->more = true;
}

static void set_count(struct pubsub *pubsub, uint32_t place, struct slice name,
                      enum pubsub_kind kind, uint32_t count)
{
    struct channel *channel = pubsub_find(pubsub, name, kind);
    if (channel == NULL && count == 0) return;
    if (channel == NULL) channel = pubsub_make(pubsub, name, kind);
    pubsub_sync_clear_void(pubsub, channel);
    channel->remote[place] = count;
    pubsub_mirror_note(pubsub, channel);
    if (count == 0) pubsub_prune(pubsub, channel);
}

enum err pubsub_sync_receive(struct core *core, uint32_t place, struct reader *reader)
{
    struct pubsub *pubsub = pubsub_of(core);
    const uint64_t sequence = reader_u64(reader);
    const uint8_t reset = reader_u8(reader);
    /* Every node limits its own subscriptions, so only a faulty peer exceeds this. */
    const uint64_t size_max = (1 + (uint64_t)peers_others(core->peers)) * PUBSUB_SIZE_MAX;
    if (reader->bad || reset > 1) return ERR_CORRUPT;
    if (reset == 1) pubsub_sync_forget(pubsub, place);
    while (reader->at != reader->end) {
        const uint8_t kind = reader_u8(reader);
        const uint32_t count = reader_u32(reader);
        const struct slice name = reader_sized(reader);
        if (reader->bad || kind >= PUBSUB_KINDS) return ERR_CORRUPT;
        if (name.size > pubsub_name_size_max(kind)) return ERR_CORRUPT;
        if (count == 0 || pubsub->size < size_max || pubsub_find(pubsub, name, kind) != NULL)
            set_count(pubsub, place, name, kind, count);
    }
    struct pubsub_receiver *receiver = &pubsub->receivers[place];
    receiver->sequence = sequence;
    if (pubsub->mirrors != NULL) {
        pubsub->is_due = true;
    } else {
        receiver->round_sequence = receiver->mirrored_sequence = sequence;
        pubsub_acknowledge(core, place);
    }
    return OK;
}

bool pubsub_sync_turn(struct core *core)
{
    struct pubsub *pubsub = pubsub_of(core);
    uint64_t confirmed = pubsub_mirror_sequence(pubsub);
    uint64_t sent = pubsub->sequence;
    bool is_behind = false;
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        struct pubsub_sender *sender = &pubsub->senders[place];
        if (sender->stream == 0) continue;
        if (sender->sent_sequence < pubsub->sequence) send_changes(core, place);
        /* A long transfer would never end if each removal restarted it. */
        if (core->now_ms - sender->sent_ms < PUBSUB_STALL_MS && sender->sent_sequence < sent)
            sent = sender->sent_sequence;
        is_behind |= sender->acked_sequence < pubsub->sequence;
        if (keeps_up(pubsub, sender, core->now_ms) && sender->acked_sequence < confirmed)
            confirmed = sender->acked_sequence;
    }
    if (confirmed > pubsub->confirmed_sequence) {
        pubsub->confirmed_sequence = confirmed;
        pubsub_release_replies(core);
    }
    remove_unused(core, sent < confirmed ? sent : confirmed);
    sweep(core);
    return is_behind || pubsub->next_removal != &pubsub->changes || pubsub->next_sweep != NULL;
}
