#include "node/commands/script_cache/scripts.h"

#include <stdlib.h>

#include "node/engine/eval_reserved.h"
#include "node/engine/view.h"
#include "node/replication/forwarding/forward.h"
#include "node/runtime/context.h"
#include "storage/base/mem.h"
#include "storage/base/sha1.h"

#define TICKET_SIZE (SHA1_TEXT_SIZE + 4)
#define SORT_INTERVAL_MS 100u
#define REPORT_INTERVAL_MS 1000u /* Per script, while no other script is added. */
/* A report is a VITALS frame with this single field, which older releases skip. */
#define REPORT_TAG 11u
#define REPORT_HEAD_SIZE 6u

STATIC_CHECK(RECENCY_COUNT_MAX >= 2 * SCRIPTS_COUNT_MAX,
             "evicted scripts displace none that is kept");

/* Buffer for any of the three kinds of key in scripts.h. */
struct key {
    uint8_t bytes[RESERVED_PREFIX_SIZE + sizeof "loaded:" + SHA1_TEXT_SIZE];
};

struct queue {
    uint64_t first, end, size;
};

struct ticket {
    uint8_t bytes[TICKET_SIZE];
    uint64_t number;
    uint64_t used_end, serial; /* The last use, as in recency.h. Insertion counts as a use. */
};

/* @mark: 0, '#' or ':'. */
static struct slice key_of(struct key *key, enum scripts_queue queue, char mark, struct slice rest)
{
    const struct slice name = queue == SCRIPTS_LOADED ? slice_text("loaded") : slice_text("seen");
    memcpy(key->bytes, RESERVED_PREFIX, RESERVED_PREFIX_SIZE);
    memcpy(key->bytes + RESERVED_PREFIX_SIZE, name.data, name.size);
    uint64_t size = RESERVED_PREFIX_SIZE + name.size;
    if (mark == 0) return slice_of(key->bytes, size);
    key->bytes[size++] = (uint8_t)mark;
    memcpy(key->bytes + size, rest.data, rest.size);
    return slice_of(key->bytes, size + rest.size);
}

static struct item find_text(struct eval *eval, enum scripts_queue queue, const char *sha)
{
    struct key key;
    return eval_reserved_find(eval, key_of(&key, queue, ':', slice_of(sha, SHA1_TEXT_SIZE)));
}

struct item scripts_find(struct eval *eval, const char *sha)
{
    const struct item item = find_text(eval, SCRIPTS_LOADED, sha);
    return item.exists ? item : find_text(eval, SCRIPTS_SEEN, sha);
}

/* Short values are stored in the keydir, so reading a queue never waits for the disk. */
static struct queue queue_of(struct item item)
{
    struct queue queue = {0};
    if (item.has_value && item.value.size == sizeof queue)
        memcpy(&queue, item.value.data, sizeof queue);
    if (queue.end - queue.first > SCRIPTS_COUNT_MAX) queue.first = queue.end - SCRIPTS_COUNT_MAX;
    return queue;
}

/* ---- recency --------------------------------------------------------------------------------------------- */

/* Recency only chooses a victim, so no reply waits for what is read here. */
static struct item peek(const struct shard *shard, enum scripts_queue which, char mark,
                        struct slice rest)
{
    struct key key;
    return view_find(shard, RESERVED_SPACE, key_of(&key, which, mark, rest), !shard->was_ready);
}

static struct queue peek_queue(const struct shard *shard, enum scripts_queue which)
{
    return queue_of(peek(shard, which, 0, (struct slice){0}));
}

/* False if the ticket is missing. */
static bool read_ticket(const struct core *core, enum scripts_queue which,
                        const struct queue *queue, uint64_t number, struct ticket *ticket)
{
    const struct item item = peek(core->shard, which, '#', slice_of(&number, sizeof number));
    if (!item.has_value || item.is_packed || item.value.size != TICKET_SIZE) return false;
    *ticket = (struct ticket){.number = number, .used_end = number + 1};
    memcpy(ticket->bytes, item.value.data, TICKET_SIZE);
    const struct recency_entry *use = recency_find(&core->scripts->recency[which],
                                                   (const char *)ticket->bytes);
    /* A use beyond the queue's end predates a SCRIPT FLUSH under another leader. */
    if (use != NULL && use->used_end > number && use->used_end <= queue->end) {
        ticket->used_end = use->used_end;
        ticket->serial = use->serial;
    }
    return true;
}

/* Orders the least recently used ticket first. */
static int compare_tickets(const void *left, const void *right)
{
    const struct ticket *a = left;
    const struct ticket *b = right;
    if (a->used_end != b->used_end) return a->used_end < b->used_end ? -1 : 1;
    return (a->serial > b->serial) - (a->serial < b->serial);
}

static void report(struct core *core, struct recency_entry *use, const char *sha, bool is_new_use)
{
    uint8_t body[REPORT_HEAD_SIZE + SHA1_TEXT_SIZE];
    const uint64_t term = replica_term(core->shard->replica);
    if (!is_new_use && use->reported_term == term &&
        core->now_ms - use->reported_ms < REPORT_INTERVAL_MS)
        return;
    struct peer *leader = peers_find(core->peers, replica_leader(core->shard->replica));
    if (leader == NULL || !leader->is_connected || leader->level < WIRE_LEVEL_TYPES ||
        peer_queued(leader) >= CORE_FORWARD_SHARE_SIZE)
        return;
    put_u16(body, REPORT_TAG);
    put_u32(body + 2, SHA1_TEXT_SIZE);
    memcpy(body + REPORT_HEAD_SIZE, sha, SHA1_TEXT_SIZE);
    if (!peer_send(core->peers, leader, WIRE_VITALS, slice_of(body, sizeof body))) return;
    use->reported_term = term;
    use->reported_ms = core->now_ms;
}

void scripts_use(struct core *core, const char *sha)
{
    enum scripts_queue which = SCRIPTS_LOADED;
    while (!peek(core->shard, which, ':', slice_of(sha, SHA1_TEXT_SIZE)).exists) {
        if (++which == SCRIPTS_QUEUES) return;
    }
    struct recency *recency = &core->scripts->recency[which];
    struct recency_entry *use = recency_use(recency, sha);
    const uint64_t end = peek_queue(core->shard, which).end;
    const bool is_new_use = use->used_end != end;
    use->used_end = end;
    recency->is_changed |= is_new_use;
    if (!core->shard->was_ready) {
        report(core, use, sha, is_new_use);
    } else if (is_new_use && core->now_ms >= core->scripts->sort_ms) {
        core->tick_ms = core->now_ms; /* Leadership may move before the next tick. */
    }
}

bool scripts_handle_report(struct core *core, const struct wire_frame *frame)
{
    const struct slice body = frame->body;
    if (body.size != REPORT_HEAD_SIZE + SHA1_TEXT_SIZE || get_u16(body.data) != REPORT_TAG ||
        get_u32(body.data + 2) != SHA1_TEXT_SIZE)
        return false;
    if (core->shard->store != NULL && core->shard->was_ready)
        scripts_use(core, (const char *)body.data + REPORT_HEAD_SIZE);
    return true;
}

/* True if the sorted @tickets move a script from the older half to the newer half, and that script has not moved
 * recently. */
static bool is_worth_storing(const struct recency *recency, const struct queue *queue,
                             const struct ticket *tickets)
{
    const uint64_t count = queue->end - queue->first;
    for (uint64_t i = count / 2; i < count; i++) {
        const struct recency_entry *use = recency_find(recency, (const char *)tickets[i].bytes);
        if (use == NULL || tickets[i].number >= queue->first + count / 2) continue;
        if (use->saved_end == 0 || queue->end - use->saved_end > count / 4) return true;
    }
    return false;
}

static void store_order(struct core *core, enum scripts_queue which, const struct queue *queue,
                        const struct ticket *tickets)
{
    struct key key;
    for (uint64_t number = queue->first; number < queue->end; number++) {
        const struct ticket *ticket = &tickets[number - queue->first];
        struct recency_entry *use = recency_find(&core->scripts->recency[which],
                                                 (const char *)ticket->bytes);
        if (use != NULL) use->used_end = 0;
        if (use != NULL && number > ticket->number) use->saved_end = queue->end;
        if (number == ticket->number) continue;
        shard_put_own(core->shard, key_of(&key, which, '#', slice_of(&number, sizeof number)),
                      slice_of(ticket->bytes, TICKET_SIZE));
    }
    core->more = true;
}

static void sort_queue(struct core *core, enum scripts_queue which)
{
    const struct queue queue = peek_queue(core->shard, which);
    const uint64_t count = queue.end - queue.first;
    if (count < 2 || (count <= SCRIPTS_COUNT_MAX / 2 && queue.size <= SCRIPTS_SIZE_MAX / 2)) return;
    struct ticket *tickets = mem_alloc(count * sizeof *tickets);
    uint64_t read = 0;
    while (read < count && read_ticket(core, which, &queue, queue.first + read, &tickets[read]))
        read++;
    if (read == count) {
        qsort(tickets, count, sizeof *tickets, compare_tickets);
        if (is_worth_storing(&core->scripts->recency[which], &queue, tickets))
            store_order(core, which, &queue, tickets);
    }
    mem_free(tickets);
}

void scripts_tick(struct core *core)
{
    struct scripts *scripts = core->scripts;
    const struct shard *shard = core->shard;
    if (core->now_ms < scripts->sort_ms) return;
    for (enum scripts_queue which = 0; which < SCRIPTS_QUEUES; which++) {
        if (!scripts->recency[which].is_changed) continue;
        if (!shard_ready(shard) || shard_is_full(shard) || replica_nospace(shard->replica)) return;
        scripts->recency[which].is_changed = false;
        scripts->sort_ms = core->now_ms + SORT_INTERVAL_MS;
        sort_queue(core, which);
    }
}

void scripts_close(struct scripts *scripts)
{
    for (enum scripts_queue which = 0; which < SCRIPTS_QUEUES; which++)
        recency_close(&scripts->recency[which]);
}

/* ---- changes --------------------------------------------------------------------------------------------- */

static void drop(struct eval *eval, struct slice key)
{
    const struct item before = eval_reserved_find(eval, key);
    if (before.exists) eval_delete(eval, key, &before);
}

static struct queue read_queue(struct eval *eval, enum scripts_queue which)
{
    struct key key;
    return queue_of(eval_reserved_find(eval, key_of(&key, which, 0, (struct slice){0})));
}

static void drop_first(struct eval *eval, enum scripts_queue which, struct queue *queue)
{
    struct key ticket_key;
    struct key text_key;
    const struct slice key = key_of(&ticket_key, which, '#',
                                    slice_of(&queue->first, sizeof queue->first));
    const struct item ticket = eval_reserved_find(eval, key);
    if (ticket.has_value && ticket.value.size == TICKET_SIZE) {
        queue->size -= get_u32(ticket.value.data + SHA1_TEXT_SIZE);
        drop(eval, key_of(&text_key, which, ':', slice_of(ticket.value.data, SHA1_TEXT_SIZE)));
    }
    drop(eval, key);
    if (++queue->first == queue->end) queue->size = 0;
}

/* Ignores compress-above, because a compressed value is not stored in the keydir. */
static void put_short(struct eval *eval, struct slice key, struct slice value)
{
    eval_add(eval,
             (struct effect){.kind = EFFECT_PUT,
                             .previous_revision = eval_reserved_find(eval, key).previous,
                             .key = key,
                             .value = value},
             false);
}

/* Swaps the ticket of the least recently used script with the first one. */
static void bring_victim_forward(struct eval *eval, enum scripts_queue which,
                                 const struct queue *queue)
{
    struct key key;
    struct ticket first;
    struct ticket next;
    if (!read_ticket(eval->core, which, queue, queue->first, &first)) return;
    struct ticket victim = first;
    /* Tickets from victim.used_end on were added after the victim's last use. */
    for (uint64_t number = queue->first + 1; number < victim.used_end; number++) {
        work_charge(&eval->shard->work, number % WORK_TICKETS_PER_COMMAND == 0);
        if (read_ticket(eval->core, which, queue, number, &next) &&
            compare_tickets(&next, &victim) < 0)
            victim = next;
    }
    if (victim.number == first.number) return;
    put_short(eval, key_of(&key, which, '#', slice_of(&victim.number, sizeof victim.number)),
              slice_of(first.bytes, TICKET_SIZE));
    put_short(eval, key_of(&key, which, '#', slice_of(&first.number, sizeof first.number)),
              slice_of(victim.bytes, TICKET_SIZE));
}

bool scripts_add(struct eval *eval, enum scripts_queue which, const char *sha, struct slice text)
{
    struct key key;
    uint8_t ticket[TICKET_SIZE];
    if (find_text(eval, which, sha).exists) {
        scripts_use(eval->core, sha);
        return true;
    }
    if (!eval_reserved_room(eval, true, text.size)) return false;
    struct queue queue = read_queue(eval, which);
    while (queue.first < queue.end && (queue.end - queue.first == SCRIPTS_COUNT_MAX ||
                                       queue.size + text.size > SCRIPTS_SIZE_MAX)) {
        bring_victim_forward(eval, which, &queue);
        drop_first(eval, which, &queue);
        eval->core->stats.evicted_scripts++;
    }
    struct recency *recency = &eval->core->scripts->recency[which];
    recency->is_changed |= recency->count > 0;
    memcpy(ticket, sha, SHA1_TEXT_SIZE);
    put_u32(ticket + SHA1_TEXT_SIZE, (uint32_t)text.size);
    const struct slice text_key = key_of(&key, which, ':', slice_of(sha, SHA1_TEXT_SIZE));
    const struct item before = eval_reserved_find(eval, text_key);
    eval_put(eval, text_key, text, 0, &before);
    put_short(eval, key_of(&key, which, '#', slice_of(&queue.end, sizeof queue.end)),
              slice_of(ticket, sizeof ticket));
    queue.end++;
    queue.size += text.size;
    put_short(eval, key_of(&key, which, 0, (struct slice){0}), slice_of(&queue, sizeof queue));
    return true;
}

static void count_flush(struct eval *eval)
{
    static const char name[] = RESERVED_PREFIX SCRIPTS_FLUSH_NAME;
    const struct slice key = slice_of(name, sizeof name - 1);
    const struct item before = eval_reserved_find(eval, key);
    const uint64_t count = 1 + (before.value.size == sizeof count ? get_u64(before.value.data) : 0);
    put_short(eval, key, slice_of(&count, sizeof count));
}

void scripts_flush(struct eval *eval)
{
    struct key key;
    if (eval->shard->is_sharded && eval->shard->id == 0) count_flush(eval);
    scripts_close(eval->core->scripts);
    for (enum scripts_queue which = 0; which < SCRIPTS_QUEUES; which++) {
        struct queue queue = read_queue(eval, which);
        work_charge(&eval->shard->work, queue.end - queue.first);
        while (queue.first < queue.end) drop_first(eval, which, &queue);
        drop(eval, key_of(&key, which, 0, (struct slice){0}));
    }
}

/* The sum of both applied queues. */
static struct queue all_queues(const struct shard *shard)
{
    struct key key;
    struct queue all = {0};
    for (enum scripts_queue which = 0; which < SCRIPTS_QUEUES; which++) {
        const struct queue queue = queue_of(
            view_find(shard, RESERVED_SPACE, key_of(&key, which, 0, (struct slice){0}), true));
        all.end += queue.end - queue.first;
        all.size += queue.size;
    }
    return all;
}

uint64_t scripts_count(const struct shard *shard)
{
    return all_queues(shard).end;
}

uint64_t scripts_size(const struct shard *shard)
{
    return all_queues(shard).size;
}
